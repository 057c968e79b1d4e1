/* The parts that all bulk actions share: the request, the selection, the response, the preview. */
#include "api/console/bulk.h"

#include <stdlib.h>

#include "api/console/consumers.h"
#include "api/console/impact.h"
#include "api/endpoints/common.h"
#include "base/date.h"
#include "base/net/host.h"
#include "base/text/json_emit.h"
#include "registry/catalog/condition.h"
#include "registry/catalog/service_names.h"
#include "registry/catalog/shared_id.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

static const struct decode_field request_fields[] = {
    DECODE_FIELD("Service", STR, struct bulk_request, service),
    DECODE_FIELD("IDs", STRS, struct bulk_request, ids),
    DECODE_FIELD("Node", STR, struct bulk_request, node),
    DECODE_FIELD("Host", STR, struct bulk_request, host),
    DECODE_FIELD("Enable", BOOL, struct bulk_request, enable),
    DECODE_FIELD("Reason", TEXT, struct bulk_request, reason),
    DECODE_FIELD("Until", STR, struct bulk_request, until),
    DECODE_FIELD("Duration", STR, struct bulk_request, duration),
    DECODE_FIELD("Period", STR, struct bulk_request, period),
    DECODE_FIELD("Undo", BOOL, struct bulk_request, undo),
    DECODE_FIELD("Since", STR, struct bulk_request, since),
};
static const struct decode_object request_object = {
    .go_name = "Act",
    .size = sizeof(struct bulk_request),
    .fields = request_fields,
    .n_fields = sizeof request_fields / sizeof request_fields[0]};

