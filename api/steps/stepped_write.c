/* Validation and execution of a write plan, and GET /v1/x/progress/ID. */
#include "api/steps/stepped_write.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/undo_note.h"
#include "base/buf_file.h"
#include "base/text/json_emit.h"
#include "base/text/moment.h"
#include "registry/catalog/service_names.h"
#include "registry/core/capacity.h"
#include "registry/history/history.h"
#include "registry/snapshot/snapshot.h"

enum { MIB = 1024 * 1024, PLAN_MEMORY_MAX = 64 * MIB, PLAN_FILE_MAX = 2047 * MIB };

/* The running writes that have ?progress=. Another loop may serve the query for their progress. */
static pthread_mutex_t running_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list running = {&running, &running};

static void stepped_write_fini(void *arg)
{
    struct stepped_write *w = arg;
    pthread_mutex_lock(&running_lock);
    list_remove(&w->progress_link);
    pthread_mutex_unlock(&running_lock);
    write_plan_fini(&w->plan);
}

void stepped_write_init(struct api_req *r, struct stepped_write *w)
{
    w->plan.step_ops_max = REG_TXN_OPS_MANY;
    w->plan.step_bytes_max = WRITE_PLAN_STEP_BYTES_MAX;
    w->plan.steps.max = PLAN_MEMORY_MAX;
    w->acl = r->acl;
    w->refusal = api_buf(r);
    w->error_prefix = api_buf(r);
    list_init(&w->progress_link);
    api_at_end(r, stepped_write_fini, w);
    r->user = w;
}

void stepped_write_use_file(struct api_req *r)
{
    struct stepped_write *w = r->user;
    int fd;
    if (reg_spool_open(r->server->store, &fd, NULL) == 0 &&
        buf_file_open(&w->plan.steps, fd) == 0) {
        w->plan.steps.max = PLAN_FILE_MAX;
    }
}

void stepped_write_mark_undo(struct api_req *r)
{
    struct buf *note = api_buf(r);
    struct slice text = {NULL, 0};
    (void)api_param(r, "note", &text); /* it is optional */
    undo_note_add(note, text);
    r->note = buf_slice(note);
}

uint64_t stepped_write_parse_moment(struct api_req *r, const char *name, struct slice text)
{
    uint64_t index = 0;
    int64_t ms;
    if (!slice_to_u64(text, UINT64_MAX, &index)) {
        if (!api_time_ms(r, text, &ms)) {
            stepped_write_refuse(
                r->user, 400, "Missing or invalid %s: must be " MOMENT_FORMS ", or an index", name);
            return 0;
        }
        index = reg_index_at(r->reader, ms);
    }
    if (index == 0 || index > reg_read_index(r->reader) || reg_time_of(r->reader, index) == 0) {
        stepped_write_refuse(r->user, 410, "%s", api_history_error(r, index));
    }
    return index;
}

void stepped_write_refuse(struct stepped_write *w, int status, const char *format, ...)
{
    if (w->status != 0) {
        return;
    }
    char text[ERRMSG_SIZE];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    w->status = status;
    buf_add_str(w->refusal, text);
}

void stepped_write_require(struct stepped_write *w, enum acl_resource resource, struct slice name)
{
    if (w->status == 0 && !acl_may(w->acl, resource, name, ACL_WRITE)) {
        w->status = 403;
        w->denied = resource;
        buf_add_slice(w->refusal, name);
    }
}

static void reply_refusal(struct api_req *r, const struct stepped_write *w)
{
    if (w->status == 403) {
        if (w->covering_rule.access != ACL_UNSET) {
            api_suggest_rule(r, &w->covering_rule);
        }
        api_reply_denied(r, api_denial_stored(r, w->denied, buf_slice(w->refusal), ACL_WRITE));
    } else {
        api_reply_error(r, w->status, "%.*s", (int)w->refusal->len, w->refusal->p);
    }
}

/* A single command needs no forecast, because it is admitted or rejected as a whole. */
static bool exceeds_state_limit(struct api_req *r, const struct stepped_write *w)
{
    struct reg_capacity now;
    if (w->plan.n_steps < 2 || w->growth <= 0 || r->server->state_max == 0) {
        return false;
    }
    reg_capacity(r->reader, &now);
    return now.state + (uint64_t)w->growth > r->server->state_max;
}

