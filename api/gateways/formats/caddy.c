/* Caddy: one server of its HTTP app, in the form that its admin API accepts.
 *
 * Caddy tries the routes in their order, and matches the decoded path without "//" and "..", as
 * api/gateways/route_path.h does. The last route returns 404, because Caddy's default is 200. */
#include "api/gateways/formats/common.h"

/* Limits the list of one route, although each instance gets at least one entry. */
enum { UPSTREAMS_MAX = 256 };

const char *caddy_refuses(const struct reg_route *route)
{
    return format_has_double_slash(route)
               ? "Caddy merges // in a request path into /, so this path can never match"
               : NULL;
}

/* On port 443, Caddy serves HTTPS and obtains certificates for the hosts of the routes. */
static bool caddy_serves_https(const struct rendering *ctx)
{
    const size_t n = strlen(":443");
    return ctx->listen.len >= n && slice_is(slice_from(ctx->listen, ctx->listen.len - n), ":443");
}

/* Writes a set of matchers. They are regular expressions, because Caddy's path matcher ignores
 * case, and its host matcher accepts only one label for "*." and no final dot. Caddy obtains
 * certificates only for names in its host matcher, so a set @for_certificates uses that. */
static void caddy_put_matchers(const struct rendering *ctx,
                               struct json *j,
                               const struct reg_route *route,
                               bool for_certificates)
{
    struct buf *regex = format_scratch(ctx);
    buf_add_str(regex, "(?s)"); /* otherwise a path with a line feed bypasses a protected route */
    route_regex(regex, route, NULL);
    json_emit(j, "{path_regexp:{pattern:?}", J(regex));
    if (route->methods != 0) {
        json_emit(j, "method:?", J_METHODS(route->methods));
    }
    if (for_certificates) {
        json_emit(j, "host:?", J_STRINGS(route->hosts));
    } else if (reg_list_count(route->hosts) > 0) {
        regex = format_scratch(ctx);
        buf_add_str(regex, "(?i)^(?:");
        format_add_hosts_regex(regex, route->hosts, ".+", "|");
        buf_add_str(regex, ")\\.?(?::[0-9]*)?$");
        json_emit(j, "header_regexp:{Host:{pattern:?}}", J(regex));
    }
    json_obj_end(j);
}

/* Sends a request to ?auth_by=ADDRESS/PATH, like the directive forward_auth. After a 2xx status,
 * the request continues. Any other response is returned to the client. */
static void caddy_put_forward_auth(struct json *j, struct slice auth)
{
    const char *slash = memchr(auth.p, '/', auth.len);
    const size_t address_len = slash != NULL ? (size_t)(slash - auth.p) : auth.len;
    json_emit(j,
              "{handler:'reverse_proxy',upstreams:[{dial:?}],rewrite:{method:'GET',uri:?},"
              "headers:{request:{set:{X-Forwarded-Method:['{http.request.method}'],"
              "X-Forwarded-Uri:['{http.request.orig_uri}']}}},"
              "handle_response:[{match:{status_code:[2]},routes:[{handle:[{handler:'vars'}]}]}]}",
              J(slice_of(auth.p, address_len)),
              J(slash != NULL ? slice_from(auth, address_len) : SLICE_LIT("/")));
}

/* Both steps of the handler work on the path as the client encoded it. */
static void caddy_put_rewrite(const struct rendering *ctx,
                              struct json *j,
                              const struct reg_route *route)
{
    const bool replaces_all = route_moves_to_one(route);
    json_emit(j, "{handler:'rewrite'");
    if (!replaces_all) {
        json_put_optional_str(j, "strip_path_prefix", route->strip);
    }
    json_emit(j, "path_regexp:[{find:?,replace:?}]}", J(replaces_all ? "^.*$" : "^(?:/|%2[fF])?"),
              J(format_replacement(ctx, route, "")));
}

static void caddy_put_transport(struct rendering *ctx, struct json *j, unsigned i)
{
    const struct reg_route *route = ctx->routes[i];
    json_emit(j, "transport:{protocol:'http'");
    if (route->scheme == ROUTE_HTTPS) {
        json_emit(j, "tls:{server_name:?", J(route_tls_common_name(ctx, ctx->to[i])));
        if (ctx->to[i]->verify_none) {
            json_emit(j, "insecure_skip_verify:true");
        } else if (ctx->ca_file.len > 0) {
            json_emit(j, "root_ca_pem_files:[?]", J(ctx->ca_file));
        }
        json_obj_end(j);
    } else if (route->scheme == ROUTE_GRPC) {
        json_emit(j, "versions:['h2c','2']");
    }
    if (route->timeout_ms != 0) {
        json_emit(j, "response_header_timeout:?", J((int64_t)route->timeout_ms * 1000000));
    }
    json_obj_end(j);
}

