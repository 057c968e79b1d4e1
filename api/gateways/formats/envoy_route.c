/* Envoy: a list of routes. */
#include "api/gateways/formats/envoy.h"
#include "api/gateways/formats/route_encoded.h"

/* Envoy rejects all routes if a regular expression has a program size above 100, unless that
 * expression sets its own limit. */
enum { DEFAULT_PROGRAM_SIZE_MAX = 90 };

/* The estimate is never below Envoy's count: 1 for a character, and at most 10 for a class. */
static void envoy_put_regex(struct json *j, const char *key, struct buf *regex)
{
    size_t program_size = regex->len;
    for (size_t i = 0; i < regex->len; i++) {
        program_size += strchr("[.\\", regex->p[i]) != NULL ? 9 : 0;
    }
    json_key(j, key);
    if (program_size > DEFAULT_PROGRAM_SIZE_MAX) {
        json_emit(j, "{regex:?,google_re2:{max_program_size:1000000}}", J(regex));
    } else {
        json_emit(j, "{regex:?}", J(regex));
    }
}

static void envoy_put_match(const struct gateway_plan *plan,
                            struct json *j,
                            const struct reg_route *route,
                            bool checks_hosts)
{
    if (route_encoded_needs_regex(route)) {
        json_emit(j, "match:{");
        route_encoded_regex(format_scratch(plan), route, NULL);
        envoy_put_regex(j, "safe_regex", plan->scratch);
        /* Envoy checks headers first, so the prefix avoids most runs of the expression. */
        json_emit(j, "headers:[{name:':path',string_match:{prefix:?}}",
                  J(route_encoded_front(route)));
    } else {
        json_emit(j, "match:{?:?,headers:[", J(route->match == ROUTE_EXACT ? "path" : "prefix"),
                  J(route->path));
    }
    if (route->methods != 0) {
        format_add_methods(format_scratch(plan), route->methods, "|");
        json_emit(j, "{name:':method',string_match:{");
        if ((route->methods & (route->methods - 1)) == 0) { /* one method */
            json_emit(j, "exact:?", J(plan->scratch));
        } else {
            envoy_put_regex(j, "safe_regex", plan->scratch);
        }
        json_emit(j, "}}");
    }
    if (checks_hosts && reg_list_count(route->hosts) > 0) {
        struct buf *regex = format_scratch(plan);
        buf_add_str(regex, "(?i)(");
        format_add_hosts_regex(regex, route->hosts, "[^:]+", "|");
        buf_add_str(regex, ")(:[0-9]*)?");
        json_emit(j, "{name:':authority',string_match:{");
        envoy_put_regex(j, "safe_regex", regex);
        json_emit(j, "}}");
    }
    json_emit(j, "]}");
}

/* A path that was matched as plain text can also be replaced as plain text. */
static void envoy_put_rewrite(const struct gateway_plan *plan,
                              struct json *j,
                              const struct reg_route *route)
{
    struct buf *b = format_scratch(plan);
    if (!route_encoded_needs_regex(route) && route->strip.len < route->path.len) {
        buf_add_slice(b, route->rewrite);
        buf_add_slice(b, slice_from(route->path, route->strip.len));
        json_emit(j, "prefix_rewrite:?", J(b));
        return;
    }
    json_emit(j, "regex_rewrite:{");
    route_encoded_regex(b, route, "");
    envoy_put_regex(j, "pattern", b);
    json_emit(j, "substitution:?}", J(format_replacement(plan, route, "\\1")));
}

static void envoy_put_action(const struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    /* The default timeout would end any response after 15 seconds. */
    json_emit(j, "route:{cluster:?,timeout:'0s'",
              J(envoy_cluster_name(plan, plan->routes[i].upstream)));
    if (route->timeout_ms != 0) {
        buf_printf(format_scratch(plan), "%u.%03us", route->timeout_ms / 1000,
                   route->timeout_ms % 1000);
        json_emit(j, "idle_timeout:?", J(plan->scratch));
    }
    if (route_moves(route)) {
        envoy_put_rewrite(plan, j, route);
    }
    if (plan->routes[i].allows_websocket) {
        json_emit(j, "upgrade_configs:[{upgrade_type:'websocket'}]");
    }
    json_obj_end(j);
}

/* The filter of ?auth_by= applies to every route that does not disable it. */
static void envoy_disable_auth(const struct gateway_plan *plan, struct json *j)
{
    json_emit(j, "typed_per_filter_config:{?:{@type:?,disabled:true}}", J(plan->options.auth_by),
              J(ENVOY_TYPE("config.route.v3.FilterConfig")));
}

/* A route's own request_headers_to_add would apply only after the authentication. */
static void envoy_put_scopes(const struct gateway_plan *plan,
                             struct json *j,
                             const struct reg_route *route)
{
    json_emit(j,
              "typed_per_filter_config:{?:{@type:?,mutations:{request_mutations:[{append:{"
              "header:{key:?,value:?},append_action:'OVERWRITE_IF_EXISTS_OR_ADD'}}]}}}",
              J(ENVOY_SCOPES_FILTER),
              J(ENVOY_TYPE("extensions.filters.http.header_mutation.v3.HeaderMutationPerRoute")),
              J(FORMAT_SCOPES_HEADER), J(reserved_headers_scopes(plan, route)));
}

void envoy_put_routes(struct gateway_plan *plan,
                      struct json *j,
                      const unsigned *routes,
                      size_t n,
                      bool checks_hosts)
{
    /* The first route rejects dots beside an encoded slash. Envoy does not remove them, and a
     * service could follow them past a protected route. */
    json_emit(j,
              "routes:[{name:'rollcall',match:{safe_regex:{"
              "regex:'(?i).*((/|%2f|%5c)([.]|%2e)([.]|%2e)?(/|%2f|%5c|;|$)|/;.*/).*'}},"
              "direct_response:{status:400}");
    if (plan->options.auth_by.len > 0) {
        envoy_disable_auth(plan, j);
    }
    json_obj_end(j);
    for (size_t k = 0; k < n; k++) {
        const unsigned i = routes[k];
        json_emit(j, "{name:?", J(format_route_id(plan, i)));
        envoy_put_match(plan, j, plan->routes[i].route, checks_hosts);
        if (format_denies(plan, i)) {
            json_emit(j, "direct_response:{status:403}");
        } else {
            envoy_put_action(plan, j, i);
        }
        if (plan->options.auth_by.len > 0 && !format_authenticates(plan, i)) {
            envoy_disable_auth(plan, j);
        } else if (reserved_headers_has_scopes(plan, i)) {
            envoy_put_scopes(plan, j, plan->routes[i].route);
        }
        json_obj_end(j);
        format_lossy_if(
            plan, format_denies(plan, i) || plan->routes[i].route->auth == ROUTE_AUTH_OPTIONAL,
            LOSSY_AUTH);
    }
    if (plan->options.auth_by.len >
        0) { /* otherwise the filter would respond to requests without a route */
        json_emit(j, "{match:{prefix:'/'},direct_response:{status:404}");
        envoy_disable_auth(plan, j);
        json_obj_end(j);
    }
    json_arr_end(j);
}
