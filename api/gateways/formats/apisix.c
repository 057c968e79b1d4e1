/* APISIX: the objects of its Admin API, as apisix.json and apisix.yaml have them.
 *
 * Its router tries whole paths first, then the longest prefix, and only then priorities.
 * route_front.h therefore chooses a prefix for each route, and the rest of the path becomes a
 * condition in `vars`. This works with all of its routers, unless a route has hosts.
 *
 * APISIX ignores a route that it cannot load, and a broader route then gets its requests. A guard
 * route therefore follows each protected route and, in a file, each route with user settings. */
#include "api/gateways/formats/common.h"
#include "api/gateways/formats/reserved_headers.h"
#include "api/gateways/formats/route_front.h"
#include "api/gateways/formats/yaml.h"
#include "api/gateways/route_priority.h"
#include "base/net/ip.h"

enum { ID_MAX = 64, SERVICE_NAME_MAX = 256, LABELS_MAX = 16, LABEL_VALUE_MAX = 64 };

/* ---- matching ---- */

/* The ID of a guard route ends in two dots, which no other ID does. */
static struct buf *apisix_route_id(const struct rendering *ctx, unsigned i, bool is_guard)
{
    enum { KEPT_PREFIX = 40 };
    struct buf *id = format_route_id(ctx, i);
    if (is_guard && buf_ok(id)) {
        if (id->len > ID_MAX - 2) { /* the end of the ID makes it unique */
            memmove(id->p + KEPT_PREFIX, id->p + KEPT_PREFIX + 2, id->len - KEPT_PREFIX - 2);
            id->len -= 2;
        }
        buf_add_str(id, "..");
    }
    return id;
}

/* "/a/{id}" is also written as "/a/:id", so that plugins can use the parameter. */
static void apisix_put_prefix(const struct rendering *ctx,
                              struct json *j,
                              const struct reg_route *route,
                              size_t prefix_len)
{
    const bool has_parameters = route->match == ROUTE_TEMPLATE &&
                                prefix_len == route_front_own(route) &&
                                route->path.p[prefix_len] == '{';
    if (has_parameters) {
        struct buf *uri = format_scratch(ctx);
        for (size_t i = 0; i < route->path.len; i++) {
            const char c = route->path.p[i];
            buf_add(uri, c == '{' ? ":" : &c, c == '}' ? 0 : 1);
        }
        json_emit(j, "uris:[?", J(uri));
    }
    struct buf *prefix = format_scratch(ctx);
    buf_add(prefix, route->path.p, prefix_len);
    buf_add_char(prefix, '*');
    if (has_parameters) {
        json_emit(j, "?]", J(prefix));
    } else {
        json_emit(j, "uri:?", J(prefix));
    }
}

/* The router can use the host of the request line, but the service sees the Host header. The
 * condition on the header makes them agree. */
static void apisix_put_conditions(const struct rendering *ctx,
                                  struct json *j,
                                  unsigned i,
                                  bool checks_path)
{
    const struct reg_route *route = ctx->routes[i];
    json_emit(j, "vars:[");
    if (ctx->needs_encoded_slash[i]) { /* APISIX replaces request_uri with the decoded path */
        json_emit(j, "['real_request_uri','~~',?]", J(FORMAT_ENCODED_SLASH_REGEX));
    }
    if (checks_path) {
        route_regex(format_scratch(ctx), route, NULL);
        json_emit(j, "['uri','~~',?]", J(ctx->scratch));
    }
    if (reg_list_count(route->hosts) > 0) {
        struct buf *regex = format_scratch(ctx);
        buf_add_str(regex, "^(");
        format_add_hosts_regex(regex, route->hosts, ".+", "|");
        buf_add_str(regex, ")\\.?(:[0-9]*)?$");
        json_emit(j, "['http_host','~*',?]", J(regex));
    }
    json_arr_end(j);
}

/* APISIX rejects a host that occurs twice. */
static void apisix_put_hosts(struct json *j, struct reg_list hosts)
{
    struct slice seen[ROUTE_HOSTS_MAX];
    struct rd it = reg_list_iter(hosts);
    unsigned n = 0;
    json_emit(j, "hosts:[");
    while (n < ROUTE_HOSTS_MAX && reg_list_next(&it, &seen[n])) {
        unsigned first = 0;
        while (!slice_eq(seen[first], seen[n])) {
            first++;
        }
        if (first == n) {
            json_str(j, seen[n++]);
        }
    }
    json_arr_end(j);
}

