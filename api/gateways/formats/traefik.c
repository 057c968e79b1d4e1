/* Traefik: what its HTTP provider polls. Priorities go down with our order.
 *
 * A service is there once for each timeout of routes to it, as Traefik has that in the transport of
 * a service: "orders", "orders+1500ms". Where weights differ each instance is a service of its own,
 * "orders*0", for only these have weights in all versions. With endpoints=discovery the services
 * are those of its own consulcatalog provider, under the names that it gives them. */
#include <stdio.h>

#include "api/gateways/route_encoded.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_tls.h"

/* The middleware before routes that Traefik cannot protect. It answers 403. */
#define DENIED "rollcall-denied"
/* ... before all others: what could not reach an instance is tried at another. */
#define RETRY "rollcall-retry"
/* The router of what no service is to see. */
#define DOTS "rollcall-dots"

/* OR over @n items: (Method(`GET`) || Method(`POST`)), which versions 2 and 3 read alike. */
static void traefik_add_methods(struct buf *b, uint16_t methods)
{
    const char *separator = "(";
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((methods & 1U << i) != 0) {
            buf_add_str(b, separator);
            buf_add_slice(b, SLICE_LIT("Method(`"));
            buf_add_str(b, route_verbs[i]);
            buf_add_slice(b, SLICE_LIT("`)"));
            separator = " || ";
        }
    }
    buf_add_slice(b, SLICE_LIT(") && "));
}

static void traefik_add_hosts(struct buf *b, struct reg_list hosts)
{
    struct rd it = reg_list_iter(hosts);
    struct slice h;
    const char *separator = "(";
    for (; reg_list_next(&it, &h); separator = " || ") {
        buf_add_str(b, separator);
        if (h.p[0] != '*') {
            buf_add_slice(b, SLICE_LIT("Host(`"));
            buf_add_slice(b, h);
            buf_add_slice(b, SLICE_LIT("`)"));
            continue;
        }
        buf_add_slice(b, SLICE_LIT("HostRegexp(`^.+"));
        for (size_t i = 1; i < h.len; i++) {
            buf_add_str(b, h.p[i] == '.' ? "\\" : "");
            buf_add_char(b, h.p[i]);
        }
        buf_add_slice(b, SLICE_LIT("$`)"));
    }
    buf_add_slice(b, SLICE_LIT(") && "));
}

static void traefik_add_rule(struct buf *b, const struct reg_route *r)
{
    if (r->methods != 0) {
        traefik_add_methods(b, r->methods);
    }
    if (reg_list_count(r->hosts) > 0) {
        traefik_add_hosts(b, r->hosts);
    }
    if (!route_encoded_needs_regex(r)) {
        buf_add_str(b, r->match == ROUTE_EXACT ? "Path(`" : "PathPrefix(`");
        buf_add_slice(b, r->path);
    } else {
        buf_add_slice(b, SLICE_LIT("PathPrefix(`")); /* what it does not take costs less so */
        buf_add_slice(b, route_encoded_front(r));
        buf_add_slice(b, SLICE_LIT("`) && PathRegexp(`"));
        route_encoded_regex(b, r, NULL);
    }
    buf_add_slice(b, SLICE_LIT("`)"));
}

/* The consulcatalog provider joins runs of letters and digits by "-", so that "a_b" and "a-b" are
 * one service there. */
static void traefik_add_catalog_name(struct rendering *g, struct buf *b, struct slice service)
{
    const size_t from = b->len;
    bool gap = false;
    for (size_t i = 0; i < service.len; i++) {
        char l = slice_lower(service.p[i]);
        bool plain = (l >= 'a' && l <= 'z') || (l >= '0' && l <= '9') || (l & 0x80) != 0;
        if (plain) {
            buf_add_str(b, gap && b->len > from ? "-" : "");
            buf_add_char(b, service.p[i]);
        }
        gap = !plain;
    }
    if (buf_ok(b) && !slice_eq(slice_of(b->p + from, b->len - from), service)) {
        route_lossy(g, "name");
    }
    buf_add_slice(b, SLICE_LIT("@consulcatalog"));
}

