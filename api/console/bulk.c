/* What all acts have in common. */
#include "api/console/bulk.h"

#include <stdlib.h>

#include "api/console/consumers.h"
#include "base/date.h"
#include "base/text/json.h"
#include "registry/acl/visibility.h"
#include "registry/routes/route.h"

static const struct decode_field act_fields[] = {
    DECODE_FIELD("Service", STR, struct bulk_request, service),
    DECODE_FIELD("IDs", STRS, struct bulk_request, ids),
    DECODE_FIELD("Node", STR, struct bulk_request, node),
    DECODE_FIELD("Enable", BOOL, struct bulk_request, enable),
    DECODE_FIELD("Reason", TEXT, struct bulk_request, reason),
    DECODE_FIELD("Until", STR, struct bulk_request, until),
    DECODE_FIELD("Undo", BOOL, struct bulk_request, undo),
};
static const struct decode_object act_object = {
    "Act", sizeof(struct bulk_request), act_fields, sizeof act_fields / sizeof act_fields[0], false,
    false};

static int act_cmp_ids(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

static void act_sort_ids(struct api_req *r, struct bulk *a)
{
    struct rd it = reg_list_iter(a->in.ids);
    a->ids = api_alloc(r, (reg_list_count(a->in.ids) + 1) * sizeof *a->ids);
    while (reg_list_next(&it, &a->ids[a->n_ids])) {
        a->n_ids++;
    }
    qsort(a->ids, a->n_ids, sizeof *a->ids, act_cmp_ids);
}

bool bulk_begin(struct api_req *r)
{
    struct bulk *a = api_alloc(r, sizeof *a);
    r->user = a;
    a->ops = api_buf(r);
    if (!handler_decode(r, &act_object, &a->in)) {
        return false;
    }
    act_sort_ids(r, a);
    if (a->in.service.len == 0) {
        api_reply_error(r, 400, "Missing Service: specify the name of the service");
        return false;
    }
    if (a->in.until.len > 0 && date_parse(a->in.until, &a->until_ns) != 0) {
        api_reply_error(r, 400, "Invalid Until: must be a time such as 2026-01-31T14:00:00Z");
        return false;
    }
    return api_allowed(r, ACL_SERVICE, a->in.service, ACL_WRITE);
}

bool bulk_selects(const struct bulk *a, struct slice node, struct slice id)
{
    return (a->in.node.len == 0 || slice_ieq(a->in.node, node)) &&
           (reg_list_absent(a->in.ids) ||
            bsearch(&id, a->ids, a->n_ids, sizeof *a->ids, act_cmp_ids) != NULL);
}

/* ---- doing it ---- */

void bulk_add(struct bulk *a, const struct reg_txn_op *op)
{
    buf_add(a->ops, op, sizeof *op);
    a->n += buf_ok(a->ops);
}

const struct reg_txn_op *bulk_op(const struct bulk *a, unsigned i)
{
    return (const struct reg_txn_op *)(const void *)a->ops->p + i;
}

bool bulk_op_is_visible(const struct api_req *r, const struct reg_txn_op *op)
{
    const struct bulk *a = r->user;
    const struct slice node = op->kind == REG_TXN_NODE      ? op->node.name
                              : op->kind == REG_TXN_SERVICE ? op->service.node
                                                            : op->check.node;
    return reg_instance_is_visible(r->acl, a->in.service, node);
}

/* Count the visible operations among the first @n. */
static unsigned act_count_visible(const struct api_req *r, unsigned n)
{
    unsigned visible = 0;
    for (unsigned i = 0; i < n; i++) {
        visible += bulk_op_is_visible(r, bulk_op(r->user, i));
    }
    return visible;
}

void bulk_mark_filtered(struct api_req *r)
{
    api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
}

const char *bulk_replacement_denial(struct api_req *r)
{
    const struct bulk *a = r->user;
    const char *denial = NULL;
    reg_read_begin(r->reader);
    for (unsigned i = 0; denial == NULL && i < a->n; i++) {
        const struct reg_txn_op *op = bulk_op(a, i);
        struct reg_check old;
        if (op->kind != REG_TXN_CHECK || op->verb != REG_TXN_SET ||
            !reg_check_find(r->reader, op->check.node, op->check.check_id, &old) ||
            slice_eq(old.service_id, op->check.service_id)) {
            continue;
        }
        denial = old.service_name.len > 0
                     ? api_denial_stored(r, ACL_SERVICE, old.service_name, ACL_WRITE)
                     : api_denial_stored(r, ACL_NODE, old.node, ACL_WRITE);
    }
    reg_read_end(r->reader);
    return denial;
}

static void on_act_sent(struct api_req *r, int status, const struct reg_result *result)
{
    struct bulk *a = r->user;
    const bool one =
        a->sending == 0; /* who deletes what is not there any more has what they want */
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else if (!result->ok && !one) {
        api_reply_error(r, 409,
                        "Another request changed this service concurrently: %u of %u operations "
                        "were applied. Check the instances and retry",
                        act_count_visible(r, a->sent), act_count_visible(r, a->n));
    } else {
        a->sent += one ? 1 : a->sending;
        bulk_send(r);
    }
}

/* Is it to delete what an agent looks after? */
static bool act_is_owned(const struct reg_txn_op *op)
{
    const uint8_t origin = op->kind == REG_TXN_SERVICE ? op->service.origin : op->check.origin;
    return op->verb == REG_TXN_DELETE && origin != REG_ORIGIN_CATALOG;
}

/* The command for the next operations; a->sending: how many, 0 for one that needs its own. */
static void act_encode(struct bulk *a, struct buf *cmd)
{
    const struct reg_txn_op *op = bulk_op(a, a->sent);
    a->sending = 0;
    if (act_is_owned(op)) {
        struct reg_deregister one = {.node = op->check.node, .check_id = op->check.check_id};
        if (op->kind == REG_TXN_SERVICE) {
            one = (struct reg_deregister){.node = op->service.node, .service_id = op->service.id};
        }
        reg_command_deregister(cmd, &one);
        return;
    }
    while (a->sending < REG_TXN_OPS_MAX && a->sent + a->sending < a->n &&
           !act_is_owned(&op[a->sending])) {
        a->sending++;
    }
    reg_command_txn(cmd, &(struct reg_txn){.ops = op, .n = a->sending});
}

void bulk_send(struct api_req *r)
{
    struct bulk *a = r->user;
    struct buf *cmd = api_buf(r);
    if (a->sent == a->n) {
        a->done(r);
        return;
    }
    act_encode(a, cmd);
    cmd->failed = cmd->failed || !buf_ok(a->ops);
    api_log_as(r, a->what, "service", a->in.service);
    api_propose(r, cmd, on_act_sent);
}

/* ---- what it would do ---- */

void bulk_preview(struct api_req *r, api_render_fn render)
{
    api_reply_render(r, render);
}

static void act_put_readers(struct api_req *r, struct json *j, struct slice service)
{
    const struct consumer_row *row;
    const unsigned n = consumers_of(r, service, &row);
    json_key(j, "Readers");
    json_arr(j);
    for (unsigned i = 0; i < n; i++) {
        json_str(j, row[i].name);
    }
    json_arr_end(j);
}

static unsigned act_count_routes(struct api_req *r, struct slice service)
{
    struct reg_iter it;
    struct reg_route route;
    unsigned n = 0;
    reg_routes(r->reader, &it, service);
    while (reg_routes_next(&it, &route)) {
        n += !route.disabled;
    }
    reg_iter_end(&it);
    return n;
}

void bulk_render_preview(struct api_req *r,
                         struct buf *out,
                         bool (*after)(struct api_req *r, const struct reg_service *s))
{
    const struct bulk *a = r->user;
    struct reg_iter it;
    struct reg_service s;
    struct json j = json_to(out);
    uint64_t changes = 0;
    uint64_t healthy = 0;
    uint64_t left = 0;
    reg_instances(r->reader, &it, a->in.service);
    while (reg_instances_next(&it, &s)) {
        struct reg_condition c;
        reg_condition(r->reader, &s, &c);
        const bool means = bulk_selects(a, s.node, s.id);
        const bool well = c.state <= REG_IS_WARNING;
        changes += means;
        healthy += well;
        left += means ? after(r, &s) : well;
    }
    reg_iter_end(&it);
    if (reg_read_hid(r->reader) && r->who->anonymous) {
        bulk_mark_filtered(r); /* api_reply_render() adds the header only for other tokens */
    }
    json_obj(&j);
    json_put_u64(&j, "Changes", changes);
    json_put_u64(&j, "HealthyNow", healthy);
    json_put_u64(&j, "HealthyAfter", left);
    act_put_readers(r, &j, a->in.service);
    json_put_u64(&j, "Routes", left > 0 ? 0 : act_count_routes(r, a->in.service));
    json_put_bool(&j, "Risky", healthy > 0 && left == 0);
    json_obj_end(&j);
}