/* Opens a route. A guard route matches the same requests, with the next lower priority. */
static void apisix_open_route(const struct rendering *ctx,
                              struct json *j,
                              unsigned i,
                              size_t prefix_len,
                              bool is_guard)
{
    const struct reg_route *route = ctx->routes[i];
    const bool has_hosts = reg_list_count(route->hosts) > 0;
    bool checks_path = false;
    json_emit(j, "{id:?", J(apisix_route_id(ctx, i, is_guard)));
    if (prefix_len == ROUTE_FRONT_WHOLE) {
        json_emit(j, "uri:?", J(route->path));
    } else {
        apisix_put_prefix(ctx, j, route, prefix_len);
        checks_path = route->match != ROUTE_PREFIX || prefix_len != route->path.len;
    }
    if (checks_path || has_hosts || ctx->needs_encoded_slash[i]) {
        apisix_put_conditions(ctx, j, i, checks_path);
    }
    if (route->methods != 0) {
        json_emit(j, "methods:?", J_METHODS(route->methods));
    }
    if (has_hosts) {
        apisix_put_hosts(j, route->hosts);
    }
    /* APISIX stores numbers with 14 digits, so the origin is subtracted. */
    const int64_t order = ctx->priorities != NULL ? ctx->priorities[i] - ROUTE_PRIORITY_ORIGIN
                                                  : (int64_t)(ctx->n - i);
    json_emit(j, "priority:?", J(2 * order + (is_guard ? 0 : 1)));
}

/* ---- plugins ---- */

static bool apisix_has_plugin(const struct rj_value *plugins, struct slice wanted)
{
    struct rj_value config;
    struct slice name;
    for (struct rj_iter it = rj_iter(plugins); rj_next(&it, &name, &config);) {
        if (slice_eq(name, wanted)) {
            return true;
        }
    }
    return false;
}

static void apisix_put_regex_uri(const struct rendering *ctx,
                                 struct json *j,
                                 const struct reg_route *route)
{
    route_regex(format_scratch(ctx), route, "");
    json_emit(j, "{regex_uri:[?", J(ctx->scratch));
    json_emit(j, "?]}", J(format_replacement(ctx, route, "$1")));
}

bool apisix_checks_scopes(const struct reg_route *route, struct slice auth_by)
{
    (void)route;
    return slice_is(auth_by, "forward-auth") || slice_is(auth_by, "openid-connect");
}

/* Returns true if the plugin of ?auth_by= gets the scopes of a route. */
static bool apisix_applies_scopes(const struct rendering *ctx, unsigned i)
{
    return reserved_headers_has_scopes(ctx, i) && apisix_checks_scopes(ctx->routes[i], ctx->auth);
}

static bool apisix_is_extra_headers(struct slice name)
{
    return slice_is(name, "extra_headers");
}

static bool apisix_is_scopes_header(struct slice name)
{
    return slice_ieq(name, SLICE_LIT(FORMAT_SCOPES_HEADER));
}

/* Writes the members of @config, a configuration of forward-auth, with the scopes header. */
static void apisix_put_forward_auth(const struct rendering *ctx,
                                    struct json *j,
                                    const struct reg_route *route,
                                    const struct rj_value *config)
{
    struct rj_value headers;
    route_settings_put(j, config, apisix_is_extra_headers);
    json_emit(j, "extra_headers:{");
    if (rj_member(config->raw, "extra_headers", &headers)) {
        route_settings_put(j, &headers, apisix_is_scopes_header);
    }
    json_emit(j, "?:?}", J(FORMAT_SCOPES_HEADER), J(reserved_headers_scopes(ctx, route)));
}

static bool apisix_is_scope_setting(struct slice name)
{
    return slice_is(name, "required_scopes") || slice_is(name, "bearer_only");
}

/* Writes the members of @config, a configuration of openid-connect, with additional required
 * scopes. Sessions are disabled, because version 3.14 checks only the scopes of bearer tokens. */
static void apisix_put_openid_connect(struct json *j,
                                      const struct reg_route *route,
                                      const struct rj_value *config)
{
    struct rj_value required;
    struct rj_value item;
    struct slice text;
    route_settings_put(j, config, apisix_is_scope_setting);
    json_emit(j, "bearer_only:true,required_scopes:[");
    if (rj_member(config->raw, "required_scopes", &required) && required.type == RJ_ARRAY) {
        for (struct rj_iter it = rj_iter(&required); rj_next(&it, &text, &item);) {
            json_raw(j, item.raw);
        }
    }
    for (struct rd it = reg_list_iter(route->scopes); reg_list_next(&it, &text);) {
        json_str(j, text);
    }
    json_arr_end(j);
}

