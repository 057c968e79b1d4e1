/* Kong: its declarative configuration, kong.yml, as JSON. All paths are regular expressions,
 * because Kong orders those by priority and plain paths by length (see kong.h).
 *
 * Kong rejects the whole configuration because of one invalid value. An upstream with an invalid
 * name is therefore renamed, and an instance with an invalid address is omitted. */
#include "api/gateways/formats/kong.h"

#include "api/gateways/route_doubt.h"
#include "base/hash.h"
#include "base/net/ip.h"

enum {
    WEIGHT_MAX = 65535,
    UPSTREAM_NAME_MAX = 200,
    LABEL_MAX = 62, /* after an underscore */
    PLUGINS_MAX = 64,
    TIMEOUT_MS_MAX = INT32_MAX - 1,
    CONNECT_TIMEOUT_MS = 2000 /* Kong's default is 60 s */
};

/* Both arrays have an element for each route. */
struct kong_router {
    const struct kong_rank *ranks; /* NULL for the expressions router */
    const uint8_t *excluded;
};

const char *kong_expressions_refuses(const struct reg_route *route)
{
    return route->match != ROUTE_REGEX && format_has_double_slash(route)
               ? "Kong merges repeated slashes in a request path, so this path can never match"
               : NULL;
}

/* The traditional router uses PCRE. */
const char *kong_traditional_refuses(const struct reg_route *route)
{
    const char *reason = kong_expressions_refuses(route);
    return reason != NULL ? reason : route_doubt_refuses(route);
}

/* ---- plugins ---- */

/* Reads the next plugin with a name from the list of a pinned route. */
static bool kong_next_plugin(struct rj_iter *it, struct rj_value *plugin, struct slice *name)
{
    struct slice key;
    struct rj_value value;
    while (rj_next(it, &key, plugin)) {
        struct rj_iter members = rj_iter(plugin);
        while (plugin->type == RJ_OBJECT && rj_next(&members, &key, &value)) {
            if (slice_is(key, "name") && value.type == RJ_STRING && value.raw.len > 2) {
                *name = slice_of(value.raw.p + 1, value.raw.len - 2); /* an ID has no escapes */
                return true;
            }
        }
    }
    return false;
}

/* Returns true if one of the first @n plugins in @pinned is called @wanted. */
static bool kong_has_plugin(const struct rj_value *pinned, struct slice wanted, unsigned n)
{
    struct rj_value plugin;
    struct slice name;
    for (struct rj_iter it = rj_iter(pinned); n-- > 0 && kong_next_plugin(&it, &plugin, &name);) {
        if (slice_eq(name, wanted)) {
            return true;
        }
    }
    return false;
}

static void kong_put_new_uri(const struct gateway_plan *plan,
                             struct json *j,
                             const struct reg_route *route)
{
    json_emit(j, "{replace:{uri:?}}", J(format_replacement(plan, route, "$(uri_captures[1])")));
}

/* Kong requires these to be unique among all plugins, but a route can have copies, and another team
 * or the operator can use the same value. */
static bool kong_is_unique_field(struct slice name)
{
    return slice_is(name, "id") || slice_is(name, "instance_name");
}

/* The plugins of a pinned route override the policy's, and those override generated ones. Kong
 * rejects a route that has a plugin twice. */
