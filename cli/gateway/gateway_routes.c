/* A rendering is made before the list is read, so it never has a change that the list lacks. What
 * comes in between makes the registry's index move, and is seen with the next rendering. */
#include "cli/gateway/gateway_routes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "cli/gateway/gateway_names.h"

enum { AGAIN_MS = 60 * 1000 };

int gateway_rendering(struct cli_request *q, const char *file, size_t *n_names, struct errmsg *e)
{
    const int rc = cli_perform(q, e);
    if (rc != 0) {
        return rc;
    }
    const size_t n = gateway_names_settle(&q->response.body, file);
    if (n_names != NULL) {
        *n_names = n;
    }
    return buf_ok(&q->response.body) ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

int gateway_routes_open(struct gateway_routes *r, const char *path, struct errmsg *e)
{
    r->of = path;
    buf_printf(&r->path, "%s.routes", path);
    buf_add_char(&r->path, '\0');
    if (!buf_ok(&r->path)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    r->file.path = r->path.p;
    r->runs = json_load_file(r->path.p, 0, NULL); /* NULL: there is none yet */
    if (r->runs != NULL && !json_is_array(r->runs)) {
        json_decref(r->runs);
        r->runs = NULL;
    }
    return gateway_file_open(&r->file, e);
}

void gateway_routes_close(struct gateway_routes *r)
{
    gateway_file_close(&r->file);
    buf_fini(&r->path);
    json_decref(r->runs);
    json_decref(r->now);
}

/* ---- the newest ---- */

/* Returns the request for the changes since the index @since, or for all routes if it is 0. */
static struct cli_request *routes_request_since(const struct gateway_routes *r, uint64_t since)
{
    struct cli_request *q = cli_request_like(r->list, "GET");
    cli_param_u64(q, "since", since);
    return q;
}

static int routes_look(struct gateway_routes *r, struct errmsg *e)
{
    const size_t mark = cli_mark(r->list->call);
    struct cli_request *q = routes_request_since(r, r->index);
    int rc = cli_perform(q, e);
    if (rc == 0 && r->index != 0 && (uint64_t)object_int(q->json, "Index") != r->index) {
        cli_release(r->list->call, mark);
        q = routes_request_since(r, 0);
        rc = cli_perform(q, e);
    }
    if (rc == 0 && (uint64_t)object_int(q->json, "Index") != r->index) {
        json_decref(r->now);
        r->now = json_incref(json_object_get(q->json, "Upserted"));
        r->index = (uint64_t)object_int(q->json, "Index");
    }
    cli_release(r->list->call, mark);
    return rc;
}

int gateway_routes_resume(struct gateway_routes *r,
                          uint64_t index,
                          const json_t *waiting,
                          struct errmsg *e)
{
    struct cli_request *q = routes_request_since(r, 0);
    cli_param_u64(q, "at", index);
    q->any_status = true;
    const int rc = cli_perform(q, e);
    const int status = q->response.status;
    if (status >= 500) {
        return err_set(e, E_IO, "the request for the previous routes returned %d", status);
    }
    if (status == 200) {
        json_decref(r->runs);
        r->runs = json_incref(json_object_get(q->json, "Upserted"));
        r->waits = (uint64_t)object_int(waiting, "Index");
        (void)snprintf(r->loss.text, sizeof r->loss.text, "%s", object_str(waiting, "Error"));
    }
    return status == 0 ? rc : 0;
}

/* ---- may a change go? ---- */

/* Does @gateway run what waits here, and hold by it? */
static bool proves(const struct gateway_routes *r, const json_t *gateway)
{
    return strcmp(object_str(gateway, "Name"), r->name) != 0 &&
           strcmp(object_str(gateway, "State"), "current") == 0 &&
           object_int(gateway, "Index") >= (long long)r->waits;
}

/* An operator lets go what this gateway has reported to wait. Another process that updates the same
 * gateway may have applied the change already, which removes the release from the report. */
static bool is_released(const struct gateway_routes *r, const json_t *gateway)
{
    return strcmp(object_str(gateway, "Name"), r->name) == 0 &&
           (object_int(gateway, "Released") >= (long long)r->waits ||
            object_int(gateway, "Index") >= (long long)r->waits);
}

int gateway_routes_may_go(struct gateway_routes *r, bool *may, struct errmsg *e)
{
    struct cli_request *q = cli_get(r->list->call, "/v1/routes/gateways");
    const int rc = cli_perform(q, e);
    const json_t *gateways = q->json;
    const uint64_t now_ms = clock_mono_ms();
    bool proven = false;
    *may = false;
    for (size_t i = 0; rc == 0 && i < json_array_size(gateways); i++) {
        const json_t *one = json_array_get(gateways, i);
        proven = proven || proves(r, one);
        *may = *may || is_released(r, one);
    }
    r->proven_ms = !proven ? 0 : r->proven_ms == 0 ? now_ms : r->proven_ms;
    *may = *may || (proven && now_ms - r->proven_ms >= r->for_s * 1000ull);
    return rc;
}

/* Must the newest routes wait? */
static int routes_must_wait(struct gateway_routes *r, bool *wait, struct errmsg *e)
{
    struct route_loss loss;
    bool may = false;
    *wait = false;
    int rc = r->percent > 0 ? route_loss(r->runs, r->now, &loss) : 0;
    if (rc != 0) {
        return err_set(e, rc, "%s", err_text(rc));
    }
    if (r->percent == 0 || loss.percent <= r->percent) {
        r->waits = 0;
        return 0;
    }
    if (r->waits == 0 || strcmp(loss.text, r->loss.text) != 0) {
        r->waits = r->index; /* another change: who runs the last one has not tried this */
        r->proven_ms = 0;
        r->loss = loss;
    }
    rc = gateway_routes_may_go(r, &may, e);
    *wait = !may;
    return rc;
}

/* ---- choosing ---- */

/* The rendering with the routes of before in the place of those that differ. */
static int routes_render_before(const struct gateway_routes *r,
                                struct http_answer *a,
                                struct errmsg *e)
{
    const size_t mark = cli_mark(r->rendering->call);
    struct cli_request *q = cli_request_like(r->rendering, "POST");
    struct buf *body = cli_buf(q->call);
    int rc = route_lists_differ(r->runs, r->now, body);
    q->body = buf_slice(body);
    rc = rc != 0 ? err_set(e, rc, "%s", err_text(rc)) : gateway_rendering(q, r->of, NULL, e);
    if (rc == 0) {
        const struct buf newest = a->body;
        a->body = q->response.body;
        q->response.body = newest;
    }
    cli_release(r->rendering->call, mark);
    return rc;
}

int gateway_routes_choose(struct gateway_routes *r, struct http_answer *a, struct errmsg *e)
{
    bool wait = false;
    r->newer = NEWER_NONE;
    int rc = routes_look(r, e);
    if (rc != 0 || r->runs == NULL || route_lists_same(r->runs, r->now)) {
        r->waits = 0;
        return rc;
    }
    const bool refused = r->refused == r->index && clock_mono_ms() < r->again_ms;
    if (!refused && ((rc = routes_must_wait(r, &wait, e)) != 0 || !wait)) {
        return rc;
    }
    r->newer = refused ? NEWER_REFUSED : NEWER_WAITING;
    r->newer_index = r->index;
    return routes_render_before(r, a, e);
}

bool gateway_routes_are_new(const struct gateway_routes *r)
{
    return r->newer == NEWER_NONE && r->runs != NULL && r->now != NULL &&
           !route_lists_same(r->runs, r->now);
}

int gateway_routes_refuse(struct gateway_routes *r, struct http_answer *a, struct errmsg *e)
{
    if (!gateway_routes_are_new(r)) {
        return E_NOTFOUND;
    }
    r->refused = r->index;
    r->again_ms = clock_mono_ms() + AGAIN_MS;
    r->newer = NEWER_REFUSED;
    r->newer_index = r->index;
    return routes_render_before(r, a, e);
}

int gateway_routes_keep(struct gateway_routes *r, struct errmsg *e)
{
    if (r->newer != NEWER_NONE || r->now == NULL ||
        (r->runs != NULL && route_lists_same(r->runs, r->now))) {
        return 0;
    }
    int rc = 0;
    if (r->of != NULL) {
        /* The gateway must still be reloaded if this large allocation fails. */
        char *text = json_dumps(r->now, JSON_COMPACT);
        rc = text == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : gateway_file_put(&r->file, slice_str(text), e);
        free(text);
    }
    json_decref(r->runs);
    r->runs = json_incref(r->now);
    return rc;
}
