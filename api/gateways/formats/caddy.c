/* Caddy: one of the servers of its HTTP app, as its admin interface takes it; routes are tried in
 * our order, and the first that matches ends it. What none takes gets 404: by itself Caddy would
 * answer 200.
 *
 * Caddy looks for routes by the decoded path without "//" and "..", and so does everybody else here
 * (api/gateways/route_path.h). */
#include "api/gateways/route_address.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"
#include "api/json/render.h"

/* An instance that cannot be reached may have died since its last check. Draw another one, at once
 * and again, as chance may take the same; only while no request was sent to anybody.
 * With one of two instances dead, all attempts fail for one request in 2^41. */
#define RETRIES                                                                               \
    "{\"retries\":40,\"try_duration\":5000000000,\"try_interval\":1000000,\"retry_match\":[{" \
    "\"method\":[]}]}"

enum { UPSTREAMS_MAX = 256 }; /* in the list of one route, but for one of each instance */

static void caddy_put(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

/* {"KEY": {"pattern": "PATTERN"}} */
static void put_pattern(struct json *j, const char *matcher, const char *key, const char *pattern)
{
    json_key(j, matcher);
    json_obj(j);
    json_key(j, key);
    json_obj(j);
    json_put_cstr(j, "pattern", pattern);
    json_obj_end(j);
    json_obj_end(j);
}

static void put_status(struct json *j, int status)
{
    json_obj(j);
    json_put_cstr(j, "handler", "static_response");
    json_put_i64(j, "status_code", status);
    json_obj_end(j);
}

/* At this port it serves HTTPS, with certificates for the hosts of routes. */
static bool gets_certificates(struct slice listen)
{
    static const char port[] = ":443";
    const size_t n = sizeof port - 1;
    return listen.len >= n && memcmp(listen.p + listen.len - n, port, n) == 0;
}

/* ---- which requests ---- */

/* Its own matcher of hosts takes one label for "*.", where any number is meant, and no dot at the
 * end. */
static void put_hosts(struct rendering *g, struct json *j, struct reg_list hosts)
{
    struct buf *b = g->scratch;
    struct rd it = reg_list_iter(hosts);
    struct slice h;
    b->len = 0;
    for (const char *before = "(?i)^(?:"; reg_list_next(&it, &h); before = "|") {
        buf_add_str(b, before);
        for (size_t i = 0; i < h.len; i++) {
            buf_add_str(b, h.p[i] == '*' ? "." : h.p[i] == '.' ? "\\" : "");
            buf_add_char(b, h.p[i] == '*' ? '+' : h.p[i]);
        }
    }
    buf_add_str(b, ")\\.?(?::[0-9]*)?$");
    buf_add_char(b, '\0');
    put_pattern(j, "header_regexp", "Host", buf_ok(b) ? b->p : "");
}

/* Its plain matcher of paths ignores the case of letters, ours does not: so all are expressions.
 * @certified: for the hosts that it gets certificates for, which it finds in its own matcher. */
static void put_match(struct rendering *g,
                      struct json *j,
                      const struct reg_route *route,
                      bool certified)
{
    struct buf *b = g->scratch;
    b->len = 0;
    json_obj(j);
    buf_add_str(b, "(?s)"); /* else a path with a line end would pass by what protects it */
    route_regex(b, route, NULL);
    json_key(j, "path_regexp");
    json_obj(j);
    caddy_put(j, "pattern", buf_slice(b));
    json_obj_end(j);
    if (route->methods != 0) {
        json_key(j, "method");
        route_methods_json(j, route->methods);
    }
    if (certified) {
        json_key(j, "host");
        render_strings(j, route->hosts);
    } else if (reg_list_count(route->hosts) > 0) {
        put_hosts(g, j, route->hosts);
    }
    json_obj_end(j);
}

/* ---- what becomes of them ---- */

/* Both steps work on the path as the client encoded it. */
static void put_move(struct rendering *g, struct json *j, const struct reg_route *route)
{
    struct buf *b = g->scratch;
    const bool to_one = route_moves_to_one(route);
    b->len = 0;
    route_add_target(b, route);
    json_obj(j);
    json_put_cstr(j, "handler", "rewrite");
    if (route->strip.len > 0 && !to_one) {
        caddy_put(j, "strip_path_prefix", route->strip);
    }
    json_key(j, "path_regexp");
    json_arr(j);
    json_obj(j);
    json_put_cstr(j, "find", to_one ? "^.*$" : "^(?:/|%2[fF])?");
    caddy_put(j, "replace", buf_slice(b));
    json_obj_end(j);
    json_arr_end(j);
    json_obj_end(j);
}

/* Ask ?auth_by=ADDRESS/PATH, as Caddy's directive forward_auth does: with 2xx the request goes on,
 * anything else is the answer. */
static void put_guard(struct rendering *g, struct json *j)
{
    const char *slash = memchr(g->auth.p, '/', g->auth.len);
    const size_t n = slash != NULL ? (size_t)(slash - g->auth.p) : g->auth.len;
    json_obj(j);
    json_put_cstr(j, "handler", "reverse_proxy");
    json_key(j, "upstreams");
    json_arr(j);
    json_obj(j);
    caddy_put(j, "dial", slice_of(g->auth.p, n));
    json_obj_end(j);
    json_arr_end(j);
    json_key(j, "rewrite");
    json_obj(j);
    json_put_cstr(j, "method", "GET");
    caddy_put(j, "uri", slash != NULL ? slice_of(slash, g->auth.len - n) : SLICE_LIT("/"));
    json_obj_end(j);
    json_key(j, "headers");
    json_raw(j, SLICE_LIT("{\"request\":{\"set\":{"
                          "\"X-Forwarded-Method\":[\"{http.request.method}\"],"
                          "\"X-Forwarded-Uri\":[\"{http.request.orig_uri}\"]}}}"));
    json_key(j, "handle_response");
    json_raw(j, SLICE_LIT("[{\"match\":{\"status_code\":[2]},"
                          "\"routes\":[{\"handle\":[{\"handler\":\"vars\"}]}]}]"));
    json_obj_end(j);
}

static void put_tls(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    json_key(j, "tls");
    json_obj(j);
    caddy_put(j, "server_name", route_tls_common_name(g, u));
    if (u->verify_none) {
        json_put_bool(j, "insecure_skip_verify", true);
    } else if (g->ca_file.len > 0) {
        json_key(j, "root_ca_pem_files");
        json_arr(j);
        json_str(j, g->ca_file);
        json_arr_end(j);
    }
    json_obj_end(j);
}

static void put_transport(struct rendering *g, struct json *j, unsigned i)
{
    const struct reg_route *route = g->routes[i];
    if (route->scheme == ROUTE_HTTP && route->timeout_ms == 0) {
        return;
    }
    json_key(j, "transport");
    json_obj(j);
    json_put_cstr(j, "protocol", "http");
    if (route->scheme == ROUTE_HTTPS) {
        put_tls(g, j, g->to[i]);
    } else if (route->scheme == ROUTE_GRPC) {
        json_key(j, "versions");
        json_arr(j);
        json_cstr(j, "h2c");
        json_cstr(j, "2");
        json_arr_end(j);
    }
    if (route->timeout_ms != 0) {
        json_put_i64(j, "response_header_timeout", (int64_t)route->timeout_ms * 1000000);
    }
    json_obj_end(j);
}

static uint64_t common_divisor(uint64_t a, uint64_t b)
{
    while (b != 0) {
        const uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

/* Caddy draws one of the list; versions before 2.7 know no weights. So an instance stands there as
 * often as its weight says, against the others. */
static void caddy_put_instances(struct rendering *g,
                                struct json *j,
                                const struct route_backend *backends,
                                unsigned n)
{
    struct buf *b = g->scratch;
    uint64_t divisor = 0;
    uint64_t sum = 0;
    for (unsigned k = 0; k < n; k++) {
        divisor = common_divisor(route_backend_weight(&backends[k]), divisor);
        sum += route_backend_weight(&backends[k]);
    }
    const bool fits = n == 0 || sum / divisor <= UPSTREAMS_MAX || sum / divisor == n;
    if (!fits) {
        route_lossy(g, "weight");
    }
    json_key(j, "upstreams");
    json_arr(j);
    for (unsigned k = 0; k < n; k++) {
        const uint64_t weight = route_backend_weight(&backends[k]);
        uint64_t times = fits ? weight / divisor : weight * UPSTREAMS_MAX / sum;
        b->len = 0;
        route_address(b, &backends[k]);
        do {
            json_obj(j);
            caddy_put(j, "dial", buf_slice(b));
            json_obj_end(j);
        } while (times-- > 1);
    }
    json_arr_end(j);
}

static void put_discovery(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    struct buf *b = g->scratch;
    b->len = 0;
    route_name(b, u->service);
    json_key(j, "dynamic_upstreams");
    json_obj(j);
    json_put_cstr(j, "source", "srv");
    caddy_put(j, "service", buf_slice(b));
    b->len = 0;
    route_name(b, u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
    caddy_put(j, "proto", buf_slice(b));
    b->len = 0;
    route_domain(b, u);
    caddy_put(j, "name", slice_of(b->p + 1, b->len - 1)); /* without its dot */
    json_obj_end(j);
    route_lossy(g, "weight");
    route_zone_report_dns(g, u);
    if (!route_is_in_dns(u)) {
        route_lossy(g, "name");
    }
}

static void put_proxy(struct rendering *g, struct json *j, unsigned i, bool backups)
{
    const struct route_upstream *u = g->to[i];
    json_obj(j);
    json_put_cstr(j, "handler", "reverse_proxy");
    if (backups) {
        caddy_put_instances(g, j, u->backends + u->n_backends, u->n_backups);
    } else if (g->instances) {
        caddy_put_instances(g, j, u->backends, u->n_backends);
    } else {
        put_discovery(g, j, u);
    }
    put_transport(g, j, i);
    json_key(j, "load_balancing");
    json_raw(j, SLICE_LIT(RETRIES));
    json_obj_end(j);
}

/* Caddy has no backup upstreams, so an error route of a subroute proxies to the other zones. It
 * matches only a failed connection, after which no instance can have received the request. */
static void caddy_put_proxy_with_backups(struct rendering *g, struct json *j, unsigned i)
{
    json_obj(j);
    json_put_cstr(j, "handler", "subroute");
    json_arr_member(j, "routes");
    json_obj(j);
    json_arr_member(j, "handle");
    put_proxy(g, j, i, false);
    json_arr_end(j);
    json_obj_end(j);
    json_arr_end(j);
    json_obj_member(j, "errors");
    json_arr_member(j, "routes");
    json_obj(j);
    json_arr_member(j, "match");
    json_obj(j);
    put_pattern(j, "vars_regexp", "{http.error.message}", "^dial ");
    json_obj_end(j);
    json_arr_end(j);
    json_arr_member(j, "handle");
    put_proxy(g, j, i, true);
    json_arr_end(j);
    json_obj_end(j);
    json_raw(j, SLICE_LIT("{\"handle\":[{\"handler\":\"error\","
                          "\"status_code\":\"{http.error.status_code}\","
                          "\"error\":\"{http.error.message}\"}]}"));
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

/* ---- the server ---- */

static void caddy_put_route(struct rendering *g, struct json *j, unsigned i)
{
    const struct reg_route *route = g->routes[i];
    const bool guarded = route->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0 && !g->denied[i];
    json_obj(j);
    json_key(j, "match");
    json_arr(j);
    put_match(g, j, route, false);
    if (gets_certificates(g->listen) && reg_list_count(route->hosts) > 0) {
        put_match(g, j, route, true);
    }
    json_arr_end(j);
    json_key(j, "handle");
    json_arr(j);
    if (g->denied[i]) {
        put_status(j, 403);
    } else {
        if (guarded) {
            put_guard(g, j);
        }
        if (route_moves(route)) {
            put_move(g, j, route);
        }
        if (g->to[i]->n_backups > 0) {
            caddy_put_proxy_with_backups(g, j, i);
        } else {
            put_proxy(g, j, i, false);
        }
    }
    json_arr_end(j);
    json_put_bool(j, "terminal", true);
    json_obj_end(j);
    if (route->auth != ROUTE_AUTH_NONE && !guarded) {
        route_lossy(g, "auth");
    }
}

/* Before all routes: a service would follow ".." to what it does not publish. */
static void put_refusal(struct json *j)
{
    json_obj(j);
    json_key(j, "match");
    json_arr(j);
    json_obj(j);
    put_pattern(j, "vars_regexp", "{http.request.uri}",
                "(?i)^[^?]*(?:/|%2f|\\\\|%5c)(?:\\.|%2e){1,2}(?:/|%2f|\\\\|%5c|;|\\?|$)");
    json_obj_end(j);
    json_arr_end(j);
    json_key(j, "handle");
    json_arr(j);
    put_status(j, 400);
    json_arr_end(j);
    json_put_bool(j, "terminal", true);
    json_obj_end(j);
}

static void put_listener(struct json *j, struct slice listen)
{
    json_key(j, "listen");
    json_arr(j);
    json_str(j, listen);
    json_arr_end(j);
    if (!gets_certificates(listen)) {
        json_key(j, "automatic_https");
        json_obj(j);
        json_put_bool(j, "disable", true);
        json_obj_end(j);
        json_key(j, "protocols"); /* gRPC without TLS needs the last */
        json_arr(j);
        json_cstr(j, "h1");
        json_cstr(j, "h2");
        json_cstr(j, "h2c");
        json_arr_end(j);
    }
}

const char *route_caddy_refuses(const struct reg_route *route)
{
    return memmem(route->path.p, route->path.len, "//", 2) != NULL
               ? "Caddy merges // in a request path into /, so this path can never match"
               : NULL;
}

void route_to_caddy(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    put_listener(&j, g->listen);
    json_key(&j, "routes");
    json_arr(&j);
    put_refusal(&j);
    for (unsigned i = 0; i < g->n; i++) {
        caddy_put_route(g, &j, i);
    }
    json_obj(&j);
    json_key(&j, "handle");
    json_arr(&j);
    put_status(&j, 404);
    json_arr_end(&j);
    json_obj_end(&j);
    json_arr_end(&j);
    json_obj_end(&j);
}
