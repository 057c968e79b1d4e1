/* The list is read after the configuration, so the configuration has no change that the list lacks.
 * It is cached until its index changes, or the feed invalidates it. */
#include "cli/gateway/gateway_routes.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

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
    if (saved == NULL && access(path, F_OK) != 0) {
        saved = json_array(); /* a new gateway has no routes, so a rejected service gets none */
    }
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
        route_hold_start(&r->hold, (uint64_t)object_int(waiting, "Index"));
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
    json_decref(r->held);
    route_selection_fini(&r->selection);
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

/* Returns true if there is a large loss that the current hold is not about. */
static bool routes_have_new_loss(const struct gateway_routes *r)
{
    json_t *large = r->selection.large;
    if (r->hold.index == 0 || r->held == NULL) { /* a resumed hold has only its reason */
        return r->hold.index == 0 || strcmp(r->selection.largest.text, r->hold.reason) != 0;
    }
    for (void *it = json_object_iter(large); it != NULL; it = json_object_iter_next(large, it)) {
        if (!json_equal(json_object_iter_value(it),
                        json_object_get(r->held, json_object_iter_key(it)))) {
            return true;
        }
    }
    return false;
}

/* A split decides whose routes are served, so its weights and its routes must change together. An
 * operator has chosen that change. */
static void routes_exempt_new_splits(struct gateway_routes *r)
{
    if (json_object_size(r->selection.large) == 0 || r->accepted_index == 0) {
        return;
    }
    const size_t mark = cli_mark(r->call);
    struct cli_request *q = cli_get(r->call, "/v1/routes/splits");
    const size_t n_splits = cli_try(q) ? json_array_size(q->json) : 0;
    for (size_t i = 0; i < n_splits; i++) {
        const json_t *split = json_array_get(q->json, i);
        if ((uint64_t)object_int(split, "ModifyIndex") > r->accepted_index) {
            route_selection_exempt(&r->selection, object_str(split, "Service"));
        }
    }
    cli_release(r->call, mark);
}

static int routes_check_hold(struct gateway_routes *r, struct errmsg *e)
{
    struct route_hold *hold = &r->hold;
    routes_exempt_new_splits(r);
    if (json_object_size(r->selection.large) == 0) {
        hold->index = 0;
        hold->is_active = false;
        routes_replace(&r->held, NULL);
        return 0;
    }
    if (routes_have_new_loss(r)) {
        route_hold_start(hold, r->latest_index);
    }
    routes_replace(&r->held, r->selection.large);
    memcpy(hold->reason, r->selection.largest.text, sizeof hold->reason);
    return route_hold_check(hold, r->call, e);
}

int gateway_routes_select(struct gateway_routes *r, struct errmsg *e)
{
    struct route_selection *selection = &r->selection;
    if (clock_mono_ms() >= r->retry_ms) {
        route_selection_retry(selection);
    }
    int rc = routes_read_latest(r, e);
    if (rc == 0 &&
        !route_selection_compare(selection, r->previous, r->latest, r->hold.policy.percent)) {
        rc = routes_no_memory(e);
    }
    rc = rc != 0 ? rc : routes_check_hold(r, e);
    if (rc == 0 && !route_selection_decide(selection, r->hold.is_active)) {
        rc = routes_no_memory(e);
    }
    if (rc != 0) {
        route_selection_fini(selection);
    }
    return rc;
}

bool gateway_routes_are_outdated(const struct gateway_routes *r)
{
    struct errmsg ignored; /* the next selection reports the error */
    const size_t mark = cli_mark(r->call);
    struct cli_request *q = routes_request(r, r->latest_index);
    const bool is_outdated =
        cli_perform(q, &ignored) == 0 && (uint64_t)object_int(q->json, "Index") != r->latest_index;
    cli_release(r->call, mark);
    return is_outdated;
}

bool gateway_routes_are_withheld(const struct gateway_routes *r)
{
    return json_object_size(r->selection.withheld) > 0;
}

bool gateway_routes_are_all_withheld(const struct gateway_routes *r)
{
    return gateway_routes_are_withheld(r) && json_array_size(r->previous) == 0 &&
           !route_selection_has_new(&r->selection);
}

