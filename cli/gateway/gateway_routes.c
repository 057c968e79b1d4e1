/* A rendering is made before the list is read, so it never has a change that the list lacks. What
 * comes in between makes the registry's index move, and is seen with the next rendering. */
#include "cli/gateway/gateway_routes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "cli/request.h"
#include "cli/gateway/gateway_names.h"

enum { AGAIN_MS = 60 * 1000 };

int gateway_rendering(const struct http_client *c,
                      const char *method,
                      const char *path,
                      struct slice body,
                      const char *file,
                      struct http_answer *a,
                      struct errmsg *e)
{
    const int rc = http_call_ok(c, method, path, body, a, e);
    if (rc != 0) {
        return rc;
    }
    gateway_names_settle(&a->body, file);
    if (!buf_ok(&a->body)) {
        buf_fini(&a->body);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return 0;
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

/* What has changed since the index @since; 0: all there is. */
static int routes_ask_since(const struct gateway_routes *r,
                            uint64_t since,
                            json_t **root,
                            struct errmsg *e)
{
    struct buf path = BUF_INIT;
    buf_add_str(&path, r->list);
    buf_add_u64(&path, since);
    buf_add_char(&path, '\0');
    const int rc = buf_ok(&path) ? client_get_json(r->client, path.p, root, e)
                                 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&path);
    return rc;
}

static int routes_look(struct gateway_routes *r, struct errmsg *e)
{
    json_t *root = NULL;
    int rc = routes_ask_since(r, r->index, &root, e);
    if (rc == 0 && r->index != 0 && (uint64_t)object_int(root, "Index") != r->index) {
        json_decref(root);
        root = NULL;
        rc = routes_ask_since(r, 0, &root, e);
    }
    if (rc == 0 && (uint64_t)object_int(root, "Index") != r->index) {
        json_decref(r->now);
        r->now = json_incref(json_object_get(root, "Upserted"));
        r->index = (uint64_t)object_int(root, "Index");
    }
    json_decref(root);
    return rc;
}

int gateway_routes_resume(struct gateway_routes *r,
                          uint64_t index,
                          const json_t *waiting,
                          struct errmsg *e)
{
    struct buf path = BUF_INIT;
    struct http_answer response = {.status = 0};
    buf_printf(&path, "%s0&at=%llu", r->list, (unsigned long long)index);
    buf_add_char(&path, '\0');
    int rc = buf_ok(&path) ? http_call(r->client, "GET", path.p, slice_str(""), &response, e)
                           : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (rc == 0 && response.status >= 500) {
        rc = err_set(e, E_IO, "the request for the previous routes returned %d", response.status);
    } else if (rc == 0 && response.status == 200) {
        json_t *root = json_loadb(response.body.p, response.body.len, 0, NULL);
        json_decref(r->runs);
        r->runs = json_incref(json_object_get(root, "Upserted"));
        r->waits = (uint64_t)object_int(waiting, "Index");
        (void)snprintf(r->loss.text, sizeof r->loss.text, "%s", object_str(waiting, "Error"));
        json_decref(root);
    }
    buf_fini(&response.body);
    buf_fini(&path);
    return rc;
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
    json_t *gateways = NULL;
    const int rc = client_get_json(r->client, "/v1/routes/gateways", &gateways, e);
    const uint64_t now_ms = clock_mono_ms();
    bool proven = false;
    *may = false;
    for (size_t i = 0; rc == 0 && i < json_array_size(gateways); i++) {
        const json_t *one = json_array_get(gateways, i);
        proven = proven || proves(r, one);
        *may = *may || is_released(r, one);
    }
    json_decref(gateways);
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
    struct buf body = BUF_INIT;
    struct http_answer before;
    int rc = route_lists_differ(r->runs, r->now, &body);
    rc = rc != 0 ? err_set(e, rc, "%s", err_text(rc))
                 : gateway_rendering(r->client, "POST", r->question, buf_slice(&body), r->of,
                                     &before, e);
    buf_fini(&body);
    if (rc == 0) {
        buf_fini(&a->body);
        a->body = before.body;
    }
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

int gateway_routes_refuse(struct gateway_routes *r, struct http_answer *a, struct errmsg *e)
{
    if (r->newer != NEWER_NONE || r->runs == NULL || r->now == NULL ||
        route_lists_same(r->runs, r->now)) {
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
        char *text = json_dumps(r->now, JSON_COMPACT);
        rc = text == NULL ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : gateway_file_put(&r->file, slice_str(text), e);
        free(text);
    }
    json_decref(r->runs);
    r->runs = json_incref(r->now);
    return rc;
}
