/* The index of a read that shows instances is the highest of the routes' and their services', so it
 * moves when any of these does and not when others do; the keys it waits for are the tables'. */
#include "api/gateways/route_query.h"

#include "api/endpoints/common.h"
#include "api/gateways/backend_cache.h"
#include "api/gateways/route_fallback.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_path.h"
#include "api/gateways/split_state.h"
#include "registry/history/history.h"
#include "registry/snapshot/snapshot.h"

enum {
    STEPS_SOME = 500 * 1000,        /* some milliseconds */
    STEPS_MANY = 200 * 1000 * 1000, /* a second */
};

static const struct slice none = {NULL, 0};

/* Lower case, without port and the dot that ends a full name. */
static struct slice plain_host(struct api_req *r, struct slice host)
{
    char *p = api_alloc(r, host.len + 1);
    size_t n = 0;
    while (n < host.len && host.p[n] != ':') {
        p[n] = slice_lower(host.p[n]);
        n++;
    }
    return slice_of(p, n > 1 && p[n - 1] == '.' ? n - 1 : n);
}

/* False: it leads above "/", which gateways answer with 400. */
static bool normal_path(struct api_req *r, struct route_query *q)
{
    if (!api_param(r, "path", &q->target) || q->target.len == 0 || q->target.p[0] != '/') {
        q->path = q->target;
        return true;
    }
    struct buf *b = api_buf(r);
    route_path_normal(b, q->target);
    q->path = buf_slice(b);
    return q->path.len > 0 || !buf_ok(b);
}

static bool refuse(struct api_resource *res, const char *error)
{
    res->status = 400;
    res->error = error;
    return false;
}

/* Returns what is wrong, or NULL. */
static const char *parse(struct api_req *r, struct route_query *q)
{
    struct slice v;
    *q = (struct route_query){.auth = -1, .steps = api_is_long_read(r) ? STEPS_MANY : STEPS_SOME};
    (void)api_param(r, "service", &q->service); /* absent ones stay empty */
    (void)api_param(r, "gateway", &q->gateway);
    if (api_param(r, "host", &v)) {
        q->host = plain_host(r, v);
    }
    if (!normal_path(r, q)) {
        return "Invalid value for ?path: \"..\" segments lead above \"/\"";
    }
    if (api_param(r, "method", &v) && (q->method = reg_route_method(v)) == 0) {
        return "Invalid value for ?method: not an HTTP method that routes support";
    }
    if (api_param(r, "auth", &v)) {
        for (int i = 0; i < 3; i++) {
            q->auth = slice_is(v, route_auth_names[i]) ? i : q->auth;
        }
        if (q->auth < 0) {
            return "Invalid value for ?auth: must be none, optional or required";
        }
    }
    if (api_param(r, "label", &v)) {
        const char *colon = v.len == 0 ? NULL : memchr(v.p, ':', v.len);
        size_t n = colon == NULL ? v.len : (size_t)(colon - v.p);
        q->label = slice_of(v.p, n);
        q->label_value = colon == NULL ? none : slice_of(colon + 1, v.len - n - 1);
    }
    if (api_param(r, "passing", &v)) {
        q->passing = true;
        if (v.len > 0 && !handler_bool(v, &q->passing)) {
            return "Invalid value for ?passing";
        }
    }
    return NULL;
}

bool route_query_parse(struct api_req *r, struct api_resource *res, struct route_query *q)
{
    const char *error = parse(r, q);
    return error != NULL ? refuse(res, error) : handler_filter_ok(r, res, &filter_type_route);
}

void route_query_get(struct api_req *r, struct route_query *q)
{
    (void)parse(r, q);
    q->filter = handler_filter(r, &filter_type_route, NULL);
}

static bool label_of(const struct reg_route *route, struct slice name, struct slice *value)
{
    struct rd it = reg_list_iter(route->labels);
    struct slice k;
    while (reg_list_next(&it, &k) && reg_list_next(&it, value)) {
        if (slice_eq(k, name)) {
            return true;
        }
    }
    return false;
}

