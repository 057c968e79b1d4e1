/* Traefik: the configuration that its HTTP provider polls.
 *
 * Traefik sets timeouts in the transport of a service, so an upstream has one service for each
 * timeout of its routes: "orders", "orders+1500ms". Only services have weights in all versions, so
 * instances with different weights are separate services: "orders*0". With endpoints=discovery,
 * the routers refer to the services of Traefik's consulcatalog provider, unless they have a split.
 */
#include "api/gateways/formats/common.h"
#include "api/gateways/formats/reserved_headers.h"
#include "api/gateways/formats/route_encoded.h"

#define DENY_MIDDLEWARE "rollcall-denied"     /* returns 403 */
#define RETRY_MIDDLEWARE "rollcall-retry"     /* tries another instance if a connection fails */
#define HEADERS_MIDDLEWARE "rollcall-headers" /* removes the headers that a client must not set */
#define EMPTY_SERVICE "rollcall+empty"        /* returns 503; no service has this name */
#define SHARED_TRANSPORT "rollcall+default"   /* of the services without a timeout or HTTPS */

enum {
    SERVICE_NAME_MAX = 200, /* Traefik rejects keys of more than about 1,000 bytes */
    ATTEMPTS_MIN = 4,
    ATTEMPTS_MAX = 128
};

/* ---- rules ---- */

static void traefik_add_hosts(struct buf *b, struct reg_list hosts)
{
    const char *before = "(";
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host); before = " || ") {
        buf_add_str(b, before);
        if (host.p[0] == '*') {
            buf_add_str(b, "HostRegexp(`^");
            format_add_host_regex(b, host, ".+");
            buf_add_str(b, "$`)");
        } else {
            buf_printf(b, "Host(`%.*s`)", SLICE_ARGS(host));
        }
    }
    buf_add_str(b, ") && ");
}

/* Each matcher has one argument, because versions 2 and 3 then read the rule in the same way. */
static struct buf *traefik_rule(const struct gateway_plan *plan, const struct reg_route *route)
{
    struct buf *b = format_scratch(plan);
    if (route->methods != 0) {
        buf_add_str(b, "(Method(`");
        format_add_methods(b, route->methods, "`) || Method(`");
        buf_add_str(b, "`)) && ");
    }
    if (reg_list_count(route->hosts) > 0) {
        traefik_add_hosts(b, route->hosts);
    }
    if (route_encoded_needs_regex(route)) {
        buf_add_str(b, "PathPrefix(`"); /* it rejects most other paths at a low cost */
        buf_add_slice(b, route_encoded_front(route));
        buf_add_str(b, "`) && PathRegexp(`");
        route_encoded_regex(b, route, NULL);
    } else {
        buf_add_str(b, route->match == ROUTE_EXACT ? "Path(`" : "PathPrefix(`");
        buf_add_slice(b, route->path);
    }
    buf_add_str(b, "`)");
    return b;
}

/* ---- routers and middlewares ---- */

/* Returns the name of the service of a route, in the scratch buffer. */
static struct buf *traefik_service_name(const struct gateway_plan *plan, unsigned i)
{
    struct buf *b = format_scratch(plan);
    buf_add_slice(b, plan->routes[i].upstream->name);
    format_shorten(b, SERVICE_NAME_MAX);
    if (plan->routes[i].route->timeout_ms != 0) {
        buf_printf(b, "+%ums", plan->routes[i].route->timeout_ms);
    }
    return b;
}

/* The consulcatalog provider joins runs of letters and digits with "-", so "a_b" and "a-b" are the
 * same service there. */
static struct buf *traefik_catalog_name(struct gateway_plan *plan, struct slice service)
{
    struct buf *b = format_scratch(plan);
    bool is_after_gap = false;
    for (size_t i = 0; i < service.len; i++) {
        const char c = slice_lower(service.p[i]);
        const bool is_kept = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || (c & 0x80) != 0;
        if (is_kept) {
            buf_add_str(b, is_after_gap && b->len > 0 ? "-" : "");
            buf_add_char(b, service.p[i]);
        }
        is_after_gap = !is_kept;
    }
    format_lossy_if(plan, buf_ok(b) && !slice_eq(buf_slice(b), service), LOSSY_NAME);
    buf_add_str(b, "@consulcatalog");
    return b;
}

/* Returns the number of attempts for a request to @u, which is a power of two. A retry gets the
 * next turn of the weighted round robin, even if that is the failed instance again. The attempts
 * therefore include about ATTEMPTS_MIN turns of instances other than the heaviest one. */
