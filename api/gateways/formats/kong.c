/* Kong without a database: kong.yml, which JSON is. All paths are expressions, since Kong looks at
 * these by priority, and at others by length (route_kong.h has the order).
 *
 * One thing that Kong does not take makes it refuse all of it. So what is not known to be good is
 * spelt anew (names of upstreams) or left out (instances at odd addresses). */
#include <stdlib.h>

#include "api/gateways/formats/kong.h"
#include "api/gateways/formats/kong_order.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_doubt.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_zone.h"
#include "api/json/render.h"
#include "base/hash.h"

enum { WEIGHT_MAX = 65535, HOST_MAX = 200, LABEL_MAX = 63, PLUGINS_MAX = 64 };
#define TIMEOUT_MAX 2147483646u

struct kong {
    struct rendering *g;
    struct json j;
    const struct kong_order *order; /* NULL: expressions; with ?layout=admin, of each route */
    const uint8_t *strict;          /* of each route */
};

static void kong_put(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

const char *route_kong_refuses(const struct reg_route *r)
{
    const bool twice = r->match != ROUTE_REGEX && r->path.len > 0 &&
                       memmem(r->path.p, r->path.len, "//", 2) != NULL;
    return twice ? "Kong merges repeated slashes in a request path, so this path can never match"
                 : NULL;
}

/* With router_flavor=traditional expressions are those of PCRE. */
const char *route_kong_fields_refuse(const struct reg_route *r)
{
    const char *why = route_kong_refuses(r);
    return why != NULL ? why : route_doubt_refuses(r);
}

/* ---- plugins ---- */

static void put_plugin(struct json *j, struct slice name)
{
    json_obj(j);
    kong_put(j, "name", name);
}

/* The next plugin of an operator's list that has a name. */
static bool next_plugin(struct rj_iter *it, struct rj_value *plugin, struct slice *name)
{
    struct slice key;
    struct rj_value value;
    while (rj_next(it, &key, plugin)) {
        struct rj_iter members = rj_iter(plugin);
        while (plugin->type == RJ_OBJECT && rj_next(&members, &key, &value)) {
            if (slice_is(key, "name") && value.type == RJ_STRING && value.raw.len > 2) {
                *name = slice_of(value.raw.p + 1, value.raw.len - 2); /* plain: they are ids */
                return true;
            }
        }
    }
    return false;
}

/* Is one called @wanted among the first @n of the list @own? Kong refuses a second one of the same
 * name on a route. */
static bool kong_has_plugin(const struct rj_value *own, struct slice wanted, unsigned n)
{
    struct rj_iter it = rj_iter(own);
    struct rj_value plugin;
    struct slice name;
    while (own->type == RJ_ARRAY && n-- > 0 && next_plugin(&it, &plugin, &name)) {
        if (slice_eq(name, wanted)) {
            return true;
        }
    }
    return false;
}

static void put_own_plugins(struct rendering *g, struct json *j, const struct rj_value *own)
{
    struct rj_iter it = rj_iter(own);
    struct rj_value plugin;
    struct slice name;
    for (unsigned i = 0; own->type == RJ_ARRAY && next_plugin(&it, &plugin, &name); i++) {
        if (i == PLUGINS_MAX) {
            route_lossy(g, "plugins");
            return;
        }
        if (!kong_has_plugin(own, name, i)) {
            json_raw(j, plugin.raw);
        }
    }
}

static void kong_put_denial(struct json *j)
{
    put_plugin(j, SLICE_LIT("request-termination"));
    json_key(j, "config");
    json_obj(j);
    json_put_u64(j, "status_code", 403);
    json_obj_end(j);
    json_obj_end(j);
}

static void kong_put_new_uri(struct rendering *g, struct json *j, const struct reg_route *r)
{
    struct buf *to = g->scratch;
    to->len = 0;
    route_add_target(to, r);
    buf_add_str(to, route_moves_to_one(r) ? "" : "$(uri_captures[1])");
    json_obj(j);
    json_key(j, "replace");
    json_obj(j);
    kong_put(j, "uri", buf_slice(to));
    json_obj_end(j);
    json_obj_end(j);
}

/* Write the plugin request-transformer, with the policy's settings for it, such as headers. */
static void kong_put_rewrite(struct rendering *g, struct json *j, unsigned i)
{
    struct rj_value overrides;
    put_plugin(j, SLICE_LIT("request-transformer"));
    json_key(j, "config");
    if (rj_member(g->settings[i]->plugins.raw, "request-transformer", &overrides)) {
        struct json generated = json_to(api_buf(g->r));
        kong_put_new_uri(g, &generated, g->routes[i]);
        route_settings_put_merged(j, buf_slice(generated.b), overrides.raw);
    } else {
        kong_put_new_uri(g, j, g->routes[i]);
    }
    json_obj_end(j);
}

/* Write the policy's plugins for the route @i, except those in the pinned route's list @own.
 * Returns true if the policy has the authentication plugin. */
static bool kong_put_policy_plugins(struct rendering *g,
                                    struct json *j,
                                    unsigned i,
                                    const struct rj_value *own)
{
    const struct rj_value *policy = &g->settings[i]->plugins;
    struct rj_value config;
    struct slice name;
    bool has_auth = false;
    if (policy->type != RJ_OBJECT) {
        return false;
    }
    for (struct rj_iter it = rj_iter(policy); rj_next(&it, &name, &config);) {
        const bool merged = route_moves(g->routes[i]) && slice_is(name, "request-transformer");
        has_auth = has_auth || slice_eq(name, g->auth);
        if (!merged && !kong_has_plugin(own, name, PLUGINS_MAX)) {
            put_plugin(j, name);
            json_key(j, "config");
            json_raw(j, config.raw);
            json_obj_end(j);
        }
    }
    return has_auth;
}

/* The plugins of a pinned route take precedence over the policy's, and those over generated ones.
 */
static void kong_put_plugins(struct rendering *g, struct json *j, unsigned i)
{
    const struct reg_route *r = g->routes[i];
    struct rj_value own = {.type = RJ_NULL};
    (void)route_plugins(r, "kong", &own); /* else there are none */
    if (route_moves(r) && !kong_has_plugin(&own, SLICE_LIT("request-transformer"), PLUGINS_MAX)) {
        kong_put_rewrite(g, j, i);
    }
    const bool has_auth = kong_put_policy_plugins(g, j, i, &own);
    if (r->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0) {
        if (!has_auth && !kong_has_plugin(&own, g->auth, PLUGINS_MAX)) {
            put_plugin(j, g->auth);
            json_obj_end(j);
        }
    } else if (r->auth != ROUTE_AUTH_NONE) {
        route_lossy(g, "auth");
    }
    put_own_plugins(g, j, &own);
}

/* ---- routes ---- */

/* Write the tags by which `routes sync` orders its writes and applies -share. */
static void kong_put_tags(struct rendering *g, struct json *j, unsigned i)
{
    struct buf *b = g->scratch;
    b->len = 0;
    buf_add_str(b, "rollcall_service:");
    route_service_name(g->r, b, g->to[i]->service);
    json_arr_member(j, "tags");
    json_cstr(j, kong_route_is_protected(g, i) ? "rollcall_auth:required" : "rollcall_auth:none");
    json_str(j, buf_slice(b));
    json_arr_end(j);
}

/* Write the route @i in the way @ways[@copy]. @ways is NULL for an expression. */
static void kong_put_route(struct kong *k, unsigned i, const struct kong_way *ways, unsigned copy)
{
    const struct kong_way *way = ways != NULL ? &ways[copy] : NULL;
    struct rendering *g = k->g;
    struct json *j = &k->j;
    const struct reg_route *r = g->routes[i];
    struct buf *b = g->scratch;
    b->len = 0;
    json_obj(j);
    route_id(b, g, i);
    if (way != NULL && g->priorities != NULL) {
        kong_add_name_suffix(b, g, &k->order[i], i, &ways[0], way);
    } else if (copy > 0) {
        buf_printf(b, "..%u", copy); /* no other one has two dots */
    }
    kong_put(j, "name", buf_slice(b));
    if (way == NULL) {
        kong_put_expression(g, j, i, k->strict[i]);
    } else {
        kong_put_fields(g, j, r, k->strict[i], way, k->order->priorities[i]);
    }
    json_put_bool(j, "strip_path", false);
    json_put_bool(j, "preserve_host", true);
    if (g->priorities != NULL) {
        kong_put_tags(g, j, i);
    }
    json_key(j, "plugins");
    json_arr(j);
    if (g->denied[i]) {
        route_lossy(g, "auth");
        kong_put_denial(j);
    } else {
        kong_put_plugins(g, j, i);
    }
    json_arr_end(j);
    json_obj_end(j);
}

static void kong_put_ways(struct kong *k, unsigned i)
{
    struct kong_way ways[KONG_WAYS_MAX];
    if (k->order == NULL) {
        kong_put_route(k, i, NULL, 0);
        return;
    }
    const unsigned n = kong_ways(k->g, &k->order[k->g->priorities != NULL ? i : 0], i, ways);
    if (n == 0) {
        route_lossy(k->g, "hosts");
    }
    for (unsigned copy = 0; copy < n; copy++) {
        kong_put_route(k, i, ways, copy);
    }
}

/* ---- services and upstreams ---- */

static bool kong_is_label(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        const char c = slice_lower(s.p[i]);
        if (!((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_')) {
            return false;
        }
    }
    return s.len <= LABEL_MAX && (s.len == 0 || s.p[s.len - 1] != '-');
}

/* Does DNS find its instances? Else they are listed. */
static bool kong_is_discovered(const struct rendering *g, const struct route_upstream *u)
{
    return !g->instances && !(u->zoned && g->listed) && !u->falls_back &&
           kong_is_label(u->service) && kong_is_label(u->subset) && kong_is_label(u->port);
}

/* The name of an upstream of Kong, which must be a host name and no address. */
static void kong_add_upstream_name(struct buf *b, const struct route_upstream *u)
{
    const size_t start = b->len;
    route_upstream_id(b, u);
    const struct slice name = slice_from(buf_slice(b), start);
    if (name.len > HOST_MAX || !kong_takes_host(name) || route_address_is_ip(name)) {
        const uint64_t hash = hash64(0, name);
        b->len = start;
        buf_printf(b, "upstream-%016llx", (unsigned long long)hash);
    }
}

static void kong_put_host(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    struct buf *b = g->scratch;
    b->len = 0;
    if (kong_is_discovered(g, u)) {
        if (u->subset.len > 0) {
            route_name(b, u->subset);
            buf_add_char(b, '.');
        }
        route_name(b, u->service);
        route_domain(b, u);
        route_zone_report_dns(g, u);
        if (u->settings->upstream.type == RJ_OBJECT) {
            route_lossy(g, "upstream");
        }
        for (unsigned i = 1; i < u->n_backends; i++) {
            if (u->backends[i].weight != u->backends[0].weight) {
                route_lossy(g, "weight");
            }
        }
    } else {
        kong_add_upstream_name(b, u);
    }
    kong_put(j, "host", buf_slice(b));
}

static bool is_route_timeout(struct slice name)
{
    return slice_is(name, "read_timeout") || slice_is(name, "write_timeout");
}

/* A service of Kong for the routes to @u that have the timeout @timeout_ms. */
static void kong_put_service(struct kong *k, const struct route_upstream *u, uint32_t timeout_ms)
{
    static const char *const protocols[] = {"http", "https", "grpc"};
    struct rendering *g = k->g;
    struct json *j = &k->j;
    struct buf *b = g->scratch;
    b->len = 0;
    route_upstream_id(b, u);
    if (timeout_ms != 0) {
        buf_printf(b, "..%ums", (unsigned)timeout_ms);
    }
    json_obj(j);
    kong_put(j, "name", buf_slice(b));
    kong_put_host(g, j, u);
    json_put_i64(j, "port", 80);
    json_put_cstr(j, "protocol", protocols[u->scheme]);
    route_settings_put(j, &u->settings->service, timeout_ms != 0 ? is_route_timeout : NULL);
    if (timeout_ms != 0) {
        const uint32_t ms = timeout_ms > TIMEOUT_MAX ? TIMEOUT_MAX : timeout_ms;
        json_put_u64(j, "read_timeout", ms);
        json_put_u64(j, "write_timeout", ms);
    }
    json_key(j, "routes");
    json_arr(j);
    for (unsigned i = u->first; i < g->n; i = g->next[i]) {
        if (g->routes[i]->timeout_ms == timeout_ms) {
            kong_put_ways(k, i);
        }
    }
    json_arr_end(j);
    json_obj_end(j);
    if (u->scheme == ROUTE_HTTPS && !u->verify_none) {
        route_lossy(g, "verify");
    }
}

/* The shortest timeout of its routes that is longer than @than; 0: there is none. */
static uint32_t next_timeout(const struct rendering *g,
                             const struct route_upstream *u,
                             uint32_t than)
{
    uint32_t next = 0;
    for (unsigned i = u->first; i < g->n; i = g->next[i]) {
        const uint32_t t = g->routes[i]->timeout_ms;
        next = t > than && (next == 0 || t < next) ? t : next;
    }
    return next;
}

static bool has_default_timeout(const struct rendering *g, const struct route_upstream *u)
{
    unsigned i = u->first;
    while (i < g->n && g->routes[i]->timeout_ms != 0) {
        i = g->next[i];
    }
    return i < g->n;
}

static void kong_put_services(struct kong *k, const struct route_upstream *u)
{
    if (has_default_timeout(k->g, u)) {
        kong_put_service(k, u, 0);
    }
    for (uint32_t t = 0; (t = next_timeout(k->g, u, t)) != 0;) {
        kong_put_service(k, u, t);
    }
}

static int by_target(const void *a, const void *b)
{
    const struct route_backend *x = *(const struct route_backend *const *)a;
    const struct route_backend *y = *(const struct route_backend *const *)b;
    const int c = slice_cmp(x->address, y->address);
    return c != 0 ? c : (x->port > y->port) - (x->port < y->port);
}

static void kong_put_target(struct rendering *g,
                            struct json *j,
                            const struct route_backend *at,
                            uint64_t weight)
{
    struct buf *b = g->scratch;
    b->len = 0;
    route_address(b, at);
    json_obj(j);
    kong_put(j, "target", buf_slice(b));
    json_put_u64(j, "weight", weight > WEIGHT_MAX ? WEIGHT_MAX : weight);
    json_obj_end(j);
    if (weight > WEIGHT_MAX) {
        route_lossy(g, "weight");
    }
}

/* Instances at the same address are one target, which Kong takes only once. */
static void kong_put_targets(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    const struct route_backend **sorted = api_alloc(g->r, (u->n_backends + 1) * sizeof *sorted);
    unsigned n = 0;
    for (unsigned i = 0; i < u->n_backends; i++) {
        if (kong_takes_host(u->backends[i].address)) {
            sorted[n++] = &u->backends[i];
        } else {
            route_lossy(g, "address");
        }
    }
    qsort(sorted, n, sizeof *sorted, by_target);
    for (unsigned from = 0, to; from < n; from = to) {
        uint64_t weight = 0;
        for (to = from; to < n && by_target(&sorted[from], &sorted[to]) == 0; to++) {
            weight += sorted[to]->weight > 0 ? (uint64_t)sorted[to]->weight : 0;
        }
        kong_put_target(g, j, sorted[from], weight);
    }
}

static void kong_put_upstream(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    struct buf *b = g->scratch;
    b->len = 0;
    json_obj(j);
    kong_add_upstream_name(b, u);
    kong_put(j, "name", buf_slice(b));
    route_settings_put(j, &u->settings->upstream, NULL);
    json_key(j, "targets");
    json_arr(j);
    kong_put_targets(g, j, u);
    json_arr_end(j);
    json_obj_end(j);
}

static void kong_render(struct kong *k)
{
    struct rendering *g = k->g;
    json_obj(&k->j);
    json_put_cstr(&k->j, "_format_version", "3.0");
    if (g->priorities != NULL) {
        route_put_layout(g, &k->j);
    }
    json_key(&k->j, "services");
    json_arr(&k->j);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        kong_put_services(k, &g->upstreams[i]);
    }
    json_arr_end(&k->j);
    json_key(&k->j, "upstreams");
    json_arr(&k->j);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        if (!kong_is_discovered(g, &g->upstreams[i])) {
            kong_put_upstream(g, &k->j, &g->upstreams[i]);
        }
    }
    json_arr_end(&k->j);
    json_obj_end(&k->j);
}

void route_to_kong(struct rendering *g, struct buf *out)
{
    struct kong_order order;
    struct kong k = {.g = g, .j = json_to(out), .order = &order};
    if (g->priorities != NULL) {
        k.order = kong_admin_orders(g);
    } else {
        kong_order_find(g, &order);
    }
    k.strict = kong_strict(g);
    kong_render(&k);
}

void route_to_kong_expressions(struct rendering *g, struct buf *out)
{
    struct kong k = {.g = g, .j = json_to(out), .strict = kong_strict(g)};
    kong_render(&k);
}