static void traefik_put(struct json *j, const char *key, struct slice value)
{
    json_key(j, key);
    json_str(j, value);
}

/* ---- routers ---- */

static void traefik_add_service_name(struct buf *b,
                                     const struct route_upstream *u,
                                     uint32_t timeout_ms)
{
    const size_t from = b->len;
    buf_add_slice(b, u->name);
    route_shorten(b, from, 200); /* Traefik takes no key of more than 1,000 or so */
    if (timeout_ms != 0) {
        buf_printf(b, "+%ums", timeout_ms);
    }
}

/* @auth: what authenticates before the service sees a request; empty: nothing. */
static void traefik_put_middlewares(struct rendering *g,
                                    struct json *j,
                                    unsigned i,
                                    struct slice auth,
                                    struct buf *b)
{
    json_key(j, "middlewares");
    json_arr(j);
    if (auth.len > 0) {
        json_str(j, auth);
    }
    if (route_moves(g->routes[i])) {
        b->len = 0;
        route_id(b, g, i);
        json_str(j, buf_slice(b));
    }
    json_cstr(j, RETRY);
    json_arr_end(j);
}

static void traefik_tell_lossy(struct rendering *g, unsigned i)
{
    const struct reg_route *r = g->routes[i];
    if (g->denied[i] || r->auth == ROUTE_AUTH_OPTIONAL) {
        route_lossy(g, "auth");
    }
    if (!g->instances && r->timeout_ms != 0) {
        route_lossy(g, "timeout");
    }
    if (!g->instances && r->subset.len > 0) {
        route_lossy(g, "subset");
    }
    if (!g->instances && r->port.len > 0) {
        route_lossy(g, "port");
    }
    if (!g->instances && g->to[i]->zoned && api_caller_zone(g->r).len > 0) {
        route_lossy(g, "zone"); /* its catalog provider queries without ?passing */
    }
    if (!g->instances && r->scheme != ROUTE_HTTP) {
        route_lossy(g, "scheme");
    }
}

/* Routers come in the order of our routes, and behind each there is room for one more. */
static void traefik_put_router(struct rendering *g,
                               struct json *j,
                               unsigned i,
                               struct slice auth,
                               bool closed)
{
    struct buf *b = g->scratch;
    const struct reg_route *r = g->routes[i];
    b->len = 0;
    route_id(b, g, i);
    buf_add_str(b, closed ? "+closed" : "");
    json_key_slice(j, buf_slice(b));
    json_obj(j);
    b->len = 0;
    traefik_add_rule(b, r);
    traefik_put(j, "rule", buf_slice(b));
    json_put_u64(j, "priority", 2 * (g->n - i) + (closed ? 0 : 1));
    b->len = 0;
    if (g->instances) {
        traefik_add_service_name(b, g->to[i], r->timeout_ms);
    } else {
        traefik_add_catalog_name(g, b, r->service);
    }
    traefik_put(j, "service", buf_slice(b));
    traefik_put_middlewares(g, j, i, auth, b);
    json_obj_end(j);
}

static void traefik_put_route(struct rendering *g, struct json *j, unsigned i)
{
    const struct slice closed = SLICE_LIT(DENIED);
    const bool protected = g->routes[i]->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0;
    traefik_put_router(g, j, i,
                       g->denied[i] ? closed
                       : protected  ? g->auth
                                    : slice_of(NULL, 0),
                       false);
    if (protected && !g->denied[i]) {
        /* A router whose middleware does not exist is none, and a broader one would take over. */
        traefik_put_router(g, j, i, closed, true);
    }
    traefik_tell_lossy(g, i);
}

