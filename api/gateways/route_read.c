/* GET /v1/routes and below, but for renderings (formats/formats.c). */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/route_backend.h"
#include "api/gateways/route_fallback.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_near.h"
#include "api/gateways/route_path.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_reason.h"
#include "api/gateways/route_settings.h"
#include "api/gateways/rules/peers.h"
#include "api/gateways/split_state.h"
#include "base/text/json_emit.h"
#include "registry/catalog/service_names.h"
#include "registry/core/history_read.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_message.h"
#include "registry/routes/route_protect.h"
#include "registry/routes/route_publish.h"

static const struct slice none = {NULL, 0};

/* ---- lists ---- */

/* The index that ?since= names. False: there is none. */
static bool route_since(struct api_req *r, uint64_t *since)
{
    struct slice s;
    *since = 0;
    return api_param(r, "since", &s) && s.len <= 19 && slice_to_u64(s, UINT64_MAX, since);
}

void routes_find(struct api_req *r, struct api_resource *res)
{
    struct route_query q;
    struct slice since;
    uint64_t ignored;
    if (api_param(r, "since", &since) && !route_since(r, &ignored)) {
        res->status = 400;
        res->error = "Invalid value for ?since: not an index";
    } else if (route_query_parse(r, res, &q)) {
        route_resource(r, res, q.passing);
        handler_depend(r, res, REG_W_ROUTE_USE,
                       none);                     /* it shows how many instances publish each */
        (void)route_resource_is_complete(r, res); /* it sets the status */
    }
}

static void put_deleted(struct api_req *r, struct json *j, uint64_t since)
{
    struct reg_iter it;
    struct reg_route_gone g;
    struct reg_route back;
    json_emit(j, "Deleted:[");
    reg_routes_gone(r->reader, &it);
    while (reg_routes_gone_next(&it, &g)) {
        if (g.index <= since || g.service.len == 0 ||
            (reg_route_find(r->reader, g.service, g.id, &back) && route_is_active(r, &back))) {
            continue;
        }
        json_emit(j, "{Service:?,ID:?}", J(g.service), J(g.id));
    }
    reg_iter_end(&it);
    json_arr_end(j);
}

/* Returns false if the changes after @since are unknown: the deletions are no longer retained, or
 * the index is from another cluster or from a server that is further on. */
static bool routes_have_delta(struct reg_reader *rd, uint64_t since)
{
    return since >= reg_routes_forgotten(rd) && since <= reg_read_index(rd);
}

struct earlier_claims {
    struct api_req *r;
    uint64_t hash;
    bool is_known;
};

static void routes_read_earlier_claims(void *arg)
{
    struct earlier_claims *earlier = arg;
    struct api_req *r = earlier->r;
    struct claim_list claims = {.n = 0};
    earlier->is_known = reg_read_is_historical(r->reader) &&
                        claim_list_read(&claims, r->reader, r->server->settings.route_imports);
    earlier->hash = claim_list_hash(&claims);
    claim_list_fini(&claims);
}

/* Returns true if a claim may have changed a route of another service after @since. The index of
 * that route does not show it. */
static bool routes_changed_owner(struct api_req *r, const struct route_table *t, uint64_t since)
{
    struct earlier_claims earlier = {.r = r};
    if (reg_index(r->reader, REG_W_ROUTES, none) <= since) {
        return false;
    }
    reg_read_earlier(r->reader, since, routes_read_earlier_claims, &earlier);
    return !earlier.is_known || earlier.hash != claim_list_hash(&t->claims);
}

void routes_render(struct api_req *r, struct buf *out)
{
    struct route_query q;
    uint64_t since = 0;
    struct json j = json_to(out);
    route_query_get(r, &q);
    const struct route_table *t = route_table(r);
    bool delta = route_since(r, &since);
    if (t == NULL) {
        out->failed = true;
        return;
    }
    bool full =
        delta && (!routes_have_delta(r->reader, since) || routes_changed_owner(r, t, since));
    if (delta) {
        json_emit(&j, "{Index:?,Full:?,Upserted:", J(reg_index(r->reader, REG_W_ROUTES, none)),
                  J_BOOL(full));
    }
    json_arr(&j);
    for (unsigned i = 0; i < t->n; i++) {
        const struct reg_route *route = &t->routes[t->listed[i]];
        bool news = !delta || full || route->modify_index > since;
        if (news && route_query_takes(r, &q, route)) {
            route_json(&j, route);
        }
    }
    json_arr_end(&j);
    if (delta) {
        put_deleted(r, &j, full ? UINT64_MAX : since);
        json_obj_end(&j);
    }
    out->failed = out->failed || route_query_is_spent(&q);
}

