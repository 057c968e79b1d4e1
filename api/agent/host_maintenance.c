/* A host's maintenance also covers services that register there later. Write permission for the
 * present ones therefore suffices only on the host itself: any token can register an instance with
 * another host's address. */
#include "api/agent/host_maintenance.h"

#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/period.h"
#include "registry/catalog/saved_checks.h"

struct host_scan {
    struct api_req *r;
    struct host_usage usage;
};

static void host_note_service(struct host_scan *scan, struct slice name)
{
    scan->usage.has_service = true;
    if (scan->usage.denied.len == 0 && !acl_may(scan->r->acl, ACL_SERVICE, name, ACL_WRITE)) {
        scan->usage.denied = slice_str(handler_printf(scan->r, "%.*s", SLICE_ARGS(name)));
    }
}

static bool host_visit_saved(void *arg, bool is_host, const struct reg_check *check)
{
    struct host_scan *scan = arg;
    (void)is_host;
    scan->usage.has_saved_periods = true;
    scan->usage.has_maintenance |= reg_is_host_maintenance(check);
    if (check->service_id.len > 0) {
        host_note_service(scan, check->service_name);
    }
    return true;
}

struct host_usage host_maintenance_usage(struct api_req *r, struct slice address)
{
    struct host_scan scan = {.r = r};
    struct reg_iter it;
    struct reg_service instance;
    struct reg_check check;
    struct buf *id = api_buf(r);
    reg_read_begin(r->reader);
    reg_owned_at(r->reader, &it, address);
    while (scan.usage.n_all <= REG_HOST_INSTANCES_MAX && reg_instances_next(&it, &instance)) {
        scan.usage.n_all++;
        if (instance.origin == REG_ORIGIN_CLUSTER) {
            scan.usage.n_instances++;
            scan.usage.has_maintenance |= reg_check_find(
                r->reader, instance.node, reg_host_maintenance_id(id, instance.id), &check);
            host_note_service(&scan, instance.name);
        }
    }
    reg_iter_end(&it);
    if (address.len > 0) {
        reg_saved_checks_each(r->reader, (struct reg_scope){true, address}, host_visit_saved,
                              &scan);
    }
    reg_read_end(r->reader);
    return scan.usage;
}

bool host_maintenance_allowed(struct api_req *r,
                              struct slice address,
                              struct host_usage usage,
                              bool enable)
{
    const bool by_services = !acl_may(r->acl, ACL_NODE, address, ACL_WRITE) &&
                             reg_same_ip(address, api_client(r)) && usage.has_service;
    if (by_services ? usage.denied.len > 0 && !api_allowed(r, ACL_SERVICE, usage.denied, ACL_WRITE)
                    : !api_allowed(r, ACL_NODE, address, ACL_WRITE)) {
        return false;
    }
    if (enable && usage.n_all > REG_HOST_INSTANCES_MAX) {
        api_reply_error(r, 400,
                        "More than %d instances have the address %.*s: specify each by its ID",
                        REG_HOST_INSTANCES_MAX, SLICE_ARGS(address));
        return false;
    }
    return true;
}