static unsigned traefik_attempts(const struct planned_upstream *u)
{
    uint64_t total = 0;
    uint64_t heaviest = 0;
    for (unsigned k = 0; k < u->n_backends; k++) {
        const uint64_t weight = route_backend_weight(&u->backends[k]);
        total += weight;
        heaviest = weight > heaviest ? weight : heaviest;
    }
    const uint64_t needed = total > heaviest ? ATTEMPTS_MIN * total / (total - heaviest) : 0;
    unsigned attempts = ATTEMPTS_MIN;
    while (attempts < needed && attempts < ATTEMPTS_MAX) {
        attempts *= 2;
    }
    return attempts;
}

/* Returns the name of a retry middleware, in the scratch buffer. */
static struct buf *traefik_retry_name(const struct gateway_plan *plan, unsigned attempts)
{
    struct buf *b = format_scratch(plan);
    buf_add_str(b, RETRY_MIDDLEWARE);
    if (attempts > ATTEMPTS_MIN) {
        buf_printf(b, "-%u", attempts);
    }
    return b;
}

/* Returns the name of the retry middleware of @u, which is computed once. */
static struct slice traefik_retry_of(const struct gateway_plan *plan, struct planned_upstream *u)
{
    if (u->text.len == 0) {
        const struct slice name = buf_slice(traefik_retry_name(plan, traefik_attempts(u)));
        if (name.len > 0) {
            u->text =
                slice_of(memcpy(gateway_plan_alloc(plan, name.len), name.p, name.len), name.len);
        }
    }
    return u->text;
}

/* Returns the name of the middleware that sets the scopes of a route, in the scratch buffer. */
static struct buf *traefik_scopes_name(const struct gateway_plan *plan, unsigned i)
{
    struct buf *name = format_route_id(plan, i);
    buf_add_str(name, "+scopes");
    return name;
}

/* Traefik ignores a router whose middleware or service does not exist, and a broader router would
 * then get the requests. A guard router with the next lower priority rejects them. A service of the
 * consulcatalog provider exists only while it has a healthy instance. */
static void traefik_put_router(struct gateway_plan *plan, struct json *j, unsigned i, bool is_guard)
{
    const struct reg_route *route = plan->routes[i].route;
    struct buf *name = format_route_id(plan, i);
    buf_add_str(name, is_guard ? "+closed" : "");
    json_emit(j, "?:{", J(name));
    struct buf *rule = traefik_rule(plan, route);
    if (!is_guard && reserved_headers_has_scopes(plan, i) && !plan->options.serves_unprotected) {
        /* The middlewares basicAuth and digestAuth ignore scopes. The guard denies their users. */
        buf_add_str(rule, " && !HeaderRegexp(`Authorization`, `(?i)^(basic|digest)`)");
    }
    json_emit(j, "rule:?,priority:?", J(rule), J(2 * (plan->n_routes - i) + (is_guard ? 0 : 1)));
    if (gateway_plan_lists(plan, plan->routes[i].upstream)) {
        json_emit(j, "service:?", J(traefik_service_name(plan, i)));
    } else if (is_guard) {
        json_emit(j, "service:?", J(EMPTY_SERVICE));
    } else {
        json_emit(j, "service:?", J(traefik_catalog_name(plan, route->service)));
    }
    json_emit(j, "middlewares:[?", J(HEADERS_MIDDLEWARE));
    if (reserved_headers_has_scopes(plan, i)) {
        json_emit(j, "?", J(traefik_scopes_name(plan, i)));
    }
    if (format_protects(plan, i)) {
        json_str(j, is_guard || format_denies(plan, i) ? SLICE_LIT(DENY_MIDDLEWARE)
                                                       : plan->options.auth_by);
    }
    if (route_moves(route)) {
        json_emit(j, "?", J(format_route_id(plan, i)));
    }
    json_emit(j, "?]}", J(traefik_retry_of(plan, plan->routes[i].upstream)));
}

