/* APISIX: the objects of its Admin API, as apisix.json and apisix.yaml have them.
 *
 * Its router tries whole paths first, then the longest prefix, and only then priorities.
 * route_front.h therefore chooses a prefix for each route, and the rest of the path becomes a
 * condition in `vars`. This works with all of its routers, unless a route has hosts.
 *
 * APISIX ignores a route that it cannot load, and a broader route then gets its requests. A guard
 * route therefore follows each route with a filter and, in a file, each route with user settings.
 */
#include "api/gateways/formats/common.h"
#include "api/gateways/formats/reserved_headers.h"
#include "api/gateways/formats/route_front.h"
#include "api/gateways/formats/yaml.h"
#include "api/gateways/route_priority.h"
#include "base/net/ip.h"

enum { ID_MAX = 64, SERVICE_NAME_MAX = 256, LABELS_MAX = 16, LABEL_VALUE_MAX = 64 };

/* Earlier versions ignore a setting. The number is 1000 * MAJOR + MINOR. */
enum { VERSION_SESSION_SCOPES = 3018, VERSION_TLS_VERIFY = 3019 };

/* ---- matching ---- */

/* The ID of a guard route ends in two dots, which no other ID does. */
static struct buf *apisix_route_id(const struct gateway_plan *plan, unsigned i, bool is_guard)
{
    enum { KEPT_PREFIX = 40 };
    struct buf *id = format_route_id(plan, i);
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
static void apisix_put_prefix(const struct gateway_plan *plan,
                              struct json *j,
                              const struct reg_route *route,
                              size_t prefix_len)
{
    const bool has_parameters = route->match == ROUTE_TEMPLATE &&
                                prefix_len == route_front_own(route) &&
                                route->path.p[prefix_len] == '{';
    if (has_parameters) {
        struct buf *uri = format_scratch(plan);
        for (size_t i = 0; i < route->path.len; i++) {
            const char c = route->path.p[i];
            buf_add(uri, c == '{' ? ":" : &c, c == '}' ? 0 : 1);
        }
        json_emit(j, "uris:[?", J(uri));
    }
    struct buf *prefix = format_scratch(plan);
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
static void apisix_put_conditions(const struct gateway_plan *plan,
                                  struct json *j,
                                  unsigned i,
                                  bool checks_path)
{
    const struct reg_route *route = plan->routes[i].route;
    json_emit(j, "vars:[");
    if (plan->routes[i]
            .needs_encoded_slash) { /* APISIX replaces request_uri with the decoded path */
        json_emit(j, "['real_request_uri','~~',?]", J(FORMAT_ENCODED_SLASH_REGEX));
    }
    if (checks_path) {
        route_regex(format_scratch(plan), route, NULL);
        json_emit(j, "['uri','~~',?]", J(plan->scratch));
    }
    if (reg_list_count(route->hosts) > 0) {
        struct buf *regex = format_scratch(plan);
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
static void apisix_open_route(const struct gateway_plan *plan,
                              struct json *j,
                              unsigned i,
                              size_t prefix_len,
                              bool is_guard)
{
    const struct reg_route *route = plan->routes[i].route;
    const bool has_hosts = reg_list_count(route->hosts) > 0;
    bool checks_path = false;
    json_emit(j, "{id:?", J(apisix_route_id(plan, i, is_guard)));
    if (prefix_len == ROUTE_FRONT_WHOLE) {
        json_emit(j, "uri:?", J(route->path));
    } else {
        apisix_put_prefix(plan, j, route, prefix_len);
        checks_path = route->match != ROUTE_PREFIX || prefix_len != route->path.len;
    }
    if (checks_path || has_hosts || plan->routes[i].needs_encoded_slash) {
        apisix_put_conditions(plan, j, i, checks_path);
    }
    if (route->methods != 0) {
        json_emit(j, "methods:?", J_METHODS(route->methods));
    }
    if (has_hosts) {
        apisix_put_hosts(j, route->hosts);
    }
    /* APISIX stores numbers with 14 digits, so the origin is subtracted. */
    const int64_t order = plan->options.has_admin_layout
                              ? plan->routes[i].priority - ROUTE_PRIORITY_ORIGIN
                              : (int64_t)(plan->n_routes - i);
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

static void apisix_put_regex_uri(const struct gateway_plan *plan,
                                 struct json *j,
                                 const struct reg_route *route)
{
    route_regex(format_scratch(plan), route, "");
    json_emit(j, "{regex_uri:[?", J(plan->scratch));
    json_emit(j, "?]}", J(format_replacement(plan, route, "$1")));
}

bool apisix_checks_scopes(const struct reg_route *route, struct slice auth_by)
{
    (void)route;
    return slice_is(auth_by, "forward-auth") || slice_is(auth_by, "openid-connect");
}

/* Returns true if the plugin of ?auth_by= gets the scopes of a route. */
static bool apisix_applies_scopes(const struct gateway_plan *plan, unsigned i)
{
    return reserved_headers_has_scopes(plan, i) &&
           apisix_checks_scopes(plan->routes[i].route, plan->options.auth_by);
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
static void apisix_put_forward_auth(const struct gateway_plan *plan,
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
    json_emit(j, "?:?}", J(FORMAT_SCOPES_HEADER), J(reserved_headers_scopes(plan, route)));
}

static bool apisix_is_scope_setting(struct slice name)
{
    return slice_is(name, "required_scopes") || slice_is(name, "bearer_only");
}

/* Sessions need VERSION_SESSION_SCOPES, so a configuration of openid-connect must request them. */
static bool apisix_allows_sessions(const struct rj_value *config)
{
    struct rj_value value;
    return rj_member(config->raw, "bearer_only", &value) && slice_is(value.raw, "false");
}

/* Writes the members of @config, a configuration of openid-connect, with additional required
 * scopes. */
static void apisix_put_openid_connect(struct json *j,
                                      const struct reg_route *route,
                                      const struct rj_value *config)
{
    struct rj_value required;
    struct rj_value item;
    struct slice text;
    route_settings_put(j, config, apisix_is_scope_setting);
    json_emit(j, "bearer_only:?,required_scopes:[", J_BOOL(!apisix_allows_sessions(config)));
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
static void apisix_put_plugin(const struct gateway_plan *plan,
                              struct json *j,
                              unsigned i,
                              struct slice name,
                              const struct rj_value *config)
{
    if (!slice_eq(name, plan->options.auth_by) || !apisix_applies_scopes(plan, i)) {
        json_emit(j, "?:?", J(name), J_RAW(config->raw));
        return;
    }
    json_emit(j, "?:{", J(name));
    if (slice_is(name, "forward-auth")) {
        apisix_put_forward_auth(plan, j, plan->routes[i].route, config);
    } else {
        apisix_put_openid_connect(j, plan->routes[i].route, config);
    }
    json_obj_end(j);
}

/* The plugins of a pinned route override the policy's, and those override generated ones. */
static void apisix_put_plugins(const struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    const struct rj_value policy = format_policy_plugins(plan, i);
    const struct rj_value pinned = format_pinned_plugins(route, "apisix", RJ_OBJECT);
    struct rj_value config;
    struct slice name;
    if (route_moves(route) && !apisix_has_plugin(&pinned, SLICE_LIT("proxy-rewrite"))) {
        json_key(j, "proxy-rewrite");
        format_put_plugin_config(plan, j, i, "proxy-rewrite", apisix_put_regex_uri);
    }
    if (format_authenticates(plan, i) && !apisix_has_plugin(&pinned, plan->options.auth_by) &&
        !apisix_has_plugin(&policy, plan->options.auth_by)) {
        apisix_put_plugin(plan, j, i, plan->options.auth_by,
                          &(struct rj_value){RJ_OBJECT, SLICE_LIT("{}")});
    }
    for (struct rj_iter it = rj_iter(&policy); rj_next(&it, &name, &config);) {
        const bool is_merged = route_moves(route) && slice_is(name, "proxy-rewrite");
        if (!is_merged && !apisix_has_plugin(&pinned, name)) {
            apisix_put_plugin(plan, j, i, name, &config);
        }
    }
    for (struct rj_iter it = rj_iter(&pinned); rj_next(&it, &name, &config);) {
        apisix_put_plugin(plan, j, i, name, &config);
    }
}

/* Returns the first version that applies the scopes and the verification of a route, or 0. */
static unsigned apisix_needed_version(const struct gateway_plan *plan, unsigned i)
{
    const struct rj_value policy = format_policy_plugins(plan, i);
    const struct rj_value pinned =
        format_pinned_plugins(plan->routes[i].route, "apisix", RJ_OBJECT);
    struct rj_value config;
    if (format_verifies(plan->routes[i].upstream) && !format_denies(plan, i)) {
        return VERSION_TLS_VERIFY;
    }
    const bool has_sessions = apisix_applies_scopes(plan, i) &&
                              slice_is(plan->options.auth_by, "openid-connect") &&
                              (rj_member(pinned.raw, "openid-connect", &config) ||
                               rj_member(policy.raw, "openid-connect", &config)) &&
                              apisix_allows_sessions(&config);
    return has_sessions ? VERSION_SESSION_SCOPES : 0;
}

static bool apisix_has_filter(const struct gateway_plan *plan, unsigned i)
{
    return format_protects(plan, i) || format_verifies(plan->routes[i].upstream);
}

/* APISIX ignores a setting that its version lacks, and 3.14 also an unknown or disabled plugin. The
 * filter then leaves the requests to the guard route. render_options_parse() allows no quotes or
 * backslashes in ?auth_by=. */
static void apisix_put_filter(const struct gateway_plan *plan, struct json *j, unsigned i)
{
    const unsigned version = apisix_needed_version(plan, i);
    const struct slice plugin =
        format_denies(plan, i) ? SLICE_LIT("fault-injection") : plan->options.auth_by;
    struct buf *b = format_scratch(plan);
    buf_add_str(b, "function() ");
    if (version != 0) {
        buf_printf(b,
                   "local a, b = require('apisix.core.version').VERSION:match('(%%d+)%%.(%%d+)') "
                   "if a * 1000 + b < %u then return false end ",
                   version);
    }
    if (apisix_applies_scopes(plan, i)) {
        buf_printf(b,
                   "local p = require('apisix.plugin').get('%.*s') "
                   "return p ~= nil and p.schema.properties.%s ~= nil end",
                   SLICE_ARGS(plugin),
                   slice_is(plugin, "forward-auth") ? "extra_headers" : "required_scopes");
    } else if (format_protects(plan, i)) {
        buf_printf(b, "return require('apisix.plugin').get('%.*s') ~= nil end", SLICE_ARGS(plugin));
    } else {
        buf_add_str(b, "return true end");
    }
    json_emit(j, "filter_func:?", J(b));
}

/* ---- upstreams ---- */

/* Returns true if APISIX's Consul client is used for @u. That client skips the service "consul",
 * ignores tags, and uses neither host names nor node addresses. In a file, "${{" in a service name
 * would refer to an environment variable. */
static bool apisix_uses_discovery(const struct gateway_plan *plan, const struct planned_upstream *u)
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
    return is_valid_name && !gateway_plan_lists(plan, u) && (finds_all || !plan->knows_instances);
}

/* APISIX keeps only the last weight of a repeated address. It uses a node with the priority -1 when
 * all others have failed. */
static void apisix_put_nodes(const struct gateway_plan *plan,
                             struct json *j,
                             const struct route_backend *backends,
                             unsigned n,
                             bool are_backups)
{
    const struct route_backend *nodes = format_merge_backends(plan, backends, &n);
    for (unsigned i = 0; i < n; i++) {
        struct slice host = nodes[i].address;
        if (memchr(host.p, ':', host.len) != NULL) { /* version 3.15 requires the brackets */
            buf_printf(format_scratch(plan), "[%.*s]", SLICE_ARGS(host));
            host = buf_slice(plan->scratch);
        }
        json_emit(j, "{host:?,port:?,weight:?", J(host), J(nodes[i].port), J(nodes[i].weight));
        if (are_backups) {
            json_emit(j, "priority:-1");
        }
        json_obj_end(j);
    }
}

static bool apisix_is_merged_setting(struct slice name)
{
    return slice_is(name, "timeout") || slice_is(name, "tls");
}

/* APISIX verifies a certificate against the Host header, which a client must not choose. */
static void apisix_put_tls(struct gateway_plan *plan,
                           struct json *j,
                           const struct planned_upstream *u)
{
    const struct rj_value *policy = &u->settings->upstream;
    struct rj_value tls;
    const bool has_tls = rj_member(policy->raw, "tls", &tls);
    if (!format_verifies(u)) {
        if (has_tls) {
            json_emit(j, "tls:?", J_RAW(tls.raw));
        }
        return;
    }
    json_key(j, "tls");
    route_settings_put_merged(j, SLICE_LIT("{\"verify\":true}"),
                              has_tls && tls.type == RJ_OBJECT ? tls.raw : SLICE_LIT("{}"));
    if (!route_settings_has(policy, "pass_host")) {
        json_emit(j, "pass_host:'rewrite'");
    }
    if (!route_settings_has(policy, "upstream_host")) {
        json_emit(j, "upstream_host:?", J(route_tls_common_name(plan, u)));
    }
}

/* Writes the members of an upstream that are equal for all of its routes. */
static void apisix_put_upstream_members(struct gateway_plan *plan,
                                        struct json *j,
                                        const struct planned_upstream *u)
{
    if (!route_settings_has(&u->settings->upstream, "type")) {
        json_emit(j, "type:'roundrobin'");
    }
    format_report_balancer(plan, u, "type", "roundrobin");
    json_emit(j, "scheme:?", J(route_scheme_names[u->scheme]));
    route_settings_put(j, &u->settings->upstream, apisix_is_merged_setting);
    apisix_put_tls(plan, j, u);
    if (!apisix_uses_discovery(plan, u)) {
        json_emit(j, "nodes:[");
        apisix_put_nodes(plan, j, u->backends, u->n_backends, false);
        if (u->n_backups > 0) {
            apisix_put_nodes(plan, j, u->backends + u->n_backends, u->n_backups, true);
        }
        json_arr_end(j);
        return;
    }
    json_emit(j, "discovery_type:'consul',service_name:?", J(u->service));
    route_zone_report_dns(plan, u);
    format_lossy_if(plan, u->subset.len > 0 || u->selects, LOSSY_SUBSET);
    format_lossy_if(plan, u->port.len > 0, LOSSY_PORT);
    format_lossy_if(plan, !format_has_equal_weights(u), LOSSY_WEIGHT);
}

/* Writes the timeouts of the policy. A route's @timeout_ms, unless 0, replaces all but `connect`.
 */
static void apisix_put_timeout(struct json *j,
                               const struct planned_upstream *u,
                               uint32_t timeout_ms)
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

static struct buf *apisix_upstream_id(const struct gateway_plan *plan,
                                      const struct planned_upstream *u)
{
    struct buf *id = format_upstream_id(plan, u);
    format_shorten(id, ID_MAX);
    return id;
}

static void apisix_put_route_upstream(struct gateway_plan *plan, struct json *j, unsigned i)
{
    struct planned_upstream *u = plan->routes[i].upstream;
    const uint32_t timeout_ms = plan->routes[i].route->timeout_ms;
    if (plan->options.has_admin_layout) {
        json_emit(j, "upstream_id:?", J(apisix_upstream_id(plan, u)));
        if (timeout_ms != 0) {
            apisix_put_timeout(j, u, timeout_ms);
        }
        return;
    }
    if (u->text.len == 0) {
        struct json members = json_to(gateway_plan_buf(plan));
        apisix_put_upstream_members(plan, &members, u);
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
static void apisix_put_labels(struct gateway_plan *plan,
                              struct json *j,
                              const struct reg_route *route)
{
    unsigned n = plan->options.has_admin_layout ? 3 : 1;
    struct rd it = reg_list_iter(route->labels);
    struct slice name;
    struct slice value;
    json_emit(j, "labels:{rollcall_auth:?", J(route_auth_names[route->auth]));
    while (reg_list_next(&it, &name) && reg_list_next(&it, &value)) {
        if (value.len > LABEL_VALUE_MAX || n == LABELS_MAX || slice_is(name, "rollcall_auth")) {
            gateway_plan_report(plan, LOSSY_LABELS);
        } else {
            json_emit(j, "?:?", J(name), J(value));
            n++;
        }
    }
    json_obj_end(j);
}

static void apisix_put_route(struct gateway_plan *plan,
                             struct json *j,
                             unsigned i,
                             size_t prefix_len)
{
    apisix_open_route(plan, j, i, prefix_len, false);
    json_put_optional_bool(j, "enable_websocket", plan->routes[i].allows_websocket);
    apisix_put_labels(plan, j, plan->routes[i].route);
    format_report_auth(plan, i);
    if (apisix_has_filter(plan, i)) {
        apisix_put_filter(plan, j, i);
    }
    json_emit(j, "plugins:{");
    if (format_denies(plan, i)) {
        json_emit(j, "fault-injection:{abort:{http_status:403}}");
    } else {
        apisix_put_plugins(plan, j, i);
    }
    json_obj_end(j);
    apisix_put_route_upstream(plan, j, i);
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
static bool apisix_needs_guard(const struct gateway_plan *plan, unsigned i)
{
    const struct rj_value pinned =
        format_pinned_plugins(plan->routes[i].route, "apisix", RJ_OBJECT);
    const bool has_settings =
        plan->routes[i].settings->from_policy || pinned.raw.len > strlen("{}");
    return apisix_has_filter(plan, i) || (has_settings && !plan->options.has_admin_layout);
}

static void apisix_put_routes(struct gateway_plan *plan, struct json *j, struct buf *yaml)
{
    size_t *prefix_lens = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof *prefix_lens);
    const struct reg_route **routes =
        gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof(void *));
    for (unsigned i = 0; i < plan->n_routes; i++) {
        routes[i] = plan->routes[i].route;
    }
    if (!route_fronts(routes, plan->n_routes, prefix_lens)) {
        j->b->failed = true;
        return;
    }
    for (unsigned i = 0; i < plan->n_routes; i++) {
        apisix_put_route(plan, j, i, prefix_lens[i]);
        apisix_move_to_yaml(j, yaml);
        if (apisix_needs_guard(plan, i)) { /* an upstream without nodes returns 503 */
            apisix_open_route(plan, j, i, prefix_lens[i], true);
            json_emit(j, "upstream:{type:'roundrobin',nodes:[]}}");
            apisix_move_to_yaml(j, yaml);
        }
    }
}

/* With ?layout=admin, each upstream is a separate object, so that a change of its instances
 * changes only that object. */
static void apisix_put_admin_members(struct gateway_plan *plan, struct json *j)
{
    format_put_layout(plan, j);
    /* `routes sync` checks rejected routes for the plugin in auth_by. */
    json_emit(j, "auth_by:?,upstreams:[", J(plan->options.auth_by));
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        json_emit(j, "{id:?", J(apisix_upstream_id(plan, plan->upstreams[i])));
        apisix_put_upstream_members(plan, j, plan->upstreams[i]);
        apisix_put_timeout(j, plan->upstreams[i], 0);
        json_obj_end(j);
    }
    json_arr_end(j);
}

void apisix_render_json(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    if (plan->options.has_admin_layout) {
        apisix_put_admin_members(plan, &j);
    }
    json_emit(&j, "routes:[");
    apisix_put_routes(plan, &j, NULL);
    json_emit(&j, "]}");
}

void apisix_render_yaml(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(gateway_plan_buf(plan));
    buf_add_str(out, plan->n_routes > 0 ? "routes:\n" : "routes: []\n");
    apisix_put_routes(plan, &j, out);
    yaml_replace_surrogates(out);
    buf_add_str(out, "#END\n"); /* APISIX waits for this line before it loads the file */
    out->failed = out->failed || !buf_ok(j.b);
}
