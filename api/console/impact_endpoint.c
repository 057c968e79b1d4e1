/* PUT /v1/x/impact: the effect of taking instances or an agent out of use. It changes nothing.
 *
 * The body selects instances as for a bulk action, but needs no Service. ?leave selects the agent
 * that received the request instead, and ?server a server. */
#include "api/console/bulk.h"
#include "api/console/consumers.h"
#include "api/console/handlers.h"
#include "api/console/impact.h"
#include "api/endpoints/common.h"
#include "api/endpoints/server_removal.h"
#include "api/snapshot/agent_report.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/text/json_emit.h"
#include "registry/query/visibility.h"

#define COPY_ADVICE "Unless that is shared storage, copy them before you retire the host."

enum { CONSUMERS_NAMED = 5 };

static bool removes_instance(struct api_req *r, const struct reg_service *instance)
{
    const struct bulk *bulk = bulk_of(r);
    /* A cluster-owned instance is independent of the server under which it is listed. */
    const bool is_whole_node =
        bulk->in.service.len == 0 && bulk->in.host.len == 0 && bulk->n_ids == 0;
    return bulk_selects(bulk, instance) && instance->origin != REG_ORIGIN_SYSTEM &&
           reg_instance_is_visible(r->acl, instance->name, instance->node) &&
           !(is_whole_node && instance->origin == REG_ORIGIN_CLUSTER);
}

static void put_service(struct api_req *r, struct json *j, struct slice service)
{
    const struct impact impact = impact_of(r, service, removes_instance);
    if (!impact.changes_selection) {
        return;
    }
    const struct reader_count_row *rows;
    const unsigned n = consumers_of(r, service, &rows);
    json_emit(j, "{Name:?,Warning:?,Consumers:[", J(service), J(impact.warning));
    for (unsigned i = 0; i < n && i < CONSUMERS_NAMED; i++) {
        json_str(j, rows[i].name);
    }
    json_emit(j, "],MoreConsumers:?}", J_BOOL(n > CONSUMERS_NAMED));
}

/* Lists each service of the selected instances that the token can read. */
static void put_services(struct api_req *r, struct json *j)
{
    const struct bulk_request *in = &bulk_of(r)->in;
    struct hash_map seen = {.len = 0};
    struct reg_iter it;
    struct reg_service instance;
    const bool is_by_node = in->node.len > 0;
    if (is_by_node) {
        reg_node_services(r->reader, &it, in->node);
    } else if (in->service.len > 0) {
        reg_instances(r->reader, &it, in->service);
    } else {
        reg_all_instances(r->reader, &it);
    }
    while (is_by_node ? reg_node_services_next(&it, &instance)
                      : reg_instances_next(&it, &instance)) {
        const uint64_t hash = hash64(HASH64_INIT, instance.name);
        if ((in->service.len == 0 || slice_ieq(in->service, instance.name)) &&
            removes_instance(r, &instance) && hash_map_find(&seen, hash) == NULL &&
            hash_map_put(&seen, hash, 0)) {
            put_service(r, j, instance.name);
        }
    }
    reg_iter_end(&it);
    hash_map_fini(&seen);
}

struct backup_search {
    struct api_req *r;
    struct json *j;
    struct slice node;
};

/* A report has a host name, which is the default node name. Either can lack the domain. */
static bool is_same_host(struct slice a, struct slice b)
{
    const struct slice longer = a.len > b.len ? a : b;
    const struct slice shorter = a.len > b.len ? b : a;
    return slice_ieq(slice_of(longer.p, shorter.len), shorter) &&
           (longer.len == shorter.len || longer.p[shorter.len] == '.');
}

static void list_snapshot_agent(void *arg, const struct snapshot_agent_report *report)
{
    const struct backup_search *search = arg;
    if (report->file[0] != '\0' && is_same_host(slice_str(report->host), search->node)) {
        json_cstr(search->j,
                  handler_printf(search->r,
                                 "A snapshot agent on %s keeps its backups in %s, most recently "
                                 "%s. " COPY_ADVICE,
                                 report->host, report->path, report->file));
    }
}

/* Adds a sentence for each known directory of backups on the host of @node. @server is NULL for a
 * client agent. */
static void put_backups(struct api_req *r,
                        struct json *j,
                        struct slice node,
                        const struct reg_server *server)
{
    if (server != NULL && server->has_backups) {
        json_cstr(j, handler_printf(r,
                                    "The scheduled backups that %s saved as leader are in its "
                                    "directory snapshot_agent.local_storage.path. " COPY_ADVICE,
                                    reg_server_label(server)));
    }
    snapshot_agent_reports_each(r->reader, list_snapshot_agent,
                                &(struct backup_search){r, j, node});
}

static void render_impact(struct api_req *r, struct buf *out)
{
    const struct bulk *bulk = bulk_of(r);
    struct json j = json_to(out);
    json_emit(&j, "{Services:[");
    put_services(r, &j);
    json_emit(&j, "],Backups:[");
    const char *refusal = NULL;
    if ((api_flag(r, "leave") || api_flag(r, "server")) &&
        acl_may(r->acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ)) {
        const struct reg_cluster_view *view = handler_cluster(r);
        const struct reg_server *server = server_removal_find(
            view, api_flag(r, "server") ? api_value(r, "server") : bulk->in.node);
        put_backups(r, &j, bulk->in.node, server);
        refusal = server_removal_refusal(r, view, server);
    }
    json_emit(&j, "],Refusal:?}", J(refusal != NULL ? refusal : ""));
}

static void reply_impact(struct api_req *r)
{
    api_reply_render(r, render_impact);
}

static void merge_lookups(struct api_req *r)
{
    api_await_lookups(r, reply_impact);
}

void impact_put(struct api_req *r)
{
    struct bulk *bulk = bulk_decode(r);
    if (bulk == NULL) {
        return;
    }
    struct bulk_request *in = &bulk->in;
    if (api_flag(r, "server")) {
        const struct slice target = api_value(r, "server");
        const struct reg_server *server = server_removal_find(handler_cluster(r), target);
        in->node = server != NULL ? slice_str(reg_server_label(server)) : target;
    } else if (api_flag(r, "leave")) {
        in->node = handler_node(r);
    }
    bool has_leader;
    uint64_t last_contact_ms;
    api_contact(r, &has_leader, &last_contact_ms);
    if (in->service.len == 0 && in->node.len == 0 && in->host.len == 0 && bulk->n_ids == 0) {
        api_reply_error(r, 400, "Missing selection: specify Service, IDs, Node or Host");
    } else if (has_leader) {
        api_try_fresh(r, merge_lookups);
    } else {
        merge_lookups(r); /* an operator needs the result most during an incident */
    }
}
