/* The table of formats, and the endpoints that use it. */
#include "api/gateways/formats/formats.h"

#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/gateways/backend_cache.h"
#include "api/gateways/formats/handlers.h"
#include "api/gateways/handlers.h"
#include "api/gateways/route_doubt.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_zone.h"
#include "api/gateways/split_state.h"
#include "base/hash.h"
#include "registry/dns_settings.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_admission.h"

static const struct route_format formats[] = {
    {"apisix-json", apisix_render_json, FORMAT_INLINE | FORMAT_ADMIN_LAYOUT | FORMAT_DECODES_SLASH,
     .refuses = route_doubt_refuses, .checks_scopes = apisix_checks_scopes,
     .policy_section = "APISIX"},
    {"apisix-yaml", apisix_render_yaml, FORMAT_INLINE | FORMAT_DECODES_SLASH,
     .refuses = route_doubt_refuses, .checks_scopes = apisix_checks_scopes,
     .policy_section = "APISIX", .content_type = "application/yaml"},
    {"caddy", caddy_render, FORMAT_INLINE | FORMAT_DECODES_SLASH, .refuses = caddy_refuses,
     .listen = ":8080", .weight_limit = WEIGHTS_REPETITIONS},
    {"envoy", envoy_render, FORMAT_INLINE, .listen = ":10000"},
    {"haproxy", haproxy_render, FORMAT_INLINE | FORMAT_DECODES_SLASH,
     .refuses = route_doubt_refuses, .listen = ":8080", .content_type = "text/plain",
     .weight_limit = WEIGHTS_256_EACH},
    {"kong", kong_render_traditional, FORMAT_INLINE | FORMAT_ADMIN_LAYOUT,
     .refuses = kong_traditional_refuses, .checks_scopes = format_checks_no_scopes,
     .policy_section = "Kong", .weight_limit = WEIGHTS_FIXED_SUM},
    {"kong-expressions", kong_render_expressions, FORMAT_INLINE | FORMAT_ADMIN_LAYOUT,
     .refuses = kong_expressions_refuses, .checks_scopes = format_checks_no_scopes,
     .policy_section = "Kong", .weight_limit = WEIGHTS_FIXED_SUM},
    {"nginx", nginx_render, FORMAT_INLINE | FORMAT_USER_AUTH | FORMAT_DECODES_SLASH,
     .refuses = route_doubt_refuses, .content_type = "text/plain"},
    {"openapi", openapi_render_routes, .flags = FORMAT_USER_AUTH | FORMAT_NO_GATEWAY},
    {"prometheus-sd", prometheus_render_targets,
     .flags = FORMAT_INLINE | FORMAT_USER_AUTH | FORMAT_NO_GATEWAY},
    {"traefik", traefik_render, .flags = FORMAT_INLINE | FORMAT_REPORTS_ZONE},
};
enum { N_FORMATS = sizeof formats / sizeof formats[0] };

const struct route_format *format_find(struct slice name)
{
    for (size_t i = 0; i < N_FORMATS; i++) {
        if (slice_is(name, formats[i].name)) {
            return &formats[i];
        }
    }
    return NULL;
}

bool format_checks_no_scopes(const struct reg_route *route, struct slice auth_by)
{
    (void)route;
    (void)auth_by;
    return false;
}

/* Returns @prefix and a list of the formats that have all of @flags. The request owns the text. */
static const char *format_list(struct api_req *r, const char *prefix, unsigned flags)
{
    const char *names[N_FORMATS];
    size_t n = 0;
    for (size_t i = 0; i < N_FORMATS; i++) {
        if ((formats[i].flags & flags) == flags) {
            names[n++] = formats[i].name;
        }
    }
    struct buf *text = api_buf(r);
    for (size_t i = 0; i < n; i++) {
        buf_printf(text, "%s%s", i == 0 ? prefix : i + 1 < n ? ", " : " and ", names[i]);
    }
    buf_add_char(text, '\0');
    return buf_ok(text) ? text->p : prefix;
}

bool format_lists_instances(const char *name, const char *endpoints)
{
    const struct route_format *format = format_find(slice_str(name));
    return format != NULL && (format->policy_section != NULL ||
                              (endpoints != NULL ? strcmp(endpoints, "inline") == 0
                                                 : (format->flags & FORMAT_INLINE) != 0));
}