static void kong_put_plugins(struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    const struct rj_value policy = format_policy_plugins(plan, i);
    const struct rj_value pinned = format_pinned_plugins(route, "kong", RJ_ARRAY);
    bool needs_auth = format_authenticates(plan, i);
    struct rj_value value;
    struct slice name;
    if (route_moves(route) &&
        !kong_has_plugin(&pinned, SLICE_LIT("request-transformer"), PLUGINS_MAX)) {
        json_emit(j, "{name:'request-transformer',config:");
        format_put_plugin_config(plan, j, i, "request-transformer", kong_put_new_uri);
        json_obj_end(j);
    }
    for (struct rj_iter it = rj_iter(&policy); rj_next(&it, &name, &value);) {
        const bool is_merged = route_moves(route) && slice_is(name, "request-transformer");
        needs_auth = needs_auth && !slice_eq(name, plan->options.auth_by);
        if (!is_merged && !kong_has_plugin(&pinned, name, PLUGINS_MAX)) {
            json_emit(j, "{name:?,config:?}", J(name), J_RAW(value.raw));
        }
    }
    if (needs_auth && !kong_has_plugin(&pinned, plan->options.auth_by, PLUGINS_MAX)) {
        json_emit(j, "{name:?}", J(plan->options.auth_by));
    }
    struct rj_iter it = rj_iter(&pinned);
    for (unsigned n = 0; n <= PLUGINS_MAX && kong_next_plugin(&it, &value, &name); n++) {
        if (n == PLUGINS_MAX) {
            gateway_plan_report(plan, LOSSY_PLUGINS);
        } else if (!kong_has_plugin(&pinned, name, n)) {
            json_obj(j);
            route_settings_put(j, &value, kong_is_unique_field);
            json_obj_end(j);
        }
    }
}

/* ---- routes ---- */

/* Writes the members that follow the matching rules, and closes the route. */
static void kong_close_route(struct gateway_plan *plan, struct json *j, unsigned i)
{
    /* The default of `protocols` depends on Kong's version. These two also match gRPC requests. */
    json_emit(j, "protocols:['http','https'],strip_path:false");
    /* Kong verifies a certificate against the Host header, which a client must not choose. */
    json_emit(j, "preserve_host:?", J_BOOL(!format_verifies(plan->routes[i].upstream)));
    if (plan->options
            .has_admin_layout) { /* `routes sync` orders its writes and applies -share by tags */
        struct buf *tag = format_scratch(plan);
        buf_add_str(tag, "rollcall_service:");
        route_service_name(tag, plan->routes[i].upstream->service);
        json_emit(j, "tags:[?,?]",
                  J(format_protects(plan, i) ? "rollcall_auth:required" : "rollcall_auth:none"),
                  J(tag));
    }
    format_report_auth(plan, i);
    json_emit(j, "plugins:[");
    if (format_denies(plan, i)) {
        json_emit(j, "{name:'request-termination',config:{status_code:403}}");
    } else {
        kong_put_plugins(plan, j, i);
    }
    json_emit(j, "]}");
}

static void kong_put_expression_route(struct gateway_plan *plan,
                                      struct json *j,
                                      const struct kong_router *router,
                                      unsigned i)
{
    json_emit(j, "{name:?", J(format_route_id(plan, i)));
    json_emit(j, "expression:?,priority:?",
              J(kong_expression(plan, plan->routes[i].route, router->excluded[i])),
              J(plan->options.has_admin_layout ? plan->routes[i].priority
                                               : (int64_t)(plan->n_routes - i)));
    kong_close_route(plan, j, i);
}

static void kong_put_traditional_route(struct gateway_plan *plan,
                                       struct json *j,
                                       const struct kong_router *router,
                                       unsigned i)
{
    struct kong_variant variants[KONG_VARIANTS_MAX];
    const unsigned n = kong_variants(plan, &router->ranks[i], i, variants);
    format_lossy_if(plan, n == 0, LOSSY_HOSTS);
    for (unsigned k = 0; k < n; k++) {
        struct buf *name = format_route_id(plan, i);
        if (plan->options.has_admin_layout) {
            kong_add_variant_suffix(name, plan, &router->ranks[i], i, variants, k);
        } else if (k > 0) {
            buf_printf(name, "..%u", k); /* no other name has this suffix */
        }
        json_emit(j, "{name:?", J(name));
        json_emit(j, "paths:[?]", J(kong_path(plan, plan->routes[i].route, router->excluded[i])));
        if (variants[k].methods != 0) {
            json_emit(j, "methods:?", J_METHODS(variants[k].methods));
        }
        if (reg_list_count(variants[k].hosts) > 0) {
            json_emit(j, "hosts:?", J_STRINGS(variants[k].hosts));
        }
        json_emit(j, "regex_priority:?", J(router->ranks[i].priority));
        kong_close_route(plan, j, i);
    }
}