/* Writes the plugin @name. Neither the policy nor a pinned route can remove a route's scopes. */
static void apisix_put_plugin(const struct rendering *ctx,
                              struct json *j,
                              unsigned i,
                              struct slice name,
                              const struct rj_value *config)
{
    if (!slice_eq(name, ctx->auth) || !apisix_applies_scopes(ctx, i)) {
        json_emit(j, "?:?", J(name), J_RAW(config->raw));
        return;
    }
    json_emit(j, "?:{", J(name));
    if (slice_is(name, "forward-auth")) {
        apisix_put_forward_auth(ctx, j, ctx->routes[i], config);
    } else {
        apisix_put_openid_connect(j, ctx->routes[i], config);
    }
    json_obj_end(j);
}

/* The plugins of a pinned route override the policy's, and those override generated ones. */
static void apisix_put_plugins(const struct rendering *ctx, struct json *j, unsigned i)
{
    const struct reg_route *route = ctx->routes[i];
    const struct rj_value policy = format_policy_plugins(ctx, i);
    const struct rj_value pinned = format_pinned_plugins(route, "apisix", RJ_OBJECT);
    struct rj_value config;
    struct slice name;
    if (route_moves(route) && !apisix_has_plugin(&pinned, SLICE_LIT("proxy-rewrite"))) {
        json_key(j, "proxy-rewrite");
        format_put_plugin_config(ctx, j, i, "proxy-rewrite", apisix_put_regex_uri);
    }
    if (format_authenticates(ctx, i) && !apisix_has_plugin(&pinned, ctx->auth) &&
        !apisix_has_plugin(&policy, ctx->auth)) {
        apisix_put_plugin(ctx, j, i, ctx->auth, &(struct rj_value){RJ_OBJECT, SLICE_LIT("{}")});
    }
    for (struct rj_iter it = rj_iter(&policy); rj_next(&it, &name, &config);) {
        const bool is_merged = route_moves(route) && slice_is(name, "proxy-rewrite");
        if (!is_merged && !apisix_has_plugin(&pinned, name)) {
            apisix_put_plugin(ctx, j, i, name, &config);
        }
    }
    for (struct rj_iter it = rj_iter(&pinned); rj_next(&it, &name, &config);) {
        apisix_put_plugin(ctx, j, i, name, &config);
    }
}

/* APISIX 3.14 serves a route without its unknown or disabled plugins. The filter then leaves the
 * requests to the guard route. route_render_fault() allows no quotes or backslashes in @plugin. */
static void apisix_require_plugin(const struct rendering *ctx, struct json *j, struct slice plugin)
{
    buf_printf(format_scratch(ctx),
               "function() return require('apisix.plugin').get('%.*s') ~= nil end",
               SLICE_ARGS(plugin));
    json_emit(j, "filter_func:?", J(ctx->scratch));
}

/* An older plugin ignores the setting that has the scopes. The filter then leaves the requests to
 * the guard route. */
static void apisix_require_scopes_setting(const struct rendering *ctx, struct json *j)
{
    buf_printf(format_scratch(ctx),
               "function() local p = require('apisix.plugin').get('%.*s') "
               "return p ~= nil and p.schema.properties.%s ~= nil end",
               SLICE_ARGS(ctx->auth),
               slice_is(ctx->auth, "forward-auth") ? "extra_headers" : "required_scopes");
    json_emit(j, "filter_func:?", J(ctx->scratch));
}

/* ---- upstreams ---- */

/* Returns true if APISIX's Consul client is used for @u. That client skips the service "consul",
 * ignores tags, and uses neither host names nor node addresses. In a file, "${{" in a service name
 * would refer to an environment variable. */
static bool apisix_uses_discovery(const struct rendering *ctx, const struct route_upstream *u)
{
    bool is_valid_name = !slice_is(u->service, "consul") && u->service.len <= SERVICE_NAME_MAX;
    for (size_t i = 0; is_valid_name && i < u->service.len; i++) {
        const char c = slice_lower(u->service.p[i]);
        is_valid_name =
            (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_' || c == '.';
    }
    bool finds_all =
        u->subset.len == 0 && u->port.len == 0 && !u->zoned && !u->falls_back && !u->selects;
    for (unsigned i = 0; finds_all && i < u->n_backends; i++) {
        finds_all = !u->backends[i].at_node && ip_version(u->backends[i].address) != 0;
    }
    return is_valid_name && !route_lists(ctx, u) && (finds_all || !ctx->listed);
}

static void apisix_put_nodes(const struct rendering *ctx,
                             struct json *j,
                             const struct route_upstream *u)
{
    json_emit(j, "nodes:[");
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const struct route_backend *backend = &u->backends[i];
        struct slice host = backend->address;
        if (memchr(host.p, ':', host.len) != NULL) { /* version 3.15 requires the brackets */
            buf_printf(format_scratch(ctx), "[%.*s]", SLICE_ARGS(host));
            host = buf_slice(ctx->scratch);
        }
        json_emit(j, "{host:?,port:?,weight:?", J(host), J(backend->port), J(backend->weight));
        if (i >= u->n_backends) {
            json_emit(j, "priority:-1"); /* used when all nodes of priority 0 have failed */
        }
        json_obj_end(j);
    }
    json_arr_end(j);
}