/* "SERVICE/ID" in two; false: there is only a service. */
static bool split_tail(const struct api_req *r, struct slice *service, struct slice *id)
{
    const char *slash = memchr(r->tail.p, '/', r->tail.len);
    size_t n = slash == NULL ? r->tail.len : (size_t)(slash - r->tail.p);
    *service = slice_of(r->tail.p, n);
    *id = slash == NULL ? none : slice_of(slash + 1, r->tail.len - n - 1);
    return slash != NULL;
}

unsigned routes_service_methods(const struct api_req *r)
{
    struct slice service;
    struct slice id;
    return split_tail(r, &service, &id) ? API_GET | API_PUT | API_DELETE : API_GET;
}

void routes_service_find(struct api_req *r, struct api_resource *res)
{
    struct slice service;
    struct slice id;
    struct reg_route route;
    bool one = split_tail(r, &service, &id);
    if (!api_find_allowed(res, api_denial(r, ACL_SERVICE, service, ACL_READ))) {
        return;
    }
    handler_depend(r, res, REG_W_ROUTE_USE, none); /* who publishes them is shown, too */
    if (one && !(reg_route_find(r->reader, service, id, &route) && route_is_active(r, &route))) {
        res->status = 404;
        res->error = "No such route";
    }
}

void routes_service_render(struct api_req *r, struct buf *out)
{
    struct slice service;
    struct slice id;
    struct json j = json_to(out);
    const bool is_list = !split_tail(r, &service, &id);
    const struct route_table *t = route_table(r);
    if (is_list) {
        json_arr(&j);
    }
    for (unsigned i = 0; t != NULL && i < t->n; i++) {
        const struct reg_route *route = &t->routes[t->listed[i]];
        if (slice_ieq(route->service, service) && (is_list || slice_eq(route->id, id))) {
            route_json(&j, route);
        }
    }
    if (is_list) {
        json_arr_end(&j);
    }
    out->failed = out->failed || t == NULL;
}

/* ---- the route of a request ---- */

/* The rule that serves what @q describes; NULL: none, or the caller may not know of it. */
static const struct route_rule *match(struct api_req *r,
                                      const struct route_table *t,
                                      struct route_query *q)
{
    const uint16_t method = q->method != 0 ? q->method : 1;
    bool has_slash = false;
    for (size_t i = 0; i < q->target.len && q->target.p[i] != '?' && !has_slash; i++) {
        has_slash = slice_istarts(slice_from(q->target, i), SLICE_LIT("%2f"));
    }
    const struct route_request request = {method, q->host, q->path, has_slash, &q->steps};
    const struct route_rule *rule = t == NULL ? NULL : route_index_find(&t->index, &request);
    return rule != NULL && acl_may(r->acl, ACL_SERVICE, rule->route->service, ACL_READ) ? rule
                                                                                        : NULL;
}

void routes_match_find(struct api_req *r, struct api_resource *res)
{
    struct route_query q;
    if (!route_query_parse(r, res, &q)) {
        return;
    }
    if (q.path.len == 0 || q.path.p[0] != '/') {
        res->status = 400;
        res->error = "Missing ?path=, which must begin with '/'";
        return;
    }
    const struct route_table *t = route_table(r);
    const struct route_rule *rule = match(r, t, &q);
    const struct reg_route *route = rule != NULL ? rule->route : NULL;
    /* Without a match, the response can describe a rejected route. */
    res->index = reg_index(r->reader, route != NULL ? REG_W_ROUTES : REG_W_ROUTE_USE, none);
    handler_watch(res, REG_W_ROUTE_USE, none);
    res->is_long = res->at_once = route_query_is_spent(&q);
    if (route != NULL) {
        uint64_t index = reg_index(r->reader, REG_W_SERVICE, route->service);
        res->index = index > res->index ? index : res->index;
        handler_watch(res, REG_W_SERVICE, api_copy(r, route->service));
    }
    if (rule != NULL &&
        t->peers[rule->origin] != 0) { /* it has the instances of several services */
        route_resource(r, res, true);
    }
}

