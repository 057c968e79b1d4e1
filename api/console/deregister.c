/* PUT /v1/x/deregister, and taking it back. */
#include "api/console/handlers.h"
#include "api/console/lost.h"
#include "api/explain/deregistered.h"
#include "base/text/json.h"
#include "registry/acl/visibility.h"

/* ---- away ---- */

static bool deregister_takes_out(struct api_req *r, const struct reg_service *s)
{
    (void)r;
    (void)s;
    return false;
}

static void deregister_render(struct api_req *r, struct buf *out)
{
    bulk_render_preview(r, out, deregister_takes_out);
}

/* Returns how many are meant. */
static unsigned deregister_plan(struct api_req *r, struct bulk *a)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    bool hidden = false;
    reg_read_begin(r->reader);
    (void)reg_read_as(r->reader, r->acl);
    reg_instances(r->reader, &it, a->in.service);
    while (n <= BULK_MAX && reg_instances_next_on_any_node(&it, &s)) {
        if (bulk_selects(a, s.node, s.id) && s.origin != REG_ORIGIN_SYSTEM && n++ < BULK_MAX) {
            hidden = hidden || !reg_instance_is_visible(r->acl, s.name, s.node);
            bulk_add(a, &(struct reg_txn_op){.kind = REG_TXN_SERVICE,
                                             .verb = REG_TXN_DELETE,
                                             .service = {.origin = s.origin,
                                                         .node = api_copy(r, s.node),
                                                         .id = api_copy(r, s.id)}});
        }
    }
    reg_iter_end(&it);
    reg_read_end(r->reader);
    if (hidden) {
        bulk_mark_filtered(r);
    }
    return n;
}

static void deregister_done(struct api_req *r)
{
    const struct bulk *a = r->user;
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    json_key(&j, "Removed");
    json_arr(&j);
    for (unsigned i = 0; i < a->n; i++) {
        if (bulk_op_is_visible(r, bulk_op(a, i))) {
            json_str(&j, bulk_op(a, i)->service.id);
        }
    }
    json_arr_end(&j);
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

static void deregister_run(struct api_req *r)
{
    struct bulk *a = r->user;
    const unsigned n = deregister_plan(r, a);
    a->what = "Deregistered service";
    a->done = deregister_done;
    if (n == 0) {
        api_reply_error(r, 404, "No matching instance that can be deregistered was found");
    } else if (n > BULK_MAX) {
        api_reply_error(r, 400, "The request matches more than %d instances: select fewer with IDs",
                        BULK_MAX);
    } else {
        bulk_send(r);
    }
}

/* ---- and back ---- */

static void deregister_undone(struct api_req *r)
{
    const struct bulk *a = r->user;
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    json_key(&j, "Restored");
    json_arr(&j);
    for (unsigned i = 0; i < a->n; i++) {
        if (bulk_op(a, i)->kind == REG_TXN_SERVICE) {
            json_str(&j, bulk_op(a, i)->service.id);
        }
    }
    json_arr_end(&j);
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

/* Is what @op brings back missing, and is there a node for it? What is there now stays as it is.
 * *@homeless counts the instances without one. */
static bool deregister_lacks(struct api_req *r,
                             const struct bulk *a,
                             const struct reg_txn_op *op,
                             unsigned *homeless)
{
    struct reg_service there;
    struct reg_check check;
    struct reg_node node;
    if (op->kind == REG_TXN_NODE) {
        return !reg_node_find(r->reader, op->node.name, &node);
    }
    const bool of_service = op->kind == REG_TXN_SERVICE;
    const struct slice host = of_service ? op->service.node : op->check.node;
    const struct slice id = of_service ? op->service.id : op->check.service_id;
    if (!of_service && id.len == 0 && !acl_may(r->acl, ACL_NODE, host, ACL_WRITE)) {
        return false; /* a node check affects every service on the node */
    }
    bool known = reg_node_find(r->reader, host, &node);
    for (unsigned i = 0; !known && i < a->n && bulk_op(a, i)->kind == REG_TXN_NODE; i++) {
        known = slice_ieq(bulk_op(a, i)->node.name, host); /* it comes back, too */
    }
    *homeless += of_service && !known;
    return known &&
           (id.len == 0 ? !reg_check_find(r->reader, host, op->check.check_id, &check)
                        : !reg_service_find(r->reader, host, id, &there)) &&
           !(of_service && deregistered_has_moved(r->reader, &op->service, &there));
}

/* Returns how many instances have no node. */
static unsigned deregister_plan_undo(struct api_req *r, struct bulk *a, struct slice records)
{
    struct rd it = rd_of(records);
    unsigned homeless = 0;
    reg_read_begin(r->reader);
    while (rd_left(&it) > 0) {
        struct reg_txn_op op = {.kind = rd_u8(&it), .verb = REG_TXN_SET};
        const struct slice record = rd_bytes(&it);
        if ((op.kind == REG_TXN_NODE      ? reg_node_decode(record, &op.node)
             : op.kind == REG_TXN_SERVICE ? reg_service_decode(record, &op.service)
                                          : reg_check_decode(record, &op.check)) != 0) {
            break; /* a version's that is newer than this one */
        }
        if (deregister_lacks(r, a, &op, &homeless)) {
            bulk_add(a, &op);
        }
    }
    reg_read_end(r->reader);
    return homeless;
}

/* NULL, or why the caller may not restore the missing nodes or replace existing checks. */
static const char *deregister_denial(struct api_req *r, const struct bulk *a)
{
    const char *denial = NULL;
    for (unsigned i = 0; denial == NULL && i < a->n && bulk_op(a, i)->kind == REG_TXN_NODE; i++) {
        denial = api_denial_stored(r, ACL_NODE, bulk_op(a, i)->node.name, ACL_WRITE);
    }
    return denial != NULL ? denial : bulk_replacement_denial(r);
}

static void on_lost_found(struct api_req *r, void *arg)
{
    struct lost *lost = arg;
    struct bulk *a = r->user;
    struct buf *records = api_buf(r); /* as long as the operations */
    *records = lost->records;
    const unsigned homeless = deregister_plan_undo(r, a, buf_slice(records));
    const char *denial = deregister_denial(r, a);
    a->what = "Restored deregistered service";
    a->done = deregister_undone;
    if (lost->hidden) {
        bulk_mark_filtered(r);
    }
    if (!buf_ok(records)) {
        api_reply_error(r, 503, "Out of memory while searching history for the instances");
    } else if (records->len == 0) {
        api_reply_error(r, 410, "No deregistration of these instances was found in history");
    } else if (a->n == 0 && homeless > 0) {
        api_reply_error(
            r, 409, "The nodes of these instances are not registered: register the nodes first");
    } else if (denial != NULL) {
        api_reply_denied(r, denial);
    } else {
        bulk_send(r);
    }
}

static void deregister_undo(struct api_req *r)
{
    struct bulk *a = r->user;
    struct lost *lost = api_alloc(r, sizeof *lost);
    *lost = (struct lost){.store = r->server->store, .act = a, .as = r->acl};
    api_work(r, lost_find, lost, on_lost_found);
}

void deregister_put(struct api_req *r)
{
    if (!bulk_begin(r)) {
        return;
    }
    const struct bulk *a = r->user;
    if (a->in.undo && reg_list_count(a->in.ids) == 0) {
        api_reply_error(r, 400, "Missing IDs: list the instances to restore");
    } else if (api_flag(r, "dry-run")) {
        bulk_preview(r, deregister_render);
    } else {
        api_await_fresh(r, false, a->in.undo ? deregister_undo : deregister_run);
    }
}