/* Returns a selected service that is listed because an instance publishes a restriction, or NULL.
 */
static const char *format_find_protected(struct api_req *r, const struct route_query *query)
{
    const struct route_table *table = route_table(r);
    for (unsigned i = 0; table != NULL && i < table->n_services; i++) {
        const struct slice service = table->services[i];
        if ((query->service.len == 0 || slice_ieq(query->service, service)) &&
            acl_may(r->acl, ACL_SERVICE, service, ACL_READ) &&
            route_admission_read(r->reader, service).has_restrictions) {
            return handler_printf(r, "%.*s", SLICE_ARGS(service));
        }
    }
    return NULL;
}

/* Sets the watch keys and the status of a request whose parameters are valid. */
static void format_find_resource(struct api_req *r,
                                 struct api_resource *res,
                                 const struct route_format *format,
                                 const struct render_options *options,
                                 const struct route_query *query)
{
    const bool has_policy = format->policy_section != NULL;
    const struct split_use splits = (format->flags & FORMAT_NO_GATEWAY) == 0
                                        ? split_use_of(r, query)
                                        : (struct split_use){.service = NULL};
    const bool discovers = !options->is_inline && (format->flags & FORMAT_NO_GATEWAY) == 0;
    const char *listed =
        splits.service == NULL && discovers ? format_find_protected(r, query) : splits.service;
    const bool with_instances =
        query->passing || options->is_inline || has_policy || listed != NULL;
    res->content_type = format->content_type;
    if (options->is_inline) {
        (void)backend_cache_get(r); /* route_resource() and the plan use it */
    }
    route_resource(r, res, with_instances);
    if (options->has_zone ||
        ((format->flags & FORMAT_REPORTS_ZONE) != 0 && route_zone_is_possible(r))) {
        /* X-Route-Lossy names "zone" only for zone-aware services. */
        handler_watch(res, REG_W_INSTANCES, slice_of(NULL, 0));
    }
    const bool may_be_empty = route_format_has(format, FORMAT_NO_GATEWAY);
    if (!route_resource_is_complete(r, res) ||
        (!may_be_empty && !route_resource_has_data(r, res))) {
        return;
    }
    const struct route_table *table = route_table(r);
    res->is_long = table != NULL && table->n > ROUTES_LONG && query->service.len == 0;
    /* A configuration without the policy could lack a limit or a restriction. */
    res->error = has_policy && splits.error == NULL ? route_policy_error(r) : splits.error;
    res->status = res->error != NULL ? 500 : 200;
    res->private_body = !reg_instances_are_all_visible(r->acl);
    if (listed != NULL && discovers && !split_sees_all_nodes(r)) {
        api_suggest_rule(
            r, &(struct acl_rule){.resource = ACL_NODE, .prefix = true, .access = ACL_READ});
        (void)api_find_allowed(/* it sets the status */
                               res,
                               handler_printf(
                                   r,
                                   "Permission denied: %s has %s, so the configuration "
                                   "lists its instances. Give the token node:read for all nodes",
                                   listed,
                                   splits.service != NULL ? "a traffic split"
                                                          : "a protected route"));
        return;
    }
    const struct route_access access = route_access_check(r, table, with_instances);
    if (!reg_read_cut(r->reader) && (access.lost_places == NULL || !options->is_partial)) {
        (void)api_find_allowed(res, access.denial); /* it sets the status */
    }
}

void routes_render_scope(struct api_req *r, struct api_scope *scope)
{
    struct render_options options;
    const bool is_valid = render_options_parse(r, format_find(r->tail), &options) == NULL;
    scope->names[ACL_SERVICE] = api_value(r, "service");
    scope->required = is_valid && options.is_inline ? API_OF(ACL_NODE) : 0;
}

