/* Reads the parameters of the restore endpoints, starts the worker, and renders its result. */
#include <inttypes.h>

#include "api/endpoints/handlers.h"
#include "api/snapshot/snapshot_restoring.h"
#include "base/text/json_emit.h"

static void reply_report(struct api_req *r, const struct restoring *w, struct slice undo_id)
{
    struct buf *body = api_buf(r);
    struct json j = json_to(body);
    json_emit(&j, "{Undo:");
    if (w->copy.number == 0) {
        json_nil(&j);
    } else {
        json_emit(&j, "{ID:?,Node:?,Address:?,Path:?,Complete:?,History:?}", J(undo_id),
                  J(r->server->node), J(r->server->address), J(w->copy.path),
                  J_BOOL(w->copy_is_exact), J_BOOL(w->copy_has_history));
    }
    report_render(&w->report, &j);
    json_put_u64(&j, "InstancesLeftCritical", w->left_critical);
    json_put_optional_bool(&j, "HistoryOmitted", w->omits_past);
    json_put_cstr(&j, "Hint", w->left_critical > 0 ? restoring_release_hint : "");
    if (consul_import_is_active(w->consul)) {
        json_key(&j, "Consul");
        consul_report_render(consul_import_report(w->consul), &j);
    }
    json_obj_end(&j);
    api_reply(r, 200, "application/json", buf_slice(body));
}

static void on_restored(struct api_req *r, void *arg)
{
    struct restoring *w = arg;
    struct restore_report report = w->report; /* @w ends with the response */
    struct consul_import *consul = w->consul;
    struct buf *undo_id = api_buf(r);
    if (w->copy.number != 0) {
        buf_printf(undo_id, "%" PRId64 "@%s", w->copy.number, r->server->node);
        api_set_header(r, "X-Rollcall-Undo", buf_slice(undo_id));
    }
    if (w->left_critical > 0) {
        struct buf *count = api_buf(r);
        buf_add_u64(count, w->left_critical);
        api_set_header(r, "X-Rollcall-Left-Critical", buf_slice(count));
    }
    if (w->status != 0) {
        const bool no_copy = w->status == E_NOTFOUND && w->undoes != 0;
        const int status = w->status == E_NOSPACE ? 507 : no_copy ? 404 : 500;
        api_reply_error(r, status, "%s", w->e.text[0] != '\0' ? w->e.text : err_text(w->status));
    } else if (w->is_dry_run) {
        reply_report(r, w, buf_slice(undo_id));
    } else if (api_flag(r, "report")) {
        api_log_change(r);
        reply_report(r, w, buf_slice(undo_id));
    } else {
        api_log_change(r);
        api_reply_empty(r);
    }
    report_fini(&report);
    consul_import_free(consul);
}

/* Reads ?undo. Returns false if it has answered the request with an error. */
static bool read_undo(struct api_req *r, struct restoring *w)
{
    struct slice id;
    struct slice node;
    if (!api_param(r, "undo", &id)) {
        return true;
    }
    if (!undo_id_parse(id, &w->undoes, &node) || r->body_len > 0) {
        api_reply_error(r, 400,
                        "?undo needs the ID that the restore returned, NUMBER@NODE, and an empty "
                        "request body");
        return false;
    }
    if (!slice_ieq(node, slice_str(r->server->node))) {
        api_reply_error(r, 421,
                        "the undo copy is on server %.*s, but this is %s; send the request to that "
                        "server",
                        (int)node.len, node.p, r->server->node);
        return false;
    }
    w->fd = -1;
    return true;
}

static void start_restore(struct api_req *r, uint8_t options, bool is_dry_run)
{
    struct restoring *w = api_alloc(r, sizeof *w);
    w->server = r->server;
    w->fd = r->body_fd;
    w->skip_save = api_flag(r, "skip-save");
    w->is_dry_run = is_dry_run;
    w->options = options;
    w->is_secondary = r->server->primary_datacenter != NULL && !restoring_is_kv_only(w);
    w->report.restores_revoked = !restoring_is_kv_only(w) && api_flag(r, "restore-revoked") &&
                                 reg_feature_version(r->server->store) >= FEATURE_REVOKED_TOKENS;
    w->by = api_author(r);
    if (w->by.note.len == 0 && (options & REG_RESTORE_KV_ONLY) != 0) {
        w->by.note = SLICE_LIT("KV store only");
    }
    if (read_undo(r, w) && snapshot_consul_options(r, &w->salts, &w->consul_options)) {
        api_work(r, restoring_run, w, on_restored);
    }
}

void snapshot_put(struct api_req *r)
{
    start_restore(r, api_flag(r, "trust-health") ? REG_RESTORE_TRUST_HEALTH : 0, false);
}

/* This is a route and not a parameter, because Consul would ignore a parameter and restore
 * everything. */
void snapshot_put_kv(struct api_req *r)
{
    start_restore(r, REG_RESTORE_KV_ONLY, false);
}

/* This is a route for the same reason. */
void snapshot_put_dry_run(struct api_req *r)
{
    const uint8_t health = api_flag(r, "trust-health") ? REG_RESTORE_TRUST_HEALTH : 0;
    start_restore(r, api_flag(r, "kv-only") ? REG_RESTORE_KV_ONLY : health, true);
}