static uint64_t greatest_common_divisor(uint64_t a, uint64_t b)
{
    while (b != 0) {
        const uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

/* Caddy chooses a random entry, and has no weights before version 2.7. Each instance is therefore
 * repeated in proportion to its weight. */
static void caddy_put_upstreams(struct rendering *ctx,
                                struct json *j,
                                const struct route_backend *backends,
                                unsigned n)
{
    uint64_t divisor = 0;
    uint64_t sum = 0;
    for (unsigned i = 0; i < n; i++) {
        divisor = greatest_common_divisor(route_backend_weight(&backends[i]), divisor);
        sum += route_backend_weight(&backends[i]);
    }
    const bool is_exact = divisor == 0 || sum / divisor <= UPSTREAMS_MAX || sum / divisor == n;
    format_lossy_if(ctx, !is_exact, "weight");
    json_emit(j, "upstreams:[");
    for (unsigned i = 0; i < n && divisor > 0; i++) {
        const uint64_t weight = route_backend_weight(&backends[i]);
        uint64_t entries = is_exact ? weight / divisor : weight * UPSTREAMS_MAX / sum;
        format_add_address(format_scratch(ctx), &backends[i]);
        do {
            json_emit(j, "{dial:?}", J(ctx->scratch));
        } while (entries-- > 1);
    }
    json_arr_end(j);
}

static void caddy_put_discovery(struct rendering *ctx,
                                struct json *j,
                                const struct route_upstream *u)
{
    route_name(format_scratch(ctx), u->service);
    json_emit(j, "dynamic_upstreams:{source:'srv',service:?", J(ctx->scratch));
    route_name(format_scratch(ctx), u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
    json_emit(j, "proto:?", J(ctx->scratch));
    format_add_domain(format_scratch(ctx), u);
    json_emit(j, "name:?}", J(ctx->scratch));
    route_lossy(ctx, "weight");
    format_report_srv(ctx, u);
}

static void caddy_put_proxy(struct rendering *ctx, struct json *j, unsigned i, bool to_backups)
{
    const struct route_upstream *u = ctx->to[i];
    json_emit(j, "{handler:'reverse_proxy'");
    if (to_backups) {
        caddy_put_upstreams(ctx, j, u->backends + u->n_backends, u->n_backups);
    } else if (ctx->instances) {
        caddy_put_upstreams(ctx, j, u->backends, u->n_backends);
    } else {
        caddy_put_discovery(ctx, j, u);
    }
    if (ctx->routes[i]->scheme != ROUTE_HTTP || ctx->routes[i]->timeout_ms != 0) {
        caddy_put_transport(ctx, j, i);
    }
    /* An instance can fail after its last check. Caddy retries only while no instance has received
     * the request, and can choose the same one again. With one of two instances down, all attempts
     * fail for one request in 2^41. */
    json_emit(j,
              "load_balancing:{retries:40,try_duration:5000000000,try_interval:1000000,"
              "retry_match:[{method:[]}]}}");
}

/* Caddy has no backup upstreams, so an error route of a subroute proxies to the other zones. It
 * matches only a failed connection, after which no instance can have received the request. */
static void caddy_put_proxy_with_backups(struct rendering *ctx, struct json *j, unsigned i)
{
    json_emit(j, "{handler:'subroute',routes:[{handle:[");
    caddy_put_proxy(ctx, j, i, false);
    json_emit(j,
              "]}],errors:{routes:[{"
              "match:[{vars_regexp:{'{http.error.message}':{pattern:'^dial '}}}],handle:[");
    caddy_put_proxy(ctx, j, i, true);
    json_emit(j,
              "]},{handle:[{handler:'error',status_code:'{http.error.status_code}',"
              "error:'{http.error.message}'}]}]}}");
}

static void caddy_put_handlers(struct rendering *ctx, struct json *j, unsigned i)
{
    if (ctx->denied[i]) {
        json_emit(j, "{handler:'static_response',status_code:403}");
        return;
    }
    if (format_authenticates(ctx, i)) {
        caddy_put_forward_auth(j, ctx->auth);
    }
    if (route_moves(ctx->routes[i])) {
        caddy_put_rewrite(ctx, j, ctx->routes[i]);
    }
    if (ctx->to[i]->n_backups > 0) {
        caddy_put_proxy_with_backups(ctx, j, i);
    } else {
        caddy_put_proxy(ctx, j, i, false);
    }
}

void caddy_render(struct rendering *ctx, struct buf *out)
{
    struct json j = json_to(out);
    json_emit(&j, "{listen:[?]", J(ctx->listen));
    if (!caddy_serves_https(ctx)) { /* gRPC without TLS needs h2c */
        json_emit(&j, "automatic_https:{disable:true},protocols:['h1','h2','h2c']");
    }
    /* The first route rejects dot segments, which a service could follow to an unpublished path. */
    json_emit(&j,
              "routes:[{match:[{vars_regexp:{'{http.request.uri}':{pattern:?}}}],"
              "handle:[{handler:'static_response',status_code:400}],terminal:true}",
              J("(?i)^[^?]*(?:/|%2f|\\\\|%5c)(?:\\.|%2e){1,2}(?:/|%2f|\\\\|%5c|;|\\?|$)"));
    for (unsigned i = 0; i < ctx->n; i++) {
        json_emit(&j, "{match:[");
        caddy_put_matchers(ctx, &j, ctx->routes[i], false);
        if (caddy_serves_https(ctx) && reg_list_count(ctx->routes[i]->hosts) > 0) {
            caddy_put_matchers(ctx, &j, ctx->routes[i], true);
        }
        json_emit(&j, "],handle:[");
        caddy_put_handlers(ctx, &j, i);
        json_emit(&j, "],terminal:true}");
        format_report_auth(ctx, i);
    }
    json_emit(&j, "{handle:[{handler:'static_response',status_code:404}]}]}");
}
