/* A walk through the table, which has its routes in the order in which they match. */
#include "api/gateways/route_near.h"

#include "api/gateways/route_json.h"
#include "base/text/json_emit.h"

enum { NEAR_SHOWN = 2 };

static bool near_takes_method(const struct reg_route *route, uint16_t method)
{
    return route->methods == 0 || (route->methods & method) != 0;
}

/* @host is empty: the request names none, which suits routes for any host. */
static bool near_takes_host(const struct reg_route *route, struct slice host)
{
    return reg_list_count(route->hosts) == 0 || (host.len > 0 && route_takes_host(route, host));
}

static void near_add_hosts(struct buf *b, const struct reg_route *route)
{
    struct rd it = reg_list_iter(route->hosts);
    struct slice host;
    const char *before = "the route matches only the hosts ";
    while (reg_list_next(&it, &host)) {
        buf_add_str(b, before);
        buf_add_slice(b, host);
        before = ", ";
    }
}

/* What keeps @route from the request; nothing: it serves it. */
static void near_tell(const struct reg_route *route,
                      uint16_t method,
                      struct slice host,
                      struct buf *out)
{
    if (route->disabled) {
        buf_add_str(out, "the route is disabled");
    } else if (!near_takes_method(route, method)) {
        buf_add_str(out, "the route matches only the methods ");
        const char *before = "";
        for (unsigned i = 0; i < ROUTE_VERBS; i++) {
            if ((route->methods & 1U << i) != 0) {
                buf_add_str(out, before);
                buf_add_str(out, route_verbs[i]);
                before = ", ";
            }
        }
    } else if (!near_takes_host(route, host)) {
        near_add_hosts(out, route);
    }
}

/* Returns why @route would match the path of @q with a small change, or NULL. */
static const char *near_path_difference(const struct reg_route *route, struct route_query *q)
{
    struct buf other = BUF_INIT;
    const char *difference = NULL;
    if (q->path.len > 1 && q->path.p[q->path.len - 1] == '/') {
        buf_add(&other, q->path.p, q->path.len - 1);
    } else {
        buf_printf(&other, "%.*s/", SLICE_ARGS(q->path));
    }
    if (buf_ok(&other) && route_takes_path(route, buf_slice(&other), &q->steps)) {
        difference = "the path differs by a trailing slash";
    }
    buf_reset(&other);
    for (size_t i = 0; i < q->path.len; i++) {
        buf_add_char(&other, slice_lower(q->path.p[i]));
    }
    if (buf_ok(&other) && !slice_eq(buf_slice(&other), q->path) &&
        route_takes_path(route, buf_slice(&other), &q->steps)) {
        difference = "paths are case-sensitive";
    }
    buf_fini(&other);
    return difference;
}

/* Routes behind @from that take the path: those that serve the request, or with @nearly the
 * others. */
static void near_put(struct api_req *r,
                     struct json *j,
                     const struct route_table *t,
                     struct route_query *q,
                     unsigned from,
                     bool nearly)
{
    const uint16_t method = q->method != 0 ? q->method : 1 /* GET */;
    unsigned n = 0;
    for (unsigned i = from; i < t->n && i < ROUTES_LONG && n < NEAR_SHOWN; i++) {
        const struct reg_route *route = &t->routes[i];
        struct buf because = BUF_INIT;
        near_tell(route, method, q->host, &because);
        const bool is_visible = acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ);
        const bool is_listed = is_visible && (because.len > 0) == nearly &&
                               route_takes_path(route, q->path, &q->steps);
        /* The steps of regular expressions are reserved for the real path. */
        const char *difference =
            is_visible && nearly && because.len == 0 && route->match != ROUTE_REGEX
                ? near_path_difference(route, q)
                : NULL;
        if (is_listed || difference != NULL) {
            buf_add_str(&because, difference != NULL ? difference : "");
            n++;
            if (nearly) {
                json_obj(j);
                route_members_json(j, route);
                json_emit(j, "Because:?}", J(buf_slice(&because)));
            } else {
                route_json(j, route);
            }
        }
        j->b->failed = j->b->failed || !buf_ok(&because);
        buf_fini(&because);
    }
}

void route_put_near(struct api_req *r,
                    struct json *j,
                    const struct route_table *t,
                    struct route_query *q,
                    const struct reg_route *route)
{
    json_emit(j, "Next:[");
    if (route != NULL) {
        near_put(r, j, t, q, (unsigned)(route - t->routes) + 1, false);
    }
    json_emit(j, "],Nearly:[");
    if (route == NULL && t != NULL) {
        near_put(r, j, t, q, 0, true);
    }
    json_arr_end(j);
}