/* What Traefik's own clean-up of paths leaves, more of it in older versions, a service may take for
 * the way up, past a route that is protected. */
static void traefik_put_dots(const struct rendering *g, struct json *j)
{
    json_key(j, DOTS);
    json_obj(j);
    json_put_cstr(j, "rule", "PathRegexp(`(?i)//|(/|%2f|%5c)([.]|%2e)([.]|%2e)?(/|%2f|%5c|$)`)");
    json_put_u64(j, "priority", 2 * g->n + 2);
    json_put_cstr(j, "service", "noop@internal");
    json_key(j, "middlewares");
    json_arr(j);
    json_cstr(j, DENIED);
    json_arr_end(j);
    json_obj_end(j);
}

/* ---- middlewares ---- */

static void traefik_put_rewrite(struct rendering *g, struct json *j, unsigned i, struct buf *b)
{
    const struct reg_route *r = g->routes[i];
    b->len = 0;
    route_id(b, g, i);
    json_key_slice(j, buf_slice(b));
    json_obj(j);
    json_obj_member(j, "replacePathRegex");
    b->len = 0;
    route_encoded_regex(b, r, "");
    traefik_put(j, "regex", buf_slice(b));
    b->len = 0;
    route_add_target(b, r);
    buf_add_str(b, route_moves_to_one(r) ? "" : "$1");
    traefik_put(j, "replacement", buf_slice(b));
    json_obj_end(j);
    json_obj_end(j);
}

static void traefik_put_all_middlewares(struct rendering *g, struct json *j, struct buf *b)
{
    json_obj_member(j, "middlewares");
    json_key(j, DENIED); /* nobody has this address */
    json_raw(j, SLICE_LIT("{\"ipAllowList\":{\"sourceRange\":[\"255.255.255.255/32\"]}}"));
    json_key(j, RETRY);
    json_raw(j, SLICE_LIT("{\"retry\":{\"attempts\":4}}"));
    for (unsigned i = 0; i < g->n; i++) {
        if (route_moves(g->routes[i])) {
            traefik_put_rewrite(g, j, i, b);
        }
    }
    json_obj_end(j);
}

/* ---- services ---- */

/* Call @put for each service that routes lead to: an upstream, with one of their timeouts. */
static void traefik_each_service(struct rendering *g,
                                 struct json *j,
                                 void (*each)(struct rendering *g,
                                              struct json *j,
                                              const struct route_upstream *u,
                                              uint32_t timeout_ms))
{
    for (unsigned i = 0; i < g->n; i++) {
        const struct route_upstream *u = g->to[i];
        unsigned k = u->first;
        while (k < i && g->routes[k]->timeout_ms != g->routes[i]->timeout_ms) {
            k = g->next[k];
        }
        if (k == i) {
            each(g, j, u, g->routes[i]->timeout_ms);
        }
    }
}

static bool traefik_needs_transport(const struct route_upstream *u, uint32_t timeout_ms)
{
    return u->scheme == ROUTE_HTTPS || timeout_ms != 0;
}

