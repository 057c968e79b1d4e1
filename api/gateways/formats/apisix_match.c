/* The path stands in `uri` or `uris` as far as the router is to look at it, the rest in `vars`. */
#include "api/gateways/formats/apisix.h"

#include "api/gateways/route_front.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_priority.h"

/* The front, "/a/{id}" also as "/a/:id": where the router knows names, plugins can use them. */
static void apisix_put_fronts(struct rendering *g,
                              struct json *j,
                              const struct reg_route *route,
                              size_t front)
{
    struct buf *b = g->scratch;
    const bool names = route->match == ROUTE_TEMPLATE && front == route_front_own(route) &&
                       route->path.p[front] == '{';
    b->len = 0;
    if (names) {
        for (size_t i = 0; i < route->path.len; i++) {
            const char c = route->path.p[i];
            buf_add(b, c == '{' ? ":" : &c, c == '}' ? 0 : 1);
        }
        json_key(j, "uris");
        json_arr(j);
        json_str(j, buf_slice(b));
        b->len = 0;
    } else {
        json_key(j, "uri");
    }
    buf_add(b, route->path.p, front);
    buf_add_char(b, '*');
    json_str(j, buf_slice(b));
    if (names) {
        json_arr_end(j);
    }
}

static void
apisix_put_condition(struct json *j, const char *variable, const char *operator, struct slice value)
{
    json_arr(j);
    json_cstr(j, variable);
    json_cstr(j, operator);
    json_str(j, value);
    json_arr_end(j);
}

/* The header Host, which the service sees, as an expression: a request line with a host in it may
 * say another one, by which the router goes. */
static void apisix_add_hosts(struct buf *b, struct reg_list hosts)
{
    struct rd it = reg_list_iter(hosts);
    struct slice host;
    const char *before = "^(";
    while (reg_list_next(&it, &host)) {
        buf_add_str(b, before);
        buf_add_str(b, host.p[0] == '*' ? ".+" : "");
        for (size_t i = host.p[0] == '*' ? 1 : 0; i < host.len; i++) {
            buf_add_str(b, host.p[i] == '.' ? "\\" : "");
            buf_add_char(b, host.p[i]);
        }
        before = "|";
    }
    buf_add_str(b, ")\\.?(:[0-9]*)?$");
}

static void apisix_put_path(struct rendering *g,
                            struct json *j,
                            const struct reg_route *route,
                            size_t front)
{
    struct buf *b = g->scratch;
    const bool whole = front == ROUTE_FRONT_WHOLE;
    const bool by_path = !whole && !(route->match == ROUTE_PREFIX && front == route->path.len);
    const bool by_host = reg_list_count(route->hosts) > 0;
    if (whole) {
        json_key(j, "uri");
        json_str(j, route->path);
    } else {
        apisix_put_fronts(g, j, route, front);
    }
    if (!by_path && !by_host) {
        return;
    }
    json_key(j, "vars");
    json_arr(j);
    if (by_path) {
        b->len = 0;
        route_regex(b, route, NULL);
        apisix_put_condition(j, "uri", "~~", buf_slice(b));
    }
    if (by_host) {
        b->len = 0;
        apisix_add_hosts(b, route->hosts);
        apisix_put_condition(j, "http_host", "~*", buf_slice(b));
    }
    json_arr_end(j);
}

/* An id has at most 64 bytes; no other one ends in two dots. */
static void apisix_put_id(struct rendering *g, struct json *j, unsigned i, bool is_end)
{
    enum { ID_MAX = 64, READABLE = 40 };
    struct buf *id = g->scratch;
    id->len = 0;
    route_id(id, g, i);
    if (is_end && buf_ok(id)) {
        if (id->len > ID_MAX - 2) { /* what tells it from others is at its end */
            memmove(id->p + READABLE, id->p + READABLE + 2, id->len - READABLE - 2);
            id->len -= 2;
        }
        buf_add_str(id, "..");
    }
    json_key(j, "id");
    json_str(j, buf_slice(id));
}

/* It takes each host once. */
static void apisix_put_hosts(struct json *j, struct reg_list hosts)
{
    struct slice seen[ROUTE_HOSTS_MAX];
    struct rd it = reg_list_iter(hosts);
    struct slice host;
    unsigned n = 0;
    json_arr(j);
    while (n < ROUTE_HOSTS_MAX && reg_list_next(&it, &host)) {
        unsigned i = 0;
        while (i < n && !slice_eq(seen[i], host)) {
            i++;
        }
        if (i == n) {
            seen[n++] = host;
            json_str(j, host);
        }
    }
    json_arr_end(j);
}

/* What requests it takes. */
void apisix_put_match(struct rendering *g, struct json *j, unsigned i, size_t front, bool is_end)
{
    const struct reg_route *route = g->routes[i];
    apisix_put_id(g, j, i, is_end);
    apisix_put_path(g, j, route, front);
    if (route->methods != 0) {
        json_key(j, "methods");
        route_methods_json(j, route->methods);
    }
    if (reg_list_count(route->hosts) > 0) {
        json_key(j, "hosts");
        apisix_put_hosts(j, route->hosts);
    }
    /* APISIX stores numbers with 14 digits, so the origin is subtracted. */
    const int64_t order =
        g->priorities != NULL ? g->priorities[i] - ROUTE_PRIORITY_ORIGIN : (int64_t)(g->n - i);
    json_put_i64(j, "priority", 2 * order + (is_end ? 0 : 1));
}