/* ---- services ---- */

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

/* Returns true if Kong finds the instances of @u through DNS. Otherwise they are listed. */
static bool kong_uses_dns(const struct gateway_plan *plan, const struct planned_upstream *u)
{
    const bool needs_upstream = u->zoned || u->selects || format_verifies(u);
    return !gateway_plan_lists(plan, u) && !(needs_upstream && plan->knows_instances) &&
           !u->falls_back && kong_is_label(u->service) && kong_is_label(u->subset) &&
           kong_is_label(u->port) &&
           !slice_ieq(u->subset, SLICE_LIT("tcp")); /* "_tcp" selects all instances */
}

/* The name of an upstream must be a host name, and not an IP address. */
static struct buf *kong_upstream_name(const struct gateway_plan *plan,
                                      const struct planned_upstream *u)
{
    const struct slice id = buf_slice(format_upstream_id(plan, u));
    if (id.len > UPSTREAM_NAME_MAX || !kong_accepts_host(id) || ip_version(id) != 0) {
        const uint64_t hash = hash64(0, id);
        buf_printf(format_scratch(plan), "upstream-%016llx", (unsigned long long)hash);
    }
    return plan->scratch;
}

/* Without the label "service", the name has only SRV records. After a failed SRV lookup, Kong would
 * otherwise keep using the A record, with port 80. */
static struct buf *kong_dns_name(struct gateway_plan *plan, const struct planned_upstream *u)
{
    struct buf *b = format_scratch(plan);
    format_add_srv_labels(b, u);
    format_add_qualifiers(b, u);
    route_zone_report_dns(plan, u);
    format_lossy_if(plan, u->selects, LOSSY_SUBSET);
    format_lossy_if(plan, format_verifies(u), LOSSY_TLS_NAME);
    format_lossy_if(plan, u->settings->upstream.type == RJ_OBJECT, LOSSY_UPSTREAM);
    format_lossy_if(plan, !format_has_equal_weights(u), LOSSY_WEIGHT);
    format_report_dns_limit(plan, u);
    return b;
}

static bool kong_is_route_timeout(struct slice name)
{
    return slice_is(name, "read_timeout") || slice_is(name, "write_timeout");
}

/* Kong sets timeouts in a service, so the routes to @u with @timeout_ms form one service. */
static void kong_put_service(struct gateway_plan *plan,
                             struct json *j,
                             const struct kong_router *router,
                             const struct planned_upstream *u,
                             uint32_t timeout_ms)
{
    struct buf *name = format_upstream_id(plan, u);
    if (timeout_ms != 0) {
        buf_printf(name, "..%ums", timeout_ms);
    }
    json_emit(j, "{name:?", J(name));
    json_emit(j, "host:?,port:80,protocol:?",
              J(kong_uses_dns(plan, u) ? kong_dns_name(plan, u) : kong_upstream_name(plan, u)),
              J(route_scheme_names[u->scheme]));
    route_settings_put(j, &u->settings->service, timeout_ms != 0 ? kong_is_route_timeout : NULL);
    if (!route_settings_has(&u->settings->service, "connect_timeout")) {
        json_emit(j, "connect_timeout:?", J(CONNECT_TIMEOUT_MS));
    }
    if (u->scheme == ROUTE_HTTPS && !route_settings_has(&u->settings->service, "tls_verify")) {
        json_emit(j, "tls_verify:?", J_BOOL(!u->verify_none));
    }
    if (timeout_ms != 0) {
        const uint32_t limited = timeout_ms > TIMEOUT_MS_MAX ? TIMEOUT_MS_MAX : timeout_ms;
        json_emit(j, "read_timeout:?,write_timeout:?", J(limited), J(limited));
    }
    json_emit(j, "routes:[");
    for (unsigned i = u->first; i < plan->n_routes; i = plan->routes[i].next) {
        if (plan->routes[i].route->timeout_ms != timeout_ms) {
            continue;
        }
        if (router->ranks != NULL) {
            kong_put_traditional_route(plan, j, router, i);
        } else {
            kong_put_expression_route(plan, j, router, i);
        }
    }
    json_emit(j, "]}");
}

