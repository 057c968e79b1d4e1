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
        if ((because.len > 0) == nearly && acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ) &&
            route_takes_path(route, q->path, &q->steps)) {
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