static void traefik_report_lossy(struct gateway_plan *plan, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    format_lossy_if(plan, format_denies(plan, i) || route->auth == ROUTE_AUTH_OPTIONAL, LOSSY_AUTH);
    /* Only the user knows whether the middleware in ?auth_by= checks them. */
    format_lossy_if(plan, reg_list_count(route->scopes) > 0 && !format_denies(plan, i),
                    LOSSY_SCOPES);
    if (!gateway_plan_lists(plan, plan->routes[i].upstream)) {
        format_lossy_if(plan, route->timeout_ms != 0, LOSSY_TIMEOUT);
        format_lossy_if(plan, route->subset.len > 0 || plan->routes[i].upstream->selects,
                        LOSSY_SUBSET);
        format_lossy_if(plan, route->port.len > 0, LOSSY_PORT);
        /* The catalog provider queries without ?passing. */
        format_lossy_if(plan, plan->routes[i].upstream->zone.len > 0, LOSSY_ZONE);
        format_lossy_if(plan, route->scheme != ROUTE_HTTP, LOSSY_SCHEME);
        gateway_plan_report(plan, LOSSY_WEIGHT); /* it ignores the registered weights */
    }
}

static void traefik_put_routers(struct gateway_plan *plan, struct json *j)
{
    /* The first router denies the dot segments that Traefik does not remove. A service could
     * follow them past a protected route. */
    json_emit(j,
              "routers:{rollcall-dots:{"
              "rule:'PathRegexp(`(?i)//|/;.*/|(/|%2f|%5c)([.]|%2e)([.]|%2e)?(/|%2f|%5c|;|$)`)',"
              "priority:?,service:'noop@internal',middlewares:[?]}",
              J(2 * plan->n_routes + 2), J(DENY_MIDDLEWARE));
    for (unsigned i = 0; i < plan->n_routes; i++) {
        traefik_put_router(plan, j, i, false);
        if (format_authenticates(plan, i) || !gateway_plan_lists(plan, plan->routes[i].upstream)) {
            traefik_put_router(plan, j, i, true);
        }
        traefik_report_lossy(plan, i);
    }
    json_obj_end(j);
}

static void traefik_put_middlewares(const struct gateway_plan *plan, struct json *j)
{
    /* No client has the allowed address. */
    json_emit(j, "middlewares:{?:{ipAllowList:{sourceRange:['255.255.255.255/32']}}",
              J(DENY_MIDDLEWARE));
    for (unsigned attempts = ATTEMPTS_MIN; attempts <= ATTEMPTS_MAX; attempts *= 2) {
        json_emit(j, "?:{retry:{attempts:?}}", J(traefik_retry_name(plan, attempts)), J(attempts));
    }
    /* An empty value removes a header. Traefik forwards "Upgrade: h2c", which would open a tunnel
     * past the routes, but a service must ignore it without HTTP2-Settings (RFC 7540, 3.2.1). */
    json_emit(j, "?:{headers:{customRequestHeaders:{HTTP2-Settings:''", J(HEADERS_MIDDLEWARE));
    for (const char *const *name = reserved_headers_to_remove(plan); *name != NULL; name++) {
        json_emit(j, "?:''", J(*name));
    }
    /* Traefik replaces the X-Forwarded headers and X-Real-Ip, but only in that spelling. */
    json_emit(j,
              "Forwarded:'',X_Forwarded_For:'',X-Forwarded_For:'',X_Forwarded-For:'',"
              "X_Forwarded_Proto:'',X-Forwarded_Proto:'',X_Forwarded-Proto:'',"
              "X_Real_Ip:'',X-Real_Ip:'',X_Real-Ip:''}}}");
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (reserved_headers_has_scopes(plan, i)) {
            json_emit(j, "?:{headers:{", J(traefik_scopes_name(plan, i)));
            json_emit(j, "customRequestHeaders:{?:?}}}", J(FORMAT_SCOPES_HEADER),
                      J(reserved_headers_scopes(plan, plan->routes[i].route)));
        }
        if (route_moves(plan->routes[i].route)) {
            json_emit(j, "?:{replacePathRegex:{", J(format_route_id(plan, i)));
            route_encoded_regex(format_scratch(plan), plan->routes[i].route, "");
            json_emit(j, "regex:?", J(plan->scratch));
            json_emit(j, "replacement:?}}",
                      J(format_replacement(plan, plan->routes[i].route, "$1")));
        }
    }
    json_obj_end(j);
}

/* ---- services ---- */

/* Returns true if no earlier route has the same upstream and timeout. */
static bool traefik_is_first_of_service(const struct gateway_plan *plan, unsigned i)
{
    unsigned first = plan->routes[i].upstream->first;
    while (first < i &&
           plan->routes[first].route->timeout_ms != plan->routes[i].route->timeout_ms) {
        first = plan->routes[first].next;
    }
    return first == i;
}

static bool traefik_needs_transport(const struct gateway_plan *plan, unsigned i)
{
    return plan->routes[i].upstream->scheme == ROUTE_HTTPS ||
           plan->routes[i].route->timeout_ms != 0;
}