/* Returns the shortest timeout of the routes to @u that is above @previous, or -1. */
static int64_t kong_next_timeout(const struct gateway_plan *plan,
                                 const struct planned_upstream *u,
                                 int64_t previous)
{
    int64_t next = -1;
    for (unsigned i = u->first; i < plan->n_routes; i = plan->routes[i].next) {
        const int64_t timeout_ms = plan->routes[i].route->timeout_ms;
        next = timeout_ms > previous && (next < 0 || timeout_ms < next) ? timeout_ms : next;
    }
    return next;
}

/* ---- upstreams ---- */

/* Without `host_header`, Kong expects each target's own address in its certificate. */
static void kong_put_tls_name(struct gateway_plan *plan,
                              struct json *j,
                              const struct planned_upstream *u)
{
    const struct slice name = route_tls_common_name(plan, u);
    if (kong_accepts_host(name)) {
        json_emit(j, "host_header:?", J(name));
    } else {
        gateway_plan_report(plan, LOSSY_TLS_NAME);
    }
}

/* Kong accepts a target only once. */
static void kong_put_upstream(struct gateway_plan *plan,
                              struct json *j,
                              const struct planned_upstream *u)
{
    unsigned n = u->n_backends;
    const struct route_backend *targets = format_merge_backends(plan, u->backends, &n);
    json_emit(j, "{name:?", J(kong_upstream_name(plan, u)));
    route_settings_put(j, &u->settings->upstream, NULL);
    if (format_verifies(u) && !route_settings_has(&u->settings->upstream, "host_header")) {
        kong_put_tls_name(plan, j, u);
    }
    format_report_balancer(plan, u, "algorithm", "round-robin");
    format_report_host_names(plan, u);
    json_emit(j, "targets:[");
    for (unsigned i = 0; i < n; i++) {
        if (!kong_accepts_host(targets[i].address)) {
            gateway_plan_report(plan, LOSSY_ADDRESS);
            continue;
        }
        format_add_address(format_scratch(plan), &targets[i]);
        json_emit(j, "{target:?,weight:?}", J(plan->scratch),
                  J(MIN(targets[i].weight, (int32_t)WEIGHT_MAX)));
        format_lossy_if(plan, targets[i].weight > WEIGHT_MAX, LOSSY_WEIGHT);
    }
    json_emit(j, "]}");
}

static void kong_render(struct gateway_plan *plan, struct buf *out, const struct kong_rank *ranks)
{
    const struct kong_router router = {ranks, kong_excluded_encodings(plan)};
    struct json j = json_to(out);
    json_emit(&j, "{_format_version:'3.0'");
    if (plan->options.has_admin_layout) {
        format_put_layout(plan, &j);
    }
    json_emit(&j, "services:[");
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        const struct planned_upstream *u = plan->upstreams[i];
        for (int64_t ms = kong_next_timeout(plan, u, -1); ms >= 0;
             ms = kong_next_timeout(plan, u, ms)) {
            kong_put_service(plan, &j, &router, u, (uint32_t)ms);
        }
    }
    json_emit(&j, "],upstreams:[");
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        if (!kong_uses_dns(plan, plan->upstreams[i])) {
            kong_put_upstream(plan, &j, plan->upstreams[i]);
        }
    }
    json_emit(&j, "]}");
}

void kong_render_traditional(struct gateway_plan *plan, struct buf *out)
{
    kong_deny_bypasses(plan);
    kong_render(plan, out, kong_ranks(plan));
}

void kong_render_expressions(struct gateway_plan *plan, struct buf *out)
{
    kong_render(plan, out, NULL);
}