void routes_render_find(struct api_req *r, struct api_resource *res)
{
    struct route_query query;
    const struct route_format *format = format_find(r->tail);
    struct render_options options;
    const char *error = render_options_parse(r, format, &options);
    if (format == NULL) {
        res->status = 404;
        res->error = format_list(r, "Unknown format: use one of ", 0);
    } else if (error != NULL) {
        res->status = 400;
        res->error = error;
    } else if (options.has_admin_layout && (format->flags & FORMAT_ADMIN_LAYOUT) == 0) {
        res->status = 400;
        res->error = format_list(r, "?layout is supported only by ", FORMAT_ADMIN_LAYOUT);
    } else if (options.is_inline && !api_find_allowed(res, api_denial_any(r, ACL_NODE))) {
        return; /* a token that cannot read nodes would get routes without instances */
    } else if (route_query_parse(r, res, &query)) {
        format_find_resource(r, res, format, &options, &query);
    }
}

/* Returns a hash of the inputs of the configuration apart from the query, or an empty slice. Its
 * part after "-" covers only the names of the services and nodes. */
static struct slice format_input_hash(struct api_req *r)
{
    const struct backend_summary cached = backend_cache_summary(r);
    if (!cached.is_current) {
        return slice_of(NULL, 0);
    }
    const uint64_t rights = r->acl != NULL ? acl_hash(r->acl) : 0;
    /* Another server, or a restarted one, can have other settings. */
    uint64_t hash = hash64(cached.hash + rights + (uint64_t)cached.origin_ns, r->tail);
    const struct dns_settings *dns = r->server->dns_settings;
    if (dns != NULL) { /* X-Route-Lossy depends on these, and a reload can change them */
        hash = hash64_mix(hash64_step(hash, (uint8_t)dns->enable_truncate) +
                          (uint64_t)dns->udp_answer_limit);
    }
    hash = route_zone_is_possible(r) ? hash64(hash, api_caller_zone(r)) : hash;
    return slice_str(handler_printf(r, "%" PRIx64 "-%" PRIx32, hash >> 8, /* HTTP_HASH_SIZE */
                                    (uint32_t)(cached.names_hash + rights)));
}

void routes_render_render(struct api_req *r, struct buf *out)
{
    struct slice known;
    const bool wants_hash = api_param(r, "known_hash", &known);
    const struct slice hash = wants_hash ? format_input_hash(r) : slice_of(NULL, 0);
    if (hash.len > 0) {
        api_set_header(r, "X-Consul-ContentHash", hash);
    }
    if (hash.len == 0 || !slice_eq(hash, known)) {
        route_render_shared(r, format_find(r->tail), out);
    }
}

static void format_render_swapped(struct api_req *r, struct buf *out)
{
    struct api_resource res = {.status = 200};
    struct route_swap swap;
    struct errmsg e;
    routes_render_find(r, &res);
    r->status = res.status;
    r->type = res.status == 200 ? res.content_type : "text/plain";
    if (res.status != 200) {
        buf_add_str(out, res.error);
    } else if (route_swap_read(r, &swap, &e) != 0) {
        r->status = 400;
        r->type = "text/plain";
        buf_add_str(out, e.text);
    } else {
        const struct route_table *table = route_table_new(r, &swap);
        route_render(r, format_find(r->tail), table, out);
        route_table_free(table);
    }
}

static void reply_swapped(struct api_req *r)
{
    api_reply_render(r, format_render_swapped);
}

void routes_render_post(struct api_req *r)
{
    api_await_read(r, reply_swapped);
}

/* Lists the stored errors, and then the routes that each format omits. */
void routes_errors_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    routes_put_stored_errors(r, &j);
    routes_put_split_errors(r, &j);
    const struct route_table *table = route_table(r);
    struct buf *where = api_buf(r);
    for (size_t f = 0; table != NULL && f < N_FORMATS; f++) {
        for (unsigned i = 0; formats[f].refuses != NULL && i < table->n; i++) {
            const struct reg_route *route = &table->routes[i];
            const char *reason = route->disabled ? NULL : formats[f].refuses(route);
            if (reason != NULL && acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
                where->len = 0;
                buf_printf(where, "route %.*s", SLICE_ARGS(route->id));
                json_emit(&j, "{Service:?,Where:?,Error:?,Gateway:?}", J(route->service), J(where),
                          J(reason), J(formats[f].name));
            }
        }
    }
    json_arr_end(&j);
    out->failed = out->failed || table == NULL;
}