static void reply_applied(struct api_req *r)
{
    const struct bulk *bulk = bulk_of(r);
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    if (bulk->list_name != NULL) {
        json_put_array(&j, bulk->list_name, &bulk->listed);
    }
    if (bulk->started_period.len > 0) {
        json_emit(&j, "Period:?", J(bulk->started_period));
    }
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

struct bulk *bulk_decode(struct api_req *r)
{
    struct bulk *bulk = api_alloc(r, sizeof *bulk);
    *bulk = (struct bulk){.write = {.unit = "instances", .done = reply_applied},
                          .server = r->server,
                          .dry_run = api_flag(r, "dry-run"),
                          .listed = json_to(api_buf(r))};
    stepped_write_init(r, &bulk->write);
    if (!handler_decode(r, &request_object, &bulk->in)) {
        return NULL;
    }
    struct rd it = reg_list_iter(bulk->in.ids);
    bulk->ids = api_alloc(r, (reg_list_count(bulk->in.ids) + 1) * sizeof *bulk->ids);
    while (reg_list_next(&it, &bulk->ids[bulk->n_ids])) {
        bulk->n_ids++;
    }
    qsort(bulk->ids, bulk->n_ids, sizeof *bulk->ids, slice_order);
    return bulk;
}

struct bulk *bulk_begin(struct api_req *r, bool accepts_node)
{
    struct bulk *bulk = bulk_decode(r);
    if (bulk == NULL) {
        return NULL;
    }
    const bool is_for_node =
        accepts_node && bulk->in.service.len == 0 &&
        (bulk->in.node.len > 0) != (bulk->in.host.len > 0) &&
        (slice_is(bulk->in.period, "agent") || slice_is(bulk->in.period, "node"));
    if (bulk->in.service.len == 0 && !is_for_node) {
        api_reply_error(r, 400, "Missing Service: specify the name of the service");
    } else if (bulk->in.until.len > 0 && date_parse(bulk->in.until, &bulk->until_ns) != 0) {
        api_reply_error(r, 400, "Invalid Until: must be a time such as 2026-01-31T14:00:00Z");
    } else if (bulk->in.since.len > 0 && !bulk->in.undo) {
        api_reply_error(r, 400, "Invalid Since: it requires Undo");
    } else if (is_for_node
                   ? bulk->in.host.len > 0 || api_allowed(r, ACL_NODE, bulk->in.node, ACL_WRITE)
                   : api_allowed(r, ACL_SERVICE, bulk->in.service, ACL_WRITE)) {
        return bulk;
    }
    return NULL;
}

void bulk_parse_since(struct api_req *r)
{
    struct bulk *bulk = bulk_of(r);
    if (bulk->in.since.len > 0) {
        reg_read_begin(r->reader);
        bulk->since_index = stepped_write_parse_moment(r, "Since", bulk->in.since);
        reg_read_end(r->reader);
    }
}

bool bulk_selects(const struct bulk *bulk, const struct reg_service *s)
{
    return (bulk->in.node.len == 0 || slice_ieq(bulk->in.node, s->node)) &&
           (bulk->in.host.len == 0 ||
            (s->origin == REG_ORIGIN_CLUSTER && (slice_ieq(bulk->in.host, host_of(s->address)) ||
                                                 reg_same_ip(bulk->in.host, s->address)))) &&
           (reg_list_absent(bulk->in.ids) ||
            bsearch(&s->id, bulk->ids, bulk->n_ids, sizeof *bulk->ids, slice_order) != NULL);
}

static bool bulk_next_candidate(const struct bulk *bulk, struct reg_iter *it, struct reg_service *s)
{
    return reg_list_absent(bulk->in.ids)
               ? reg_instances_next(it, s)
               : reg_instances_next_with_id(it, bulk->ids, bulk->n_ids, s);
}

void bulk_plan_each(struct api_req *r,
                    bool (*plan)(struct api_req *r, const struct reg_service *s, bool visible))
{
    struct bulk *bulk = bulk_of(r);
    struct reg_iter it;
    struct reg_service s;
    /* Deleting an instance also deletes its checks, within the work limit of a transaction. */
    bulk->write.plan.step_ops_max = REG_TXN_OPS_MAX;
    reg_read_begin(r->reader);
    bulk->index = reg_read_index(r->reader);
    reg_instances(r->reader, &it, bulk->in.service);
    while (bulk->n_matched <= BULK_MAX && buf_ok(&bulk->write.plan.steps) &&
           bulk_next_candidate(bulk, &it, &s)) {
        const bool visible = reg_instance_is_visible(r->acl, s.name, s.node);
        if (bulk_selects(bulk, &s) && plan(r, &s, visible)) {
            bulk->n_matched++;
            bulk->write.filtered |= !visible;
        }
    }
    reg_iter_end(&it);
    reg_read_end(r->reader);
    if (bulk->n_matched == 0 && bulk->in.undo && bulk->in.enable) {
        stepped_write_refuse(&bulk->write, 410,
                             "History has no unexpired maintenance of a matching instance");
    } else if (bulk->n_matched == 0) {
        stepped_write_refuse(&bulk->write, 404, "No matching instance was found");
    } else if (bulk->n_matched > BULK_MAX) {
        stepped_write_refuse(&bulk->write, 400,
                             "The request matches more than %d instances: select fewer with IDs",
                             BULK_MAX);
    }
}

void bulk_plan_check(struct api_req *r, const struct reg_check *check, bool counted)
{
    struct bulk *bulk = bulk_of(r);
    struct reg_txn_op op = {.kind = REG_TXN_CHECK, .verb = REG_TXN_SET, .check = *check};
    op.check.modify_index = bulk_replaced_check(bulk, r->reader, check);
    bulk->write.growth += (int64_t)check->notes.len;
    write_plan_add(&bulk->write.plan, &op, 1, counted);
}

void bulk_plan_period(struct bulk *bulk, const struct reg_period *period)
{
    struct buf command = BUF_INIT;
    reg_command_period(&command, period);
    write_plan_add_command(&bulk->write.plan, &command, 0);
    buf_fini(&command);
}

void bulk_plan_delete(struct api_req *r, const struct reg_txn_op *op, bool counted)
{
    struct bulk *bulk = bulk_of(r);
    const bool is_instance = op->kind == REG_TXN_SERVICE;
    if ((is_instance ? op->service.origin : op->check.origin) == REG_ORIGIN_CATALOG) {
        write_plan_add(&bulk->write.plan, op, 1, counted);
        return;
    }
    struct buf command = BUF_INIT;
    const struct reg_deregister entry =
        is_instance
            ? (struct reg_deregister){.node = op->service.node, .service_id = op->service.id}
            : (struct reg_deregister){.node = op->check.node, .check_id = op->check.check_id};
    /* A transaction leaves a mark for a client agent, but cannot delete an entry that a server owns
     * (registry/catalog/owner.h). */
    if (reg_node_is_client_agent(r->reader, entry.node)) {
        reg_command_txn(&command, &(struct reg_txn){.ops = op, .n = 1});
    } else {
        reg_command_deregister(&command, &entry);
    }
    write_plan_add_command(&bulk->write.plan, &command, counted);
    buf_fini(&command);
}

uint64_t bulk_replaced_check(struct bulk *bulk,
                             struct reg_reader *rd,
                             const struct reg_check *check)
{
    struct reg_check old;
    if (!reg_check_find(rd, check->node, check->check_id, &old)) {
        return 0;
    }
    if (old.service_name.len == 0) {
        stepped_write_require(&bulk->write, ACL_NODE, old.node);
    } else if (!slice_eq(old.service_id, check->service_id)) {
        stepped_write_require(&bulk->write, ACL_SERVICE, old.service_name);
    }
    return old.modify_index;
}

void bulk_apply(struct api_req *r, const char *log_sentence)
{
    struct bulk *bulk = bulk_of(r);
    if (!stepped_write_validate(r)) {
        return;
    }
    if (bulk->in.undo) {
        stepped_write_mark_undo(r);
    } else {
        const char *index = handler_printf(r, "%llu", (unsigned long long)bulk->index);
        api_set_header(r, "X-Rollcall-Undo-Index", slice_str(index));
    }
    bulk->write.recovery = "To finish, repeat the request.";
    if (bulk->in.service.len > 0) {
        api_log_as(r, log_sentence, "service", bulk->in.service);
    } else if (bulk->in.host.len > 0) {
        api_log_as(r, log_sentence, "host", bulk->in.host);
    } else {
        api_log_as(r, log_sentence, "node", bulk->in.node);
    }
    stepped_write_run(r);
}

static void write_consumers(struct api_req *r, struct json *j, struct slice service)
{
    const struct reader_count_row *rows;
    const unsigned n = consumers_of(r, service, &rows);
    json_arr_member(j, "Readers");
    for (unsigned i = 0; i < n; i++) {
        json_str(j, rows[i].name);
    }
    json_arr_end(j);
    consumers_put_scope(r, j);
}

static bool preview_removes(struct api_req *r, const struct reg_service *s)
{
    const struct bulk *bulk = bulk_of(r);
    return bulk->effect != NULL && bulk_selects(bulk, s) &&
           bulk->effect(r, s) == BULK_MAKES_UNHEALTHY;
}

static void render_preview(struct api_req *r, struct buf *out)
{
    const struct bulk *bulk = bulk_of(r);
    struct reg_iter it;
    struct reg_service s;
    struct json j = json_to(out);
    uint64_t changes = bulk->write.plan.n_items;
    uint64_t healthy_now = 0;
    uint64_t healthy_after = bulk->n_restored_healthy;
    reg_instances(r->reader, &it, bulk->in.service);
    while (reg_instances_next(&it, &s)) {
        struct reg_condition condition;
        reg_condition(r->reader, &s, &condition);
        const bool healthy = reg_state_is_healthy(condition.state);
        const enum bulk_effect result =
            bulk->effect != NULL && bulk_selects(bulk, &s) ? bulk->effect(r, &s) : BULK_UNCHANGED;
        changes += result != BULK_UNCHANGED;
        healthy_now += healthy;
        healthy_after += result == BULK_UNCHANGED ? healthy : result == BULK_MAKES_HEALTHY;
    }
    reg_iter_end(&it);
    if (bulk->preview_filtered) {
        reg_read_hide(r->reader);
    }
    if (reg_read_hid(r->reader) && r->who->anonymous) {
        /* api_reply_render() adds the header only for other tokens. */
        api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
    }
    json_emit(&j, "{Changes:?,HealthyNow:?,HealthyAfter:?", J(changes), J(healthy_now),
              J(healthy_after));
    write_consumers(r, &j, bulk->in.service);
    const struct impact impact = impact_of(r, bulk->in.service, preview_removes);
    json_emit(&j, "Routes:?,Risky:?,Warning:?", J(impact.n_lost_routes),
              J_BOOL(impact.warning.len > 0), J(impact.warning));
    if (bulk->extend_preview != NULL) {
        bulk->extend_preview(r, &j);
    }
    if (bulk->effect == NULL) {
        json_put_array(&j, "Instances", &bulk->listed);
    }
    json_obj_end(&j);
}

static void reply_preview(struct api_req *r)
{
    api_reply_render(r, render_preview);
}

void bulk_preview(struct api_req *r, bulk_effect_fn effect)
{
    struct bulk *bulk = bulk_of(r);
    bulk->effect = effect;
    /* The rendering sets the header for filtered results, and it must not appear twice. */
    bulk->preview_filtered = bulk->write.filtered && bulk->write.status == 0;
    bulk->write.filtered &= !bulk->preview_filtered;
    if (stepped_write_validate(r)) {
        api_await_lookups(r, reply_preview);
    }
}
