/* A node or host has one period. If it is started again, the later end applies. */
#include "api/console/maintenance_scope.h"

#include "api/agent/host_maintenance.h"
#include "base/net/ip.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/period.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/service_names.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

#define NODE_CHECK_ID "_node_maintenance"

static struct slice scope_reason(const struct bulk *bulk)
{
    return bulk->in.reason.len > 0 ? bulk->in.reason
                                   : SLICE_LIT(MAINTENANCE_DEFAULT_REASON("node"));
}

static struct slice scope_definition(struct api_req *r, struct slice period)
{
    struct bulk *bulk = bulk_of(r);
    struct buf *definition = api_buf(r);
    reg_maintenance_define(definition, bulk->until_ns, bulk->deadline, period);
    if (!buf_ok(definition)) {
        stepped_write_refuse(&bulk->write, 503, "Out of memory while planning the maintenance");
    }
    return buf_slice(definition);
}

void maintenance_scope_end_saved(struct api_req *r, bool is_host, const struct reg_check *check)
{
    bulk_plan_period(bulk_of(r), &(struct reg_period){.verb = REG_PERIOD_END_SAVED,
                                                      .is_host = is_host,
                                                      .scope = check->node,
                                                      .service_id = check->service_id,
                                                      .service_name = check->service_name,
                                                      .check_id = check->check_id,
                                                      .definition = check->definition});
    bulk_of(r)->n_matched++;
}

/* ---- nodes ---- */

static void node_warn_of_cluster_owned(struct api_req *r, struct slice node)
{
    struct reg_iter it;
    struct reg_service s;
    bool found = false;
    reg_node_services(r->reader, &it, node);
    while (!found && reg_instances_next(&it, &s)) {
        found = s.origin == REG_ORIGIN_CLUSTER && reg_instance_is_visible(r->acl, s.name, s.node);
    }
    reg_iter_end(&it);
    if (found) {
        api_set_header(r, "X-Definition-Warnings",
                       SLICE_LIT("the node's cluster-owned instances stay in lookups, because they "
                                 "run on other machines: enable maintenance for their hosts"));
    }
}

/* Plans the change of @node's maintenance check. Call it in a read transaction. */
static void node_plan_check(struct api_req *r, struct slice node)
{
    struct bulk *bulk = bulk_of(r);
    struct reg_check old;
    const bool exists = reg_check_find(r->reader, node, SLICE_LIT(NODE_CHECK_ID), &old);
    if (exists && old.service_id.len > 0) {
        stepped_write_require(&bulk->write, ACL_SERVICE, old.service_name);
    }
    if (!bulk->in.enable) {
        if (exists) {
            const struct reg_txn_op end = reg_maintenance_end_op(&old);
            write_plan_add(&bulk->write.plan, &end, 1, true);
        }
        return;
    }
    node_warn_of_cluster_owned(r, node);
    if (exists && old.service_id.len == 0 && slice_is(old.status, "critical") &&
        !reg_maintenance_ends_before(reg_maintenance_end_ns(&old, bulk->now), bulk->until_ns)) {
        return;
    }
    const bool is_server = reg_node_is_server(r->reader, node);
    /* Without a Period, it would end when the catalog API deregisters an external node. */
    const bool is_external = !is_server && !reg_node_is_client_agent(r->reader, node);
    bulk_plan_check(
        r,
        &(struct reg_check){.node = node,
                            .check_id = SLICE_LIT(NODE_CHECK_ID),
                            .name = SLICE_LIT("Node Maintenance Mode"),
                            .status = SLICE_LIT("critical"),
                            .notes = scope_reason(bulk),
                            .type = SLICE_LIT("maintenance"),
                            .definition = scope_definition(r, slice_str(is_external ? "node" : "")),
                            .origin = is_server ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG},
        true);
}

static bool node_end_saved(void *arg, bool is_host, const struct reg_check *check)
{
    if (check->service_id.len == 0 && reg_is_maintenance(check)) {
        maintenance_scope_end_saved(arg, is_host, check);
    }
    return check->service_id.len == 0; /* the node's own row is the first */
}

static void node_plan(struct api_req *r)
{
    struct bulk *bulk = bulk_of(r);
    struct reg_node node;
    reg_read_begin(r->reader);
    bulk->index = reg_read_index(r->reader);
    if (!bulk->in.enable) {
        reg_saved_checks_each(r->reader, (struct reg_scope){.name = bulk->in.node}, node_end_saved,
                              r);
    }
    if (reg_node_find(r->reader, bulk->in.node, &node)) {
        node_plan_check(r, node.name);
    } else if (bulk->n_matched == 0) {
        stepped_write_refuse(&bulk->write, 404,
                             "Unknown node \"%.*s\". A host without an agent is selected by its "
                             "address, with -host or Host",
                             SLICE_ARGS(bulk->in.node));
    }
    reg_read_end(r->reader);
}

/* ---- hosts ---- */

/* Returns false after responding. */
static bool host_plan(struct api_req *r)
{
    struct bulk *bulk = bulk_of(r);
    struct ip ip;
    if (!ip_parse(bulk->in.host, &ip)) {
        api_reply_error(r, 400, "Invalid Host: must be an IP address");
        return false;
    }
    /* ACL rules compare the text, so other spellings must not reach them. */
    char text[IP_TEXT_SIZE];
    bulk->in.host = slice_str(handler_printf(r, "%s", ip_format(ip_unmap(ip), text)));
    const struct host_usage usage = host_maintenance_usage(r, bulk->in.host);
    if (!host_maintenance_allowed(r, bulk->in.host, usage, bulk->in.enable)) {
        return false;
    }
    if (reg_reader_feature_version(r->reader) < FEATURE_SAVED_CHECKS) {
        stepped_write_refuse(&bulk->write, 409,
                             "The maintenance of a Host needs a finalized upgrade: finalize it, or "
                             "select the host's instances by their IDs");
    } else if (usage.n_instances == 0 && !usage.has_saved_periods) {
        stepped_write_refuse(&bulk->write, 404,
                             "No cluster-owned instance has the address %.*s. A host with an agent "
                             "is selected by its name, with -node or Node",
                             SLICE_ARGS(bulk->in.host));
    }
    struct reg_iter it;
    struct reg_node node;
    ip = ip_unmap(ip);
    reg_read_begin(r->reader);
    bulk->index = reg_read_index(r->reader);
    reg_nodes_at(r->reader, &it, ip.bytes, ip.len);
    if (bulk->in.enable && (reg_nodes_next(&it, &node) || usage.n_all > usage.n_instances)) {
        api_set_header(r, "X-Definition-Warnings",
                       SLICE_LIT("a node or its instances have this address too, and stay in "
                                 "lookups: enable maintenance for that node"));
    }
    reg_iter_end(&it);
    reg_read_end(r->reader);
    bulk_plan_period(bulk, &(struct reg_period){.verb = bulk->in.enable ? REG_PERIOD_START_HOST
                                                                        : REG_PERIOD_END_HOST,
                                                .scope = bulk->in.host,
                                                .definition = scope_definition(r, SLICE_LIT("")),
                                                .reason = scope_reason(bulk)});
    return true;
}

void maintenance_scope_change(struct api_req *r)
{
    const struct bulk *bulk = bulk_of(r);
    if (bulk->in.host.len == 0) {
        node_plan(r);
    } else if (!host_plan(r)) {
        return;
    }
    bulk_apply(r, bulk->in.enable ? "Entered maintenance mode" : "Left maintenance mode");
}