/* Instances @from to @to. */
static void traefik_put_balancer(struct rendering *g,
                                 struct json *j,
                                 const struct route_upstream *u,
                                 uint32_t timeout_ms,
                                 unsigned from,
                                 unsigned to)
{
    static const char *const schemes[] = {"http://", "https://", "h2c://"};
    struct buf *b = g->scratch;
    json_obj(j);
    json_obj_member(j, "loadBalancer");
    if (traefik_needs_transport(u, timeout_ms)) {
        b->len = 0;
        traefik_add_service_name(b, u, timeout_ms);
        traefik_put(j, "serversTransport", buf_slice(b));
    }
    json_key(j, "servers");
    json_arr(j);
    for (unsigned i = from; i < to; i++) {
        b->len = 0;
        buf_add_str(b, schemes[u->scheme]);
        route_address(b, &u->backends[i]);
        json_obj(j);
        traefik_put(j, "url", buf_slice(b));
        json_obj_end(j);
    }
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

static bool traefik_same_weights(const struct route_upstream *u)
{
    for (unsigned i = 1; i < u->n_backends; i++) {
        if (u->backends[i].weight != u->backends[0].weight) {
            return false;
        }
    }
    return true;
}

static void traefik_put_service(struct rendering *g,
                                struct json *j,
                                const struct route_upstream *u,
                                uint32_t timeout_ms)
{
    struct buf *b = g->scratch;
    b->len = 0;
    traefik_add_service_name(b, u, timeout_ms);
    json_key_slice(j, buf_slice(b));
    if (traefik_same_weights(u)) {
        traefik_put_balancer(g, j, u, timeout_ms, 0, u->n_backends);
        return;
    }
    json_obj(j);
    json_obj_member(j, "weighted");
    json_key(j, "services");
    json_arr(j);
    for (unsigned i = 0; i < u->n_backends; i++) {
        b->len = 0;
        traefik_add_service_name(b, u, timeout_ms);
        buf_printf(b, "*%u", i);
        json_obj(j);
        traefik_put(j, "name", buf_slice(b));
        json_put_i64(j, "weight", u->backends[i].weight > 0 ? u->backends[i].weight : 1);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
    for (unsigned i = 0; i < u->n_backends; i++) {
        b->len = 0;
        traefik_add_service_name(b, u, timeout_ms);
        buf_printf(b, "*%u", i);
        json_key_slice(j, buf_slice(b));
        traefik_put_balancer(g, j, u, timeout_ms, i, i + 1);
    }
}

static void traefik_put_transport(struct rendering *g,
                                  struct json *j,
                                  const struct route_upstream *u,
                                  uint32_t timeout_ms)
{
    struct buf *b = g->scratch;
    if (!traefik_needs_transport(u, timeout_ms)) {
        return;
    }
    b->len = 0;
    traefik_add_service_name(b, u, timeout_ms);
    json_key_slice(j, buf_slice(b));
    json_obj(j);
    if (u->scheme == ROUTE_HTTPS) {
        traefik_put(j, "serverName", route_tls_common_name(g, u));
        json_put_bool(j, "insecureSkipVerify", u->verify_none);
        if (g->ca_file.len > 0) {
            json_key(j, "rootCAs");
            json_arr(j);
            json_str(j, g->ca_file);
            json_arr_end(j);
        }
    }
    if (timeout_ms != 0) {
        char text[32];
        (void)snprintf(text, sizeof text, "%ums", timeout_ms);
        json_obj_member(j, "forwardingTimeouts");
        json_put_cstr(j, "responseHeaderTimeout", text);
        json_obj_end(j);
    }
    json_obj_end(j);
}

static void traefik_put_all_services(struct rendering *g, struct json *j)
{
    bool transports = false;
    json_obj_member(j, "services");
    traefik_each_service(g, j, traefik_put_service);
    json_obj_end(j);
    for (unsigned i = 0; i < g->n; i++) {
        transports = transports || traefik_needs_transport(g->to[i], g->routes[i]->timeout_ms);
    }
    if (transports) {
        json_obj_member(j, "serversTransports");
        traefik_each_service(g, j, traefik_put_transport);
        json_obj_end(j);
    }
}

void route_to_traefik(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    struct buf *b = g->scratch;
    json_obj(&j);
    if (g->n > 0) { /* Traefik refuses sections that are there and empty */
        json_obj_member(&j, "http");
        json_obj_member(&j, "routers");
        traefik_put_dots(g, &j);
        for (unsigned i = 0; i < g->n; i++) {
            traefik_put_route(g, &j, i);
        }
        json_obj_end(&j);
        traefik_put_all_middlewares(g, &j, b);
        if (g->instances) {
            traefik_put_all_services(g, &j);
        }
        json_obj_end(&j);
    }
    json_obj_end(&j);
}