bool stepped_write_validate(struct api_req *r)
{
    struct stepped_write *w = r->user;
    write_plan_flush(&w->plan);
    if (w->plan.group_too_large) {
        stepped_write_refuse(w, 400,
                             "A key, or an instance or node with its checks, exceeds the limit of "
                             "one transaction: %u entries and %d MiB",
                             w->plan.step_ops_max, REG_COMMAND_SIZE_MAX / MIB);
    } else if (!buf_ok(&w->plan.steps)) {
        stepped_write_refuse(w, 400,
                             "The changes exceed the limit of %zu MiB for one request, or the free "
                             "space of the server: select fewer %s",
                             w->plan.steps.max / MIB, w->unit);
    } else if (exceeds_state_limit(r, w)) {
        stepped_write_refuse(w, 507,
                             "The changes need about %" PRId64
                             " bytes, which exceeds limits.state_max_size: delete data or raise "
                             "the limit",
                             w->growth);
    }
    if (w->filtered) {
        api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
    }
    if (w->status != 0) {
        reply_refusal(r, w);
    }
    return w->status == 0;
}

/* Makes every later error response describe the partial result. That includes the responses that
 * api_propose() sends by itself, such as 507 for a full state. */
static void set_error_prefix(struct api_req *r, struct stepped_write *w, bool outcome_unknown)
{
    buf_reset(w->error_prefix);
    buf_printf(w->error_prefix, "Partially applied: %s%" PRIu64 " of %" PRIu64 " %s were changed. ",
               outcome_unknown ? "at least " : "", atomic_load(&w->n_items_applied),
               w->plan.n_items, w->unit);
    buf_printf(w->error_prefix, "%s Cause: ", w->recovery);
    buf_add_char(w->error_prefix, '\0');
    r->error_prefix = buf_ok(w->error_prefix) ? w->error_prefix->p : "Partially applied: ";
}

static void propose_next_step(struct api_req *r);

static void on_step_applied(struct api_req *r, int status, const struct reg_result *result)
{
    struct stepped_write *w = r->user;
    if (status != 0 || result->status != 0) {
        if (status != 0 && status != E_NOTLEADER) {
            set_error_prefix(r, w, true);
        }
        api_reply_proposal_error(r, status, result);
    } else if (!result->ok && result->payload_len > 0) {
        /* Only a failed transaction lists errors. A deregistration that is not `ok` found its
         * entry already deleted, which is the intended result. */
        struct rd errors = rd_of(slice_of(result->payload, result->payload_len));
        (void)rd_u32(&errors); /* the number of the operation */
        const struct slice text = rd_bytes(&errors);
        api_reply_error(r, 409, "Conflict with another request: %.*s", (int)text.len, text.p);
    } else {
        atomic_fetch_add(&w->n_items_applied, w->step.n_items);
        set_error_prefix(r, w, false);
        propose_next_step(r);
    }
}

static void propose_next_step(struct api_req *r)
{
    struct stepped_write *w = r->user;
    if (!write_plan_next(&w->cursor, &w->step)) {
        w->done(r);
        return;
    }
    if (!api_acl_is_unchanged(r)) {
        api_reply_denied(r, "Permission denied: the token was changed during the request");
        return;
    }
    if (w->before_step != NULL) {
        w->before_step(r, w->step.command);
    }
    if (w->status != 0) {
        reply_refusal(r, w);
        return;
    }
    struct buf *command = api_buf(r);
    buf_add_slice(command, w->step.command);
    api_propose(r, command, on_step_applied);
}

static struct slice accessor_of(const struct api_req *r)
{
    return slice_str(r->who != NULL ? r->who->accessor : "");
}

void stepped_write_run(struct api_req *r)
{
    struct stepped_write *w = r->user;
    if (api_param(r, "progress", &w->progress_id) && w->progress_id.len > 0) {
        w->accessor = accessor_of(r);
        pthread_mutex_lock(&running_lock);
        list_push(&running, &w->progress_link);
        pthread_mutex_unlock(&running_lock);
    }
    w->cursor = rd_of(buf_slice(&w->plan.steps));
    propose_next_step(r);
}

void stepped_write_progress(struct api_req *r)
{
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    pthread_mutex_lock(&running_lock);
    for (struct list *l = running.next; l != &running && out->len == 0; l = l->next) {
        struct stepped_write *w = container_of(l, struct stepped_write, progress_link);
        if (slice_eq(w->progress_id, r->tail) && slice_eq(w->accessor, accessor_of(r))) {
            json_emit(&j, "{Applied:?,Total:?}", J(atomic_load(&w->n_items_applied)),
                      J(w->plan.n_items));
        }
    }
    pthread_mutex_unlock(&running_lock);
    if (out->len == 0) {
        api_reply_error(r, 404, "No request with this progress ID is being applied on this server");
    } else {
        api_reply_json(r, buf_slice(out));
    }
}