static bool is_served(struct api_req *r, const struct reg_route *route)
{
    struct route_backends b = {.with_last_resort = true};
    struct route_backend any;
    struct route_split split = {.n_groups = 0};
    bool served = false;
    if (split_applies_to(route)) {
        (void)route_split_find(r->reader, route->service, &split); /* else it bars none */
    }
    route_backends_begin(&b, r->reader, route);
    while (!served && route_backends_next(&b, &any)) {
        served = !route_split_bars(&split, any.tags);
    }
    route_backends_end(&b);
    if (!served) {
        struct buf fallback = BUF_INIT;
        served = route_fallback_list(r, route->service, route->subset, route->port, &fallback) > 0;
        buf_fini(&fallback);
    }
    return served;
}

bool route_query_assigns(const struct route_query *q, const struct reg_route *route)
{
    struct slice v;
    return (q->service.len == 0 || slice_ieq(q->service, route->service)) &&
           (q->label.len == 0 || (label_of(route, q->label, &v) &&
                                  (q->label_value.len == 0 || slice_eq(v, q->label_value)))) &&
           (q->gateway.len == 0 || !label_of(route, SLICE_LIT("gateway"), &v) ||
            slice_eq(v, q->gateway));
}

bool route_query_takes(struct api_req *r, struct route_query *q, const struct reg_route *route)
{
    if (!acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
        reg_read_hide(r->reader);
        return false;
    }
    return route_query_assigns(q, route) &&
           (q->method == 0 || route->methods == 0 || (route->methods & q->method) != 0) &&
           (q->auth < 0 || route->auth == q->auth) &&
           (q->host.len == 0 || route_takes_host(route, q->host)) &&
           (q->path.len == 0 || route_takes_path(route, q->path, &q->steps)) &&
           (q->filter == NULL || route_filter_match(q->filter, route)) &&
           (!q->passing || route->closure != ROUTE_NOT_CLOSED || is_served(r, route));
}

bool route_query_is_spent(const struct route_query *q)
{
    return q->steps == 0;
}

static uint64_t higher(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void route_resource(struct api_req *r, struct api_resource *res, bool health)
{
    res->index = reg_index(r->reader, REG_W_ROUTES, none);
    handler_watch(res, REG_W_ROUTE_USE, none); /* moves whenever REG_W_ROUTES does */
    const struct route_table *t = health ? route_table(r) : NULL;
    if (t == NULL) {
        return;
    }
    handler_watch(res, REG_W_INSTANCES, none);
    handler_watch(res, REG_W_CHECKS, none);
    handler_watch(res, REG_W_NODES, none);
    const struct backend_summary cached = backend_cache_summary(r);
    res->index = higher(res->index, cached.is_current ? cached.index : 0);
    for (unsigned i = 0; !cached.is_current && i < t->n_services; i++) {
        res->index = higher(res->index, reg_index(r->reader, REG_W_SERVICE, t->services[i]));
    }
}

bool route_resource_is_complete(struct api_req *r, struct api_resource *res)
{
    if (!reg_routes_are_rebuilding(r->reader) || reg_restored_index(r->reader) == 0) {
        return true;
    }
    res->status = 503;
    res->bare = true;
    res->error = "The routes are being rebuilt after a snapshot restore. Retry in a few seconds.";
    return false;
}

/* A removal leaves a tombstone. A restore and a conversion leave their index in the first one. */
static bool cluster_has_had_routes(struct reg_reader *reader)
{
    struct reg_iter it;
    struct reg_route route;
    struct reg_route_gone removal;
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_routes(reader, &it, none);
    bool found = reg_routes_next(&it, &route);
    reg_iter_end(&it);
    reg_routes_gone(reader, &it);
    while (!found && reg_routes_gone_next(&it, &removal)) {
        found = removal.index > 0;
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);
    return found;
}

bool route_resource_has_data(struct api_req *r, struct api_resource *res)
{
    if (api_flag(r, "allow_empty") || reg_read_is_historical(r->reader) ||
        cluster_has_had_routes(r->reader)) {
        return true;
    }
    res->status = 503;
    res->bare = true;
    res->error =
        "The cluster has never had a route, so the gateway should keep its configuration. Publish "
        "a route, restore a snapshot, or add ?allow_empty to get an empty configuration.";
    return false;
}