/* Returns true if it has written an instance. */
static bool put_instances(struct api_req *r,
                          struct json *j,
                          const struct route_table *t,
                          unsigned position,
                          bool with_last_resort)
{
    struct route_backends b = {.with_last_resort = with_last_resort};
    struct route_backend i;
    unsigned n_peers = 0;
    bool any = false;
    do {
        const struct reg_route *route = &t->routes[position];
        struct route_split split;
        struct split_state state;
        const bool is_split =
            split_applies_to(route) && route_split_find(r->reader, route->service, &split);
        if (is_split) {
            state = split_state_of_route(r->reader, &split, route, with_last_resort);
        }
        route_backends_begin(&b, r->reader, route);
        while (route_backends_next(&b, &i)) {
            if (is_split && state.shares[route_split_group(&split, i.tags)] == 0) {
                continue;
            }
            json_emit(j, "{ID:?,Node:?,Address:?,Port:?}", J(i.id), J(i.node), J(i.address),
                      J(i.port));
            any = true;
        }
        route_backends_end(&b);
    } while ((position = t->peers[position]) != 0 && n_peers++ < ROUTE_PEERS_MAX);
    return any;
}

/* Writes the instances of another datacenter that @route uses. Returns true if there are any. */
static bool put_fallback(struct api_req *r, struct json *j, const struct reg_route *route)
{
    struct buf *list = api_buf(r);
    const unsigned n = route_fallback_list(r, route->service, route->subset, route->port, list);
    const struct route_backend *backends = (const void *)list->p;
    struct route_split split = {.n_groups = 0};
    bool any = false;
    if (split_applies_to(route)) {
        (void)route_split_find(r->reader, route->service, &split); /* else it bars none */
    }
    for (unsigned i = 0; i < n && buf_ok(list); i++) {
        const struct route_backend *b = &backends[i];
        if (!route_split_bars(&split, b->tags)) {
            json_emit(j, "{ID:?,Node:?,Address:?,Port:?}", J(b->id), J(b->node), J(b->address),
                      J(b->port));
            any = true;
        }
    }
    return any;
}

/* Writes the splits that put_instances() applies. */
static void put_splits(struct api_req *r,
                       struct json *j,
                       const struct route_table *t,
                       unsigned position)
{
    unsigned n_peers = 0;
    json_emit(j, "Splits:[");
    do {
        const struct reg_route *route = &t->routes[position];
        struct route_split split;
        if (split_applies_to(route) && acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ) &&
            route_split_find(r->reader, route->service, &split)) {
            struct buf *text = api_buf(r);
            route_split_describe(text, &split);
            json_emit(j, "{Service:?,Split:?}", J(route->service), J(text));
        }
    } while ((position = t->peers[position]) != 0 && n_peers++ < ROUTE_PEERS_MAX);
    json_arr_end(j);
}

/* A derived rule is shown as its origin, with the restrictions that the rule has. */
static void put_matched_route(struct json *j,
                              const struct route_table *t,
                              const struct route_rule *rule)
{
    struct reg_route route = t->routes[rule->origin];
    route.scopes = rule->route->scopes;
    route.closure = route.closure != ROUTE_NOT_CLOSED ? route.closure : rule->route->closure;
    route_json(j, &route);
}

/* Return true if @e may be about an instance that the caller cannot see. The stored error names
 * the instance only by its ID, in the form that registry/routes/route_merge.c writes. */
static bool error_is_hidden(struct api_req *r, const struct reg_route_error *e)
{
    struct reg_iter it;
    struct reg_service s;
    char instance[ROUTE_ID_MAX];
    bool hidden = false;
    if (r->acl == NULL) {
        return false;
    }
    const struct acl *as = reg_read_as(r->reader, NULL);
    reg_instances(r->reader, &it, e->service);
    while (!hidden && reg_instances_next(&it, &s)) {
        if (reg_instance_is_visible(r->acl, s.name, s.node)) {
            continue;
        }
        (void)snprintf(instance, sizeof instance, "instance %.*s,", (int)s.id.len, s.id.p);
        hidden = slice_starts(e->where, slice_str(instance));
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, as);
    return hidden;
}