static void traefik_put_load_balancer(const struct gateway_plan *plan,
                                      struct json *j,
                                      unsigned i,
                                      const struct route_backend *backends,
                                      unsigned n)
{
    static const char *const schemes[] = {"http://", "https://", "h2c://"};
    json_emit(
        j, "{loadBalancer:{serversTransport:?,servers:[",
        traefik_needs_transport(plan, i) ? J(traefik_service_name(plan, i)) : J(SHARED_TRANSPORT));
    for (unsigned k = 0; k < n; k++) {
        struct buf *url = format_scratch(plan);
        buf_add_str(url, schemes[plan->routes[i].upstream->scheme]);
        format_add_address(url, &backends[k]);
        json_emit(j, "{url:?}", J(url));
    }
    json_emit(j, "]}}");
}

static void traefik_put_service(const struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct planned_upstream *u = plan->routes[i].upstream;
    json_emit(j, "?:", J(traefik_service_name(plan, i)));
    if (format_has_equal_weights(u)) {
        traefik_put_load_balancer(plan, j, i, u->backends, u->n_backends);
        return;
    }
    json_emit(j, "{weighted:{services:[");
    for (unsigned k = 0; k < u->n_backends; k++) {
        buf_printf(traefik_service_name(plan, i), "*%u", k);
        json_emit(j, "{name:?,weight:?}", J(plan->scratch),
                  J(route_backend_weight(&u->backends[k])));
    }
    json_emit(j, "]}}");
    for (unsigned k = 0; k < u->n_backends; k++) {
        buf_printf(traefik_service_name(plan, i), "*%u", k);
        json_emit(j, "?:", J(plan->scratch));
        traefik_put_load_balancer(plan, j, i, &u->backends[k], 1);
    }
}

/* Writes the last members of a transport, and closes it. By default, Traefik waits 30 s for a
 * connection, and a transport keeps only two idle connections to an instance. Node.js closes an
 * idle connection after 5 s, so Traefik closes it earlier. */
static void traefik_close_transport(const struct gateway_plan *plan,
                                    struct json *j,
                                    uint32_t timeout_ms)
{
    json_emit(j,
              "maxIdleConnsPerHost:200,"
              "forwardingTimeouts:{dialTimeout:'2s',idleConnTimeout:'4s'");
    if (timeout_ms != 0) {
        buf_printf(format_scratch(plan), "%ums", timeout_ms);
        json_emit(j, "responseHeaderTimeout:?", J(plan->scratch));
    }
    json_emit(j, "}}");
}

static void traefik_put_transport(struct gateway_plan *plan, struct json *j, unsigned i)
{
    const struct planned_upstream *u = plan->routes[i].upstream;
    json_emit(j, "?:{", J(traefik_service_name(plan, i)));
    if (u->scheme == ROUTE_HTTPS) {
        json_emit(j, "serverName:?,insecureSkipVerify:?", J(route_tls_common_name(plan, u)),
                  J_BOOL(u->verify_none));
        if (plan->options.ca_file.len > 0) {
            json_emit(j, "rootCAs:[?]", J(plan->options.ca_file));
        }
    }
    traefik_close_transport(plan, j, plan->routes[i].route->timeout_ms);
}

static void traefik_put_services(struct gateway_plan *plan, struct json *j)
{
    bool lists_any = false;
    json_emit(j, "services:{");
    if (!plan->options.is_inline) {
        json_emit(j, "?:{loadBalancer:{servers:[]}}", J(EMPTY_SERVICE));
    }
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (gateway_plan_lists(plan, plan->routes[i].upstream) &&
            traefik_is_first_of_service(plan, i)) {
            traefik_put_service(plan, j, i);
            lists_any = true;
        }
    }
    if (!lists_any) {
        json_obj_end(j);
        return;
    }
    json_emit(j, "},serversTransports:{?:{", J(SHARED_TRANSPORT));
    traefik_close_transport(plan, j, 0);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (gateway_plan_lists(plan, plan->routes[i].upstream) &&
            traefik_needs_transport(plan, i) && traefik_is_first_of_service(plan, i)) {
            traefik_put_transport(plan, j, i);
        }
    }
    json_obj_end(j);
}

void traefik_render(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    if (plan->n_routes == 0) { /* Traefik rejects an empty section */
        json_emit(&j, "{}");
        return;
    }
    json_emit(&j, "{http:{");
    traefik_put_routers(plan, &j);
    traefik_put_middlewares(plan, &j);
    traefik_put_services(plan, &j);
    json_emit(&j, "}}");
}