static bool apisix_is_timeout(struct slice name)
{
    return slice_is(name, "timeout");
}

/* Writes the members of an upstream that are equal for all of its routes. */
static void apisix_put_upstream_members(struct rendering *ctx,
                                        struct json *j,
                                        const struct route_upstream *u)
{
    if (!route_settings_has(&u->settings->upstream, "type")) {
        json_emit(j, "type:'roundrobin'");
    }
    format_report_balancer(ctx, u, "type", "roundrobin");
    json_emit(j, "scheme:?", J(route_scheme_names[u->scheme]));
    route_settings_put(j, &u->settings->upstream, apisix_is_timeout);
    format_lossy_if(ctx, u->scheme == ROUTE_HTTPS && !u->verify_none, "verify");
    if (!apisix_uses_discovery(ctx, u)) {
        apisix_put_nodes(ctx, j, u);
        return;
    }
    json_emit(j, "discovery_type:'consul',service_name:?", J(u->service));
    route_zone_report_dns(ctx, u);
    format_lossy_if(ctx, u->subset.len > 0 || u->selects, "subset");
    format_lossy_if(ctx, u->port.len > 0, "port");
    format_lossy_if(ctx, !format_has_equal_weights(u), "weight");
}

/* Writes the timeouts of the policy. A route's @timeout_ms, unless 0, replaces all but `connect`.
 */
static void apisix_put_timeout(struct json *j, const struct route_upstream *u, uint32_t timeout_ms)
{
    struct rj_value policy;
    struct rj_value connect;
    const bool has_policy = rj_member(u->settings->upstream.raw, "timeout", &policy);
    if (timeout_ms != 0) {
        const uint64_t seconds = ((uint64_t)timeout_ms + 999) / 1000;
        const bool has_connect = has_policy && rj_member(policy.raw, "connect", &connect);
        json_emit(j, "timeout:{connect:?,send:?,read:?}",
                  J_RAW(has_connect ? connect.raw : SLICE_LIT("2")), J(seconds), J(seconds));
    } else if (has_policy) {
        json_emit(j, "timeout:?", J_RAW(policy.raw));
    }
}

static struct buf *apisix_upstream_id(const struct rendering *ctx, const struct route_upstream *u)
{
    struct buf *id = format_upstream_id(ctx, u);
    format_shorten(id, ID_MAX);
    return id;
}

static void apisix_put_route_upstream(struct rendering *ctx, struct json *j, unsigned i)
{
    struct route_upstream *u = ctx->to[i];
    const uint32_t timeout_ms = ctx->routes[i]->timeout_ms;
    if (ctx->priorities != NULL) {
        json_emit(j, "upstream_id:?", J(apisix_upstream_id(ctx, u)));
        if (timeout_ms != 0) {
            apisix_put_timeout(j, u, timeout_ms);
        }
        return;
    }
    if (u->text.len == 0) {
        struct json members = json_to(api_buf(ctx->r));
        apisix_put_upstream_members(ctx, &members, u);
        u->text = buf_slice(members.b);
        j->b->failed = j->b->failed || !buf_ok(members.b);
    }
    json_emit(j, "upstream:{");
    json_raw(j, u->text);
    apisix_put_timeout(j, u, timeout_ms);
    json_obj_end(j);
}

/* ---- routes ---- */

/* One label is rollcall_auth, and `routes sync` adds two more. */
static void apisix_put_labels(struct rendering *ctx, struct json *j, const struct reg_route *route)
{
    unsigned n = ctx->priorities != NULL ? 3 : 1;
    struct rd it = reg_list_iter(route->labels);
    struct slice name;
    struct slice value;
    json_emit(j, "labels:{rollcall_auth:?", J(route_auth_names[route->auth]));
    while (reg_list_next(&it, &name) && reg_list_next(&it, &value)) {
        if (value.len > LABEL_VALUE_MAX || n == LABELS_MAX || slice_is(name, "rollcall_auth")) {
            route_lossy(ctx, "labels");
        } else {
            json_emit(j, "?:?", J(name), J(value));
            n++;
        }
    }
    json_obj_end(j);
}