/* Returns true if @e rejects a route of @service, and the caller may see it. An error at "route ID"
 * is a remark on a valid route. */
static bool error_rejects_route_of(struct api_req *r,
                                   const struct reg_route_error *e,
                                   struct slice service)
{
    return slice_ieq(e->service, service) && !slice_starts(e->where, SLICE_LIT("route ")) &&
           (r->server->settings.route_imports || !route_where_is_import(e->where)) &&
           !error_is_hidden(r, e);
}

/* Returns true if the metadata in which @e has found an error contains @text. The error has no
 * path, and names the metadata in the form that registry/routes/route_merge.c writes. */
static bool error_is_near(struct api_req *r, const struct reg_route_error *e, struct slice text)
{
    struct reg_iter it;
    struct reg_service s;
    struct buf *prefix = api_buf(r);
    bool is_near = false;
    reg_instances(r->reader, &it, e->service);
    while (!is_near && reg_instances_next(&it, &s)) {
        buf_reset(prefix);
        buf_printf(prefix, "instance %.*s, Meta ", SLICE_ARGS(s.id));
        if (slice_starts(e->where, buf_slice(prefix))) {
            const struct slice key = slice_from(e->where, prefix->len);
            const struct slice value =
                reg_map_value(s.meta, handler_printf(r, "%.*s", SLICE_ARGS(key)));
            is_near = value.len > 0 && memmem(value.p, value.len, text.p, text.len) != NULL;
        }
    }
    reg_iter_end(&it);
    return is_near;
}