/* Returns a new copy of @routes without the members that the server ignores or assumes, or NULL.
 * A whole route has about 25 JSON values, and the server limits their number in a request. */
static json_t *routes_shorten(const json_t *routes)
{
    static const char *const ignored[] = {"Service", "Pinned", "Instances", "CreateIndex",
                                          "ModifyIndex"};
    json_t *defaults = json_loads(
        "{\"Methods\":[],\"Hosts\":[],\"Auth\":\"none\",\"Scopes\":[],\"Priority\":0,\"Strip\":"
        "\"\","
        "\"Rewrite\":\"\",\"TimeoutMS\":0,\"Websocket\":false,\"Scheme\":\"http\",\"Subset\":\"\","
        "\"Labels\":{},\"Enabled\":true,\"Revision\":0}",
        0, NULL);
    json_t *copy = json_deep_copy(routes);
    for (size_t i = 0; i < json_array_size(copy); i++) {
        json_t *route = json_array_get(copy, i);
        for (size_t k = 0; k < sizeof ignored / sizeof ignored[0]; k++) {
            (void)json_object_del(route, ignored[k]); /* it may be absent */
        }
        for (void *it = json_object_iter(defaults); it != NULL;
             it = json_object_iter_next(defaults, it)) {
            const char *key = json_object_iter_key(it);
            if (json_equal(json_object_get(route, key), json_object_iter_value(it))) {
                (void)json_object_del(route, key); /* it is present */
            }
        }
    }
    json_decref(defaults);
    return copy;
}

int gateway_routes_encode(const struct gateway_routes *r, struct cli_request *q, struct errmsg *e)
{
    static const char *const forms[] = {
        [RESTRICTIONS_APPLY] = NULL, [RESTRICTIONS_DENY] = "deny", [RESTRICTIONS_CLOSE] = "close"};
    json_t *withheld = r->selection.withheld;
    json_t *body = cli_own(r->call, json_array());
    for (void *it = json_object_iter(withheld); it != NULL;
         it = json_object_iter_next(withheld, it)) {
        json_t *entry = json_pack("{ssso}", "Service", json_object_iter_key(it), "Routes",
                                  routes_shorten(json_object_iter_value(it)));
        if (json_array_append_new(body, entry) != 0) {
            return routes_no_memory(e);
        }
    }
    q->body = slice_str(cli_encode(r->call, body, JSON_COMPACT));
    cli_param(q, "restrictions", forms[r->selection.restrictions]);
    return 0;
}

/* ---- results ---- */

bool gateway_routes_reject(struct gateway_routes *r)
{
    if (route_selection_has_new(&r->selection) || clock_mono_ms() >= r->retry_ms) {
        r->retry_ms = clock_mono_ms() + RETRY_REJECTED_MS;
    }
    return route_selection_reject(&r->selection);
}

int gateway_routes_accept(struct gateway_routes *r, struct errmsg *e)
{
    const bool is_new = r->previous == NULL || route_selection_has_new(&r->selection);
    route_selection_accept(&r->selection);
    r->accepted_index = r->latest_index;
    if (r->hold.has_ended && !gateway_routes_are_withheld(r)) {
        r->hold.index = 0; /* the next loss needs its own hold, even if it has the same text */
    }
    if (r->latest == NULL) {
        return 0; /* the routes could not be listed, and the next rejection needs previous ones */
    }
    if (!gateway_routes_are_withheld(r)) {
        routes_replace(&r->previous, r->latest);
        r->previous_index = r->latest_index;
    } else if (is_new) {
        json_t *list = route_selection_list(&r->selection, r->latest);
        if (list == NULL) {
            return routes_no_memory(e);
        }
        routes_replace(&r->previous, list);
        json_decref(list);
    }
    if (!is_new || r->file.path == NULL) {
        return 0;
    }
    char *text = json_dumps(r->previous, JSON_COMPACT);
    const int rc =
        text != NULL ? gateway_file_put(&r->file, slice_str(text), e) : routes_no_memory(e);
    free(text);
    return rc;
}
