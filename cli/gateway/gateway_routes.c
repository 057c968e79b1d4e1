/* The list is read after the configuration, so the configuration has no change that the list lacks.
 * It is cached until its index changes, or the feed invalidates it. */
#include "cli/gateway/gateway_routes.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"

enum { RETRY_REJECTED_MS = 60 * 1000 };

static int routes_no_memory(struct errmsg *e)
{
    return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void routes_replace(json_t **list, json_t *value)
{
    json_incref(value);
    json_decref(*list);
    *list = value;
}

/* Returns the request for the changes after the index @since, or for all routes if it is 0. */
static struct cli_request *routes_request(const struct gateway_routes *r, uint64_t since)
{
    struct cli_request *q = cli_get(r->call, "/v1/routes");
    cli_param(q, "service", r->service);
    cli_param(q, "gateway", r->gateway);
    cli_param_u64(q, "since", since);
    return q;
}

/* ---- the previous routes ---- */

int gateway_routes_load(struct gateway_routes *r, const char *path, struct errmsg *e)
{
    buf_printf(&r->path, "%s.routes", path);
    buf_add_char(&r->path, '\0');
    if (!buf_ok(&r->path)) {
        return routes_no_memory(e);
    }
    json_t *saved = json_load_file(r->path.p, 0, NULL); /* NULL at the first start */
    routes_replace(&r->previous, json_is_array(saved) ? saved : NULL);
    json_decref(saved);
    r->file.path = r->path.p;
    return gateway_file_open(&r->file, e);
}

static int routes_resume_from(struct gateway_routes *r, const json_t *report, struct errmsg *e)
{
    const json_t *waiting = json_object_get(report, "Waiting");
    if (!json_is_object(waiting) || object_int(report, "Index") <= 0) {
        return 0;
    }
    r->previous_index = (uint64_t)object_int(report, "Index");
    struct cli_request *q = routes_request(r, 0);
    cli_param_u64(q, "at", r->previous_index);
    q->any_status = true;
    const int rc = cli_perform(q, e);
    const int status = q->response.status;
    if (status >= 500) {
        return err_set(e, E_IO, "the request for the previous routes returned %d", status);
    }
    if (status == 200) {
        routes_replace(&r->previous, json_object_get(q->json, "Upserted"));
        r->hold.index = (uint64_t)object_int(waiting, "Index");
        (void)snprintf(r->hold.reason, sizeof r->hold.reason, "%s", object_str(waiting, "Error"));
    }
    return status == 0 ? rc : 0;
}

int gateway_routes_resume(struct gateway_routes *r, struct errmsg *e)
{
    struct cli_request *q = cli_get(r->call, "/v1/routes/gateways");
    const int rc = cli_perform(q, e);
    for (size_t i = 0; rc == 0 && i < json_array_size(q->json); i++) {
        const json_t *report = json_array_get(q->json, i);
        if (strcmp(object_str(report, "Name"), r->hold.gateway) == 0) {
            return routes_resume_from(r, report, e);
        }
    }
    return rc;
}

void gateway_routes_fini(struct gateway_routes *r)
{
    gateway_file_close(&r->file);
    buf_fini(&r->path);
    json_decref(r->previous);
    json_decref(r->latest);
}

/* ---- selecting ---- */

void gateway_routes_invalidate(struct gateway_routes *r)
{
    r->latest_index = 0;
}

static int routes_read_latest(struct gateway_routes *r, struct errmsg *e)
{
    const size_t mark = cli_mark(r->call);
    struct cli_request *q = routes_request(r, r->latest_index);
    int rc = cli_perform(q, e);
    if (rc == 0 && r->latest_index != 0 &&
        (uint64_t)object_int(q->json, "Index") != r->latest_index) {
        cli_release(r->call, mark);
        q = routes_request(r, 0);
        rc = cli_perform(q, e);
    }
    if (rc != 0 || (uint64_t)object_int(q->json, "Index") != r->latest_index) {
        routes_replace(&r->latest, json_object_get(q->json, "Upserted"));
        r->latest_index = (uint64_t)object_int(q->json, "Index");
    }
    cli_release(r->call, mark);
    return rc;
}

static int routes_check_hold(struct gateway_routes *r, struct errmsg *e)
{
    struct route_hold *hold = &r->hold;
    struct route_loss loss = {.percent = 0};
    if (hold->policy.percent > 0 && route_loss(r->previous, r->latest, &loss) != 0) {
        return routes_no_memory(e);
    }
    if (loss.percent <= hold->policy.percent) {
        hold->index = 0;
        return 0;
    }
    if (hold->index == 0 || strcmp(loss.text, hold->reason) != 0) {
        hold->index = r->latest_index; /* no other gateway has run this change yet */
        hold->proven_ms = 0;
        memcpy(hold->reason, loss.text, sizeof hold->reason);
    }
    return route_hold_check(hold, r->call, e);
}

int gateway_routes_select(struct gateway_routes *r, struct errmsg *e)
{
    r->hold.is_active = false;
    r->is_rejected = false;
    const int rc = routes_read_latest(r, e);
    if (rc != 0 || !gateway_routes_are_new(r)) {
        r->hold.index = rc != 0 ? r->hold.index : 0;
        return rc;
    }
    r->is_rejected = r->rejected_index == r->latest_index && clock_mono_ms() < r->retry_ms;
    return r->is_rejected ? 0 : routes_check_hold(r, e);
}

bool gateway_routes_are_withheld(const struct gateway_routes *r)
{
    return r->hold.is_active || r->is_rejected;
}

bool gateway_routes_are_new(const struct gateway_routes *r)
{
    return !gateway_routes_are_withheld(r) && r->previous != NULL && r->latest != NULL &&
           !route_lists_same(r->previous, r->latest);
}

int gateway_routes_encode(const struct gateway_routes *r, struct buf *body)
{
    return route_lists_differ(r->previous, r->latest, body);
}

/* ---- results ---- */

void gateway_routes_reject(struct gateway_routes *r)
{
    r->is_rejected = true;
    r->rejected_index = r->latest_index;
    r->retry_ms = clock_mono_ms() + RETRY_REJECTED_MS;
}

int gateway_routes_accept(struct gateway_routes *r, struct errmsg *e)
{
    if (gateway_routes_are_withheld(r)) {
        return 0;
    }
    if (r->latest == NULL) { /* the gateway has routes that could not be listed */
        routes_replace(&r->previous, NULL);
        return 0;
    }
    r->previous_index = r->latest_index;
    if (r->previous != NULL && !gateway_routes_are_new(r)) {
        return 0;
    }
    routes_replace(&r->previous, r->latest);
    if (r->file.path == NULL) {
        return 0;
    }
    char *text = json_dumps(r->previous, JSON_COMPACT);
    const int rc =
        text != NULL ? gateway_file_put(&r->file, slice_str(text), e) : routes_no_memory(e);
    free(text);
    return rc;
}