/* Describes the first rejected route that mentions the first segment of @path. */
static void describe_rejected_route(struct api_req *r, struct slice path, struct buf *out)
{
    enum { ERRORS_MAX = 100 };
    const char *slash = path.len > 1 ? memchr(path.p + 1, '/', path.len - 1) : NULL;
    const struct slice segment = slash != NULL ? slice_of(path.p, (size_t)(slash - path.p)) : path;
    struct reg_iter it;
    struct reg_route_error e;
    const struct acl *caller = reg_read_as(r->reader, NULL); /* it would mark the response */
    reg_route_errors(r->reader, &it);
    for (unsigned i = 0; i < ERRORS_MAX && segment.len > 1 && reg_route_errors_next(&it, &e); i++) {
        if (acl_may(r->acl, ACL_SERVICE, e.service, ACL_READ) &&
            error_rejects_route_of(r, &e, e.service) && error_is_near(r, &e, segment)) {
            buf_printf(out, "A route of %.*s for %.*s was rejected (%.*s): %s.",
                       SLICE_ARGS(e.service), SLICE_ARGS(segment), SLICE_ARGS(e.where),
                       route_message(e.text).text);
            break;
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, caller);
}

/* Writes the instances of a route that has no passing one, and explains them in @reason. */
static void put_substitutes(struct api_req *r,
                            struct json *j,
                            const struct route_table *t,
                            unsigned position,
                            struct buf *reason)
{
    const struct reg_route *route = &t->routes[position];
    struct last_resort last_resort;
    route_last_resort(r, route->service, route, &last_resort);
    if (last_resort.group != HEALTH_PASSING && put_instances(r, j, t, position, true)) {
        buf_add_str(reason, "No instance passes, so gateways use the last resort.");
    } else if (put_fallback(r, j, route)) {
        buf_add_str(reason, "No local instance passes, so gateways use the datacenter fallback.");
    } else if (t->peers[position] == 0) {
        (void)route_describe_empty(r, route, reason); /* else it is omitted */
    }
}

void routes_match_render(struct api_req *r, struct buf *out)
{
    struct route_query q;
    struct json j = json_to(out);
    route_query_get(r, &q);
    const struct route_table *t = route_table(r);
    const struct route_rule *rule = match(r, t, &q);
    json_emit(&j, "{Route:");
    if (rule != NULL) {
        struct buf *seen = api_buf(r);
        put_matched_route(&j, t, rule);
        route_path_seen(seen, rule->route, q.target, q.path);
        json_emit(&j, "Path:?", J(seen));
    } else {
        json_nil(&j);
    }
    route_put_near(r, &j, t, &q, rule != NULL ? &t->routes[rule->origin] : NULL);
    const bool is_served = rule != NULL && rule->route->closure == ROUTE_NOT_CLOSED;
    if (is_served) {
        put_splits(r, &j, t, rule->origin);
    }
    json_emit(&j, "Instances:[");
    struct buf *reason = api_buf(r);
    if (rule == NULL) {
        describe_rejected_route(r, q.path, reason);
    } else if (is_served && !put_instances(r, &j, t, rule->origin, false)) {
        put_substitutes(r, &j, t, rule->origin, reason);
    }
    json_arr_end(&j);
    json_put_optional_str(&j, "Reason", buf_slice(reason));
    json_obj_end(&j);
    out->failed = out->failed || t == NULL || route_query_is_spent(&q);
}

/* ---- what is wrong ---- */

void routes_errors_find(struct api_req *r, struct api_resource *res)
{
    const struct route_table *t = route_table(r);
    res->index = reg_index(r->reader, REG_W_ROUTE_USE, none);
    handler_watch(res, REG_W_ROUTE_USE, none);
    res->is_long = t == NULL || t->n > ROUTES_LONG;
}

static void put_error(struct json *j, struct slice service, struct slice where, const char *text)
{
    json_emit(j, "{Service:?,Where:?,Error:?}", J(service), J(where), J(text));
}

/* Returns the metadata key with the plain paths of @service, which the route does not store. */
static struct slice path_list_location(struct api_req *r, struct slice service)
{
    struct buf *where = api_buf(r);
    struct reg_iter it;
    struct reg_service s;
    reg_instances(r->reader, &it, service);
    while (where->len == 0 && reg_instances_next(&it, &s)) {
        route_locate_path_list(&s, where);
    }
    reg_iter_end(&it);
    return where->len > 0 ? buf_slice(where) : SLICE_LIT("Meta routes or routes-NAME");
}

/* Report each service whose key `routes` takes effect only with `route_imports`. */
static void put_ignored_path_lists(struct api_req *r, struct json *j)
{
    struct reg_iter it;
    struct reg_route route;
    struct slice previous = none;
    reg_routes(r->reader, &it, none);
    while (reg_routes_next(&it, &route)) {
        if (route.source == ROUTE_PATH_LIST && !slice_eq(route.service, previous) &&
            !route_is_guard(&route)) {
            previous = api_copy(r, route.service);
            put_error(j, route.service, path_list_location(r, previous),
                      "paths without methods or options are ignored; to publish them, rename the "
                      "key to route-NAME or set route_imports");
        }
    }
    reg_iter_end(&it);
}

static const char *finding_text(struct api_req *r, const struct reg_route *route, unsigned findings)
{
    if ((findings & ROUTE_DENIES) != 0) {
        struct rd hosts = reg_list_iter(route->hosts);
        struct slice host = none;
        (void)reg_list_next(&hosts, &host); /* the first one stands for all */
        return handler_printf(
            r,
            "gateways deny %s for %.*s%s%.*s%s, because a restriction cannot be "
            "applied. Correct the route, or pin a replacement",
            route->closure == ROUTE_CLOSES_OWN ? "this service's requests" : "requests",
            SLICE_ARGS(host), route->match == ROUTE_REGEX ? "~" : "", SLICE_ARGS(route->path),
            route->match == ROUTE_PREFIX ? "*" : "");
    }
    if ((findings & ROUTE_UNCOMPARED) != 0) {
        return "too many protected or closed routes of the service overlap, so gateways deny more "
               "of this route's requests than necessary. Correct its rejected routes, or publish "
               "fewer routes";
    }
    return "Traefik or Fabio would prefer this route to an overlapping one. Here it comes later, "
           "because it would expose a protected route or too many imported routes overlap. Check "
           "the requests with `rollcall routes match`, and pin the route with a higher prio to "
           "change the order";
}

/* Reports the paths that are closed, and the routes that are not served as they were published. */
static void put_findings(struct api_req *r, struct json *j)
{
    const struct route_table *t = route_table(r);
    for (unsigned i = 0; t != NULL && i < t->n; i++) {
        const struct reg_route *route = &t->routes[i];
        if (t->findings[i] != 0 && acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
            const char *where = handler_printf(r, "route %.*s", SLICE_ARGS(route->id));
            put_error(j, route->service, slice_str(where), finding_text(r, route, t->findings[i]));
        }
    }
}

/* Reports the routes that wait for another service, or that have lost their priority. */
static void routes_put_claims(struct api_req *r, struct json *j)
{
    const struct route_table *t = route_table(r);
    for (unsigned i = 0; t != NULL && i < t->claims.n; i++) {
        const struct reg_route *route = &t->claims.routes[i];
        const unsigned state = t->claims.verdicts[i].state;
        if ((state == CLAIM_WAITING || state == CLAIM_DEMOTED) &&
            acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
            struct buf *text = api_buf(r);
            claim_list_describe(text, &t->claims, i, r->acl);
            json_emit(j, "{Service:?,Where:?,Error:?}", J(route->service),
                      J(handler_printf(r, "%sroute %.*s", state == CLAIM_WAITING ? "waiting " : "",
                                       SLICE_ARGS(route->id))),
                      J(text));
        }
    }
}

void routes_put_stored_errors(struct api_req *r, struct json *j)
{
    struct reg_iter it;
    struct reg_route_error e;
    reg_route_errors(r->reader, &it);
    while (reg_route_errors_next(&it, &e)) {
        if (!r->server->settings.route_imports && route_where_is_import(e.where)) {
            continue;
        }
        if (e.service.len == 0 && slice_is(e.where, ROUTE_POLICY_KEY)) {
            const char *error = route_policy_error(r); /* the stored text is for pinned routes */
            if (error != NULL) {
                put_error(j, e.service, e.where, error);
            }
            continue;
        }
        if (error_is_hidden(r, &e)) {
            reg_read_hide(r->reader);
            continue;
        }
        put_error(j, e.service, e.where, route_message(e.text).text);
    }
    reg_iter_end(&it);
    if (!r->server->settings.route_imports) {
        put_ignored_path_lists(r, j);
    }
    routes_put_claims(r, j);
    put_findings(r, j);
}

void routes_describe_problems(struct api_req *r, struct slice service, struct buf *note)
{
    struct reg_iter it;
    struct reg_route_error e;
    unsigned n_rejected = 0;
    /* The errors of other services must not mark the response as filtered. */
    const struct acl *caller = reg_read_as(r->reader, NULL);
    reg_route_errors(r->reader, &it);
    while (n_rejected < 2 && reg_route_errors_next(&it, &e)) {
        if (error_rejects_route_of(r, &e, service) && n_rejected++ == 0) {
            buf_printf(note, "%sA route was rejected (%.*s): %s.", note->len > 0 ? " " : "",
                       SLICE_ARGS(e.where), route_message(e.text).text);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, caller);
    struct reg_route route;
    bool has_closed = false; /* only then is the table needed */
    bool has_empty = false;
    reg_routes(r->reader, &it, service);
    while (reg_routes_next(&it, &route)) {
        has_closed = has_closed || route.closure != ROUTE_NOT_CLOSED;
        has_empty = has_empty || (!route.disabled && route_is_active(r, &route) &&
                                  route_describe_empty(r, &route, note));
    }
    reg_iter_end(&it);
    const struct route_table *t = has_closed ? route_table(r) : NULL;
    unsigned n_closed = 0;
    for (unsigned i = 0; t != NULL && i < t->n; i++) {
        if ((t->findings[i] & ROUTE_DENIES) != 0 && slice_ieq(t->routes[i].service, service) &&
            n_closed++ == 0) {
            buf_printf(note, "%sThe route %.*s is closed: %s.", note->len > 0 ? " " : "",
                       SLICE_ARGS(t->routes[i].id), finding_text(r, &t->routes[i], ROUTE_DENIES));
        }
    }
    buf_add_str(note, n_rejected > 1 || n_closed > 1 ? " /v1/routes/errors lists more." : "");
}