static void apisix_put_route(struct rendering *ctx, struct json *j, unsigned i, size_t prefix_len)
{
    apisix_open_route(ctx, j, i, prefix_len, false);
    json_put_optional_bool(j, "enable_websocket", ctx->routes[i]->websocket);
    apisix_put_labels(ctx, j, ctx->routes[i]);
    format_report_auth(ctx, i);
    if (apisix_applies_scopes(ctx, i)) {
        apisix_require_scopes_setting(ctx, j);
    } else if (format_protects(ctx, i)) {
        apisix_require_plugin(ctx, j, ctx->denied[i] ? SLICE_LIT("fault-injection") : ctx->auth);
    }
    json_emit(j, "plugins:{");
    if (ctx->denied[i]) {
        json_emit(j, "fault-injection:{abort:{http_status:403}}");
    } else {
        apisix_put_plugins(ctx, j, i);
    }
    json_obj_end(j);
    apisix_put_route_upstream(ctx, j, i);
    json_obj_end(j);
}

/* Moves the route in @j to the list @yaml, unless that is NULL. */
static void apisix_move_to_yaml(struct json *j, struct buf *yaml)
{
    struct rj_value route;
    if (yaml == NULL) {
        return;
    }
    buf_add_str(yaml, "  ");
    if (rj_parse(buf_slice(j->b), &route)) {
        yaml_add_item(yaml, &route, 4);
    } else { /* its plugins are nested too deeply, but JSON is also YAML */
        buf_add_str(yaml, "- ");
        buf_add_slice(yaml, buf_slice(j->b));
    }
    buf_add_char(yaml, '\n');
    j->b->len = 0;
    j->comma = false;
}

/* The Admin API rejects invalid settings, so only a file can contain them. */
static bool apisix_needs_guard(const struct rendering *ctx, unsigned i)
{
    const struct rj_value pinned = format_pinned_plugins(ctx->routes[i], "apisix", RJ_OBJECT);
    const bool has_settings = ctx->settings[i]->from_policy || pinned.raw.len > strlen("{}");
    return format_protects(ctx, i) || (has_settings && ctx->priorities == NULL);
}

static void apisix_put_routes(struct rendering *ctx, struct json *j, struct buf *yaml)
{
    size_t *prefix_lens = api_alloc(ctx->r, (ctx->n + 1) * sizeof *prefix_lens);
    if (!route_fronts(ctx->routes, ctx->n, prefix_lens)) {
        j->b->failed = true;
        return;
    }
    for (unsigned i = 0; i < ctx->n; i++) {
        apisix_put_route(ctx, j, i, prefix_lens[i]);
        apisix_move_to_yaml(j, yaml);
        if (apisix_needs_guard(ctx, i)) { /* an upstream without nodes returns 503 */
            apisix_open_route(ctx, j, i, prefix_lens[i], true);
            json_emit(j, "upstream:{type:'roundrobin',nodes:[]}}");
            apisix_move_to_yaml(j, yaml);
        }
    }
}

/* With ?layout=admin, each upstream is a separate object, so that a change of its instances
 * changes only that object. */
static void apisix_put_admin_members(struct rendering *ctx, struct json *j)
{
    format_put_layout(ctx, j);
    /* `routes sync` checks rejected routes for the plugin in auth_by. */
    json_emit(j, "auth_by:?,upstreams:[", J(ctx->auth));
    for (unsigned i = 0; i < ctx->n_upstreams; i++) {
        json_emit(j, "{id:?", J(apisix_upstream_id(ctx, &ctx->upstreams[i])));
        apisix_put_upstream_members(ctx, j, &ctx->upstreams[i]);
        apisix_put_timeout(j, &ctx->upstreams[i], 0);
        json_obj_end(j);
    }
    json_arr_end(j);
}

void apisix_render_json(struct rendering *ctx, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    if (ctx->priorities != NULL) {
        apisix_put_admin_members(ctx, &j);
    }
    json_emit(&j, "routes:[");
    apisix_put_routes(ctx, &j, NULL);
    json_emit(&j, "]}");
}

void apisix_render_yaml(struct rendering *ctx, struct buf *out)
{
    struct json j = json_to(api_buf(ctx->r));
    buf_add_str(out, ctx->n > 0 ? "routes:\n" : "routes: []\n");
    apisix_put_routes(ctx, &j, out);
    yaml_replace_surrogates(out);
    buf_add_str(out, "#END\n"); /* APISIX waits for this line before it loads the file */
    out->failed = out->failed || !buf_ok(j.b);
}
