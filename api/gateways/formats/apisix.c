/* APISIX: the objects of its Admin API, as apisix.json or apisix.yaml hold them in standalone mode.
 *
 * Its router takes whole paths first, then the longest front, and only then priorities: so
 * route_front.h says under which front each route stands, and what is left of its path becomes a
 * condition. That works with each of its routers, as far as no route names hosts.
 *
 * It leaves out a route that it cannot take, as when a plugin is not switched on. So behind a
 * protected route comes one like it that leads nowhere, else an open one might take its requests.
 * YAML says the same as JSON (route_yaml.h). */
#include "api/gateways/formats/apisix.h"
#include "api/gateways/formats/yaml.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_front.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_zone.h"
#include "api/json/render.h"

enum { NAME_MAX = 256 }; /* of a service */

static void apisix_put(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

static void apisix_put_regex_uri(struct api_req *r, struct json *j, const struct reg_route *route)
{
    struct buf *from = api_buf(r);
    struct buf *to = api_buf(r);
    route_regex(from, route, "");
    route_add_target(to, route);
    buf_add_str(to, route_moves_to_one(route) ? "" : "$1");
    json_obj(j);
    json_key(j, "regex_uri");
    json_arr(j);
    json_str(j, buf_slice(from));
    json_str(j, buf_slice(to));
    json_arr_end(j);
    json_obj_end(j);
    j->b->failed = j->b->failed || !buf_ok(from) || !buf_ok(to);
}

/* Write the plugin proxy-rewrite, with the policy's settings for it, such as headers. */
static void apisix_put_rewrite(struct rendering *g, struct json *j, unsigned i)
{
    struct rj_value overrides;
    json_key(j, "proxy-rewrite");
    if (!rj_member(g->settings[i]->plugins.raw, "proxy-rewrite", &overrides)) {
        apisix_put_regex_uri(g->r, j, g->routes[i]);
        return;
    }
    struct json generated = json_to(api_buf(g->r));
    apisix_put_regex_uri(g->r, &generated, g->routes[i]);
    route_settings_put_merged(j, buf_slice(generated.b), overrides.raw);
}

/* Is @name among the plugins @own of an operator? */
static bool apisix_has_plugin(const struct rj_value *own, struct slice name)
{
    struct rj_iter it = rj_iter(own);
    struct rj_value config;
    struct slice key;
    while (rj_next(&it, &key, &config)) {
        if (slice_eq(key, name)) {
            return true;
        }
    }
    return false;
}

/* The plugins of a pinned route take precedence over the policy's, and those over generated ones. */
static void apisix_put_plugins(struct rendering *g, struct json *j, unsigned i)
{
    const struct reg_route *route = g->routes[i];
    const struct rj_value *policy = &g->settings[i]->plugins;
    struct rj_value own;
    struct rj_value config;
    struct slice key;
    const bool any = route_plugins(route, "apisix", &own) && own.type == RJ_OBJECT;
    if (route_moves(route) && !(any && apisix_has_plugin(&own, SLICE_LIT("proxy-rewrite")))) {
        apisix_put_rewrite(g, j, i);
    }
    if (route->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0) {
        if (!(any && apisix_has_plugin(&own, g->auth)) &&
            !(policy->type == RJ_OBJECT && apisix_has_plugin(policy, g->auth))) {
            json_key_slice(j, g->auth);
            json_obj(j);
            json_obj_end(j);
        }
    } else if (route->auth != ROUTE_AUTH_NONE) {
        route_lossy(g, "auth");
    }
    if (policy->type == RJ_OBJECT) {
        for (struct rj_iter it = rj_iter(policy); rj_next(&it, &key, &config);) {
            const bool merged = route_moves(route) && slice_is(key, "proxy-rewrite");
            if (!merged && !(any && apisix_has_plugin(&own, key))) {
                json_key_slice(j, key);
                json_raw(j, config.raw);
            }
        }
    }
    if (any) {
        struct rj_iter it = rj_iter(&own);
        while (rj_next(&it, &key, &config)) {
            json_key_slice(j, key);
            json_raw(j, config.raw);
        }
    }
}

static void apisix_put_denial(struct rendering *g, struct json *j)
{
    route_lossy(g, "auth");
    json_key(j, "fault-injection");
    json_obj(j);
    json_key(j, "abort");
    json_obj(j);
    json_put_u64(j, "http_status", 403);
    json_obj_end(j);
    json_obj_end(j);
}

/* Can its client of the registry find the instances? It asks by the name as it stands, but for
 * "consul", takes all instances, and looks up no host names or addresses of nodes. In the file,
 * "${{" in a name would be a variable of its environment. */
static bool apisix_is_discovered(const struct rendering *g, const struct route_upstream *u)
{
    bool named = !slice_is(u->service, "consul") && u->service.len <= NAME_MAX;
    for (size_t i = 0; named && i < u->service.len; i++) {
        const char c = slice_lower(u->service.p[i]);
        named =
            (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_' || c == '.';
    }
    bool all = u->subset.len == 0 && u->port.len == 0 && !u->zoned && !u->falls_back;
    for (unsigned i = 0; all && i < u->n_backends; i++) {
        all = !u->backends[i].at_node && route_address_is_ip(u->backends[i].address);
    }
    return named && !g->instances && (all || !g->listed);
}

static bool is_timeout(struct slice name)
{
    return slice_is(name, "timeout");
}

/* From version 3.15, APISIX rejects an IPv6 address without brackets. */
static void apisix_put_host(struct rendering *g, struct json *j, struct slice address)
{
    if (memchr(address.p, ':', address.len) != NULL) {
        g->scratch->len = 0;
        buf_printf(g->scratch, "[%.*s]", SLICE_ARGS(address));
        address = buf_slice(g->scratch);
    }
    apisix_put(j, "host", address);
}

/* What is the same for all routes to an upstream: the members of the open object. */
static void apisix_put_target(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    static const char *const schemes[] = {"http", "https", "grpc"};
    if (!route_settings_has(&u->settings->upstream, "type")) {
        json_put_cstr(j, "type", "roundrobin");
    }
    json_put_cstr(j, "scheme", schemes[u->scheme]);
    route_settings_put(j, &u->settings->upstream, is_timeout);
    if (u->scheme == ROUTE_HTTPS && !u->verify_none) {
        route_lossy(g, "verify");
    }
    if (apisix_is_discovered(g, u)) {
        json_put_cstr(j, "discovery_type", "consul");
        apisix_put(j, "service_name", u->service);
        route_zone_report_dns(g, u);
        if (u->subset.len > 0) {
            route_lossy(g, "subset");
        }
        if (u->port.len > 0) {
            route_lossy(g, "port");
        }
        for (unsigned k = 1; k < u->n_backends; k++) {
            if (u->backends[k].weight != u->backends[0].weight) {
                route_lossy(g, "weight");
            }
        }
        return;
    }
    json_key(j, "nodes");
    json_arr(j);
    for (unsigned k = 0; k < u->n_backends + u->n_backups; k++) {
        json_obj(j);
        apisix_put_host(g, j, u->backends[k].address);
        json_put_i64(j, "port", u->backends[k].port);
        json_put_i64(j, "weight", u->backends[k].weight);
        if (k >= u->n_backends) {
            json_put_i64(j, "priority", -1); /* used when all nodes of priority 0 have failed */
        }
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* Write the timeouts of the policy. A route's @timeout_ms, unless 0, replaces all but `connect`. */
static void apisix_put_timeout(struct json *j, const struct route_upstream *u, uint32_t timeout_ms)
{
    struct rj_value policy;
    struct rj_value connect;
    const bool has_policy = rj_member(u->settings->upstream.raw, "timeout", &policy);
    if (timeout_ms == 0) {
        if (has_policy) {
            json_key(j, "timeout");
            json_raw(j, policy.raw);
        }
        return;
    }
    const uint64_t seconds = ((uint64_t)timeout_ms + 999) / 1000;
    const bool has_connect = has_policy && rj_member(policy.raw, "connect", &connect);
    json_obj_member(j, "timeout");
    json_key(j, "connect");
    json_raw(j, has_connect ? connect.raw : SLICE_LIT("6"));
    json_put_u64(j, "send", seconds);
    json_put_u64(j, "read", seconds);
    json_obj_end(j);
}

static void apisix_put_upstream_id(struct rendering *g,
                                   struct json *j,
                                   const char *key,
                                   const struct route_upstream *u)
{
    g->scratch->len = 0;
    route_upstream_id(g->scratch, u);
    route_shorten(g->scratch, 0, 64);
    json_put_str(j, key, buf_slice(g->scratch));
}

static void apisix_put_upstream(struct rendering *g, struct json *j, unsigned i)
{
    struct route_upstream *u = g->to[i];
    const struct reg_route *route = g->routes[i];
    if (g->priorities != NULL) {
        apisix_put_upstream_id(g, j, "upstream_id", u);
        if (route->timeout_ms != 0) {
            apisix_put_timeout(j, u, route->timeout_ms);
        }
        return;
    }
    if (u->text.len == 0) {
        struct buf *b = api_buf(g->r);
        struct json once = json_to(b);
        apisix_put_target(g, &once, u);
        u->text = buf_slice(b);
        j->b->failed = j->b->failed || !buf_ok(b);
    }
    json_key(j, "upstream");
    json_obj(j);
    json_raw(j, u->text); /* members instead of one value: the commas are the same */
    apisix_put_timeout(j, u, route->timeout_ms);
    json_obj_end(j);
}

/* It takes 16 labels of 64 bytes; one is ours, and `routes sync` adds two. */
static void apisix_put_labels(struct rendering *g, struct json *j, const struct reg_route *route)
{
    unsigned n = g->priorities != NULL ? 3 : 1;
    struct rd it = reg_list_iter(route->labels);
    struct slice k;
    struct slice v;
    json_key(j, "labels");
    json_obj(j);
    json_put_cstr(j, "rollcall_auth", route_auth_names[route->auth]);
    while (reg_list_next(&it, &k) && reg_list_next(&it, &v)) {
        if (v.len > 64 || n == 16 || slice_is(k, "rollcall_auth")) {
            route_lossy(g, "labels");
            continue;
        }
        json_key_slice(j, k);
        json_str(j, v);
        n++;
    }
    json_obj_end(j);
}

static void apisix_put_route(struct rendering *g, struct json *j, unsigned i, size_t front)
{
    const struct reg_route *route = g->routes[i];
    json_obj(j);
    apisix_put_match(g, j, i, front, false);
    if (route->websocket) {
        json_put_bool(j, "enable_websocket", true);
    }
    apisix_put_labels(g, j, route);
    json_key(j, "plugins");
    json_obj(j);
    if (g->denied[i]) {
        apisix_put_denial(g, j);
    } else {
        apisix_put_plugins(g, j, i);
    }
    json_obj_end(j);
    apisix_put_upstream(g, j, i);
    json_obj_end(j);
}

/* The end of the way for what a protected route should have taken: 503. */
static void apisix_put_end(struct rendering *g, struct json *j, unsigned i, size_t front)
{
    json_obj(j);
    apisix_put_match(g, j, i, front, true);
    json_key(j, "upstream");
    json_obj(j);
    json_put_cstr(j, "type", "roundrobin");
    json_key(j, "nodes");
    json_arr(j);
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

/* Each route, and the end behind a protected one, to @put. */
static void each_route(struct rendering *g,
                       struct buf *out,
                       void (*put_one)(struct buf *out, struct slice json))
{
    size_t *fronts = api_alloc(g->r, (g->n + 1) * sizeof *fronts);
    struct buf *text = api_buf(g->r);
    const bool ok = route_fronts(g->routes, g->n, fronts);
    for (unsigned i = 0; ok && i < g->n; i++) {
        const bool guarded =
            g->denied[i] || (g->routes[i]->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0);
        struct json j = json_to(text);
        text->len = 0;
        apisix_put_route(g, &j, i, fronts[i]);
        put_one(out, buf_slice(text));
        if (guarded) {
            j = json_to(text);
            text->len = 0;
            apisix_put_end(g, &j, i, fronts[i]);
            put_one(out, buf_slice(text));
        }
    }
    out->failed = out->failed || !ok || !buf_ok(text);
}

static void put_json(struct buf *out, struct slice json)
{
    buf_add_str(out, buf_ok(out) && out->p[out->len - 1] == '[' ? "" : ",");
    buf_add_slice(out, json);
}

/* With ?layout=admin, upstreams are objects of their own, so that a change of the instances
 * changes one object. */
static void apisix_put_upstreams(struct rendering *g, struct json *j)
{
    route_put_layout(g, j);
    apisix_put(j, "auth_by", g->auth); /* `routes sync` checks rejected routes for this plugin */
    json_arr_member(j, "upstreams");
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        json_obj(j);
        apisix_put_upstream_id(g, j, "id", &g->upstreams[i]);
        apisix_put_target(g, j, &g->upstreams[i]);
        apisix_put_timeout(j, &g->upstreams[i], 0);
        json_obj_end(j);
    }
    json_arr_end(j);
}

void route_to_apisix(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    if (g->priorities != NULL) {
        apisix_put_upstreams(g, &j);
    }
    json_arr_member(&j, "routes");
    each_route(g, out, put_json);
    buf_add_str(out, "]}");
}

static void put_yaml(struct buf *out, struct slice json)
{
    struct rj_value v;
    buf_add_str(out, "  ");
    if (rj_parse(json, &v)) {
        route_yaml_item(out, &v, 4);
    } else { /* plugins of an operator that nest too deep */
        buf_add_str(out, "- ");
        buf_add_slice(out, json);
    }
    buf_add_char(out, '\n');
}

void route_to_apisix_yaml(struct rendering *g, struct buf *out)
{
    buf_add_str(out, g->n > 0 ? "routes:\n" : "routes: []\n");
    each_route(g, out, put_yaml);
    buf_add_str(out, "#END\n"); /* without it APISIX reads the file again later */
}
