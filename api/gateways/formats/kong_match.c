/* For a host that some route names, every route that takes it and may come before the last such
 * route is written with it. So among the routes that name this host all are in our order; likewise
 * for hosts with "*", and for methods. What comes later is tried later anyhow. */
#include "api/gateways/formats/kong.h"

#include <stdlib.h>

#include "api/gateways/route_address.h"
#include "api/gateways/route_json.h"
#include "api/json/render.h"

enum { ALL_METHODS = (1U << ROUTE_VERBS) - 1 };

static bool is_wild(struct slice host)
{
    return host.p[0] == '*';
}

bool kong_takes_host(struct slice s)
{
    const bool v6 = s.len > 0 && memchr(s.p, ':', s.len) != NULL;
    bool letter = false;
    for (size_t i = 0; i < s.len; i++) {
        const char c = slice_lower(s.p[i]);
        const bool ends = i + 1 == s.len || s.p[i + 1] == '.';
        letter = letter || (c >= 'a' && c <= 'z') || c == '-' || c == '_';
        if ((c == '-' && ends) || (c == '.' && (v6 || i == 0 || (ends && i + 1 < s.len)))) {
            return false; /* "::ffff:10.0.0.1" neither */
        }
    }
    return route_address_is_valid(s) && (letter || route_address_is_ip(s));
}

static bool takes_host_of_route(struct slice host)
{
    const size_t star = is_wild(host) ? 2 : 0; /* "*." */
    return kong_takes_host(slice_of(host.p + star, host.len - star));
}

/* Each of the sorted @all once, if it is @wild and Kong takes it. */
static struct reg_list distinct_hosts(struct rendering *g,
                                      const struct slice *all,
                                      unsigned n,
                                      bool wild)
{
    struct reg_list_builder lb;
    struct buf *b = api_buf(g->r);
    reg_list_begin(&lb, b);
    for (unsigned i = 0; i < n; i++) {
        if (is_wild(all[i]) == wild && takes_host_of_route(all[i]) &&
            (i == 0 || !slice_eq(all[i], all[i - 1]))) {
            reg_list_add(&lb, all[i]);
        }
    }
    struct reg_list out = reg_list_end(&lb);
    g->scratch->failed = g->scratch->failed || !buf_ok(b);
    return buf_ok(b) ? out : (struct reg_list){slice_of(NULL, 0)};
}

void kong_order_set_hosts(struct rendering *g, struct kong_order *o, struct buf *b)
{
    const unsigned n = buf_ok(b) ? (unsigned)(b->len / sizeof(struct slice)) : 0;
    struct slice *all = (struct slice *)(void *)b->p;
    if (n > 0) {
        qsort(all, n, sizeof *all, slice_order);
    }
    o->whole = distinct_hosts(g, all, n, false);
    o->wild = distinct_hosts(g, all, n, true);
    g->scratch->failed = g->scratch->failed || !buf_ok(b);
}

static void find_hosts(struct rendering *g, struct kong_order *o)
{
    struct buf *b = api_buf(g->r);
    struct slice host;
    for (unsigned i = 0; i < g->n; i++) {
        struct rd it = reg_list_iter(g->routes[i]->hosts);
        while (reg_list_next(&it, &host)) {
            buf_add(b, &host, sizeof host);
            o->hosts_end = i + 1;
        }
        o->methods_end = g->routes[i]->methods != 0 ? i + 1 : o->methods_end;
    }
    kong_order_set_hosts(g, o, b);
}

bool kong_route_is_protected(const struct rendering *g, unsigned i)
{
    return g->denied[i] || (g->routes[i]->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0);
}

/* Each route has a number of its own while there are enough; then those that only their names put
 * into an order share one. */
static const unsigned *find_priorities(struct rendering *g)
{
    unsigned *out = api_alloc(g->r, (g->n + 1) * sizeof *out);
    unsigned next = 1;
    for (unsigned i = g->n; i-- > 0;) {
        const bool same = g->n > KONG_PRIORITY_MAX && i + 1 < g->n &&
                          reg_route_rank(g->routes[i]) == reg_route_rank(g->routes[i + 1]);
        next += i + 1 < g->n && !same ? 1 : 0;
        if (next > KONG_PRIORITY_MAX) {
            route_lossy(g, "priority");
            next = KONG_PRIORITY_MAX;
        }
        out[i] = next;
    }
    return out;
}

void kong_order_find(struct rendering *g, struct kong_order *o)
{
    *o = (struct kong_order){.priorities = find_priorities(g)};
    find_hosts(g, o);
    const uint64_t hosts = reg_list_count(o->whole) + reg_list_count(o->wild);
    struct kong_way ways[KONG_WAYS_MAX];
    unsigned guarded = 0;
    unsigned copies = 0;
    for (unsigned i = 0; i < g->n; i++) {
        if (kong_route_is_protected(g, i)) {
            guarded += i < o->hosts_end ? 1 : 0;
        } else if (copies <= KONG_COPIES_MAX) {
            copies += kong_ways(g, o, i, ways) - 1;
        }
    }
    o->crowded = copies > KONG_COPIES_MAX || hosts * copies > KONG_HOSTS_MAX;
    o->closed = hosts * guarded > KONG_HOSTS_MAX;
    if (o->crowded) {
        route_lossy(g, "priority");
    }
}

/* Those of @hosts that the route takes; all of its own ones that Kong takes. */
static struct reg_list hosts_taken(struct rendering *g,
                                   const struct reg_route *route,
                                   struct reg_list hosts)
{
    const bool own = hosts.raw.p == route->hosts.raw.p;
    struct reg_list_builder lb;
    struct buf *b = api_buf(g->r);
    struct rd it = reg_list_iter(hosts);
    struct slice host;
    reg_list_begin(&lb, b);
    while (reg_list_next(&it, &host)) {
        if (own ? takes_host_of_route(host) : route_takes_host(route, host)) {
            reg_list_add(&lb, host);
        }
    }
    struct reg_list out = reg_list_end(&lb);
    g->scratch->failed = g->scratch->failed || !buf_ok(b);
    return buf_ok(b) ? out : (struct reg_list){slice_of(NULL, 0)};
}

static bool names_wild(const struct reg_route *route)
{
    struct rd it = reg_list_iter(route->hosts);
    struct slice host;
    while (reg_list_next(&it, &host)) {
        if (is_wild(host)) {
            return true;
        }
    }
    return false;
}

unsigned kong_ways(struct rendering *g,
                   const struct kong_order *o,
                   unsigned i,
                   struct kong_way ways[KONG_WAYS_MAX])
{
    const struct reg_route *route = g->routes[i];
    const bool any_host = reg_list_count(route->hosts) == 0;
    const bool guarded = kong_route_is_protected(g, i);
    const struct reg_list own = any_host ? route->hosts : hosts_taken(g, route, route->hosts);
    unsigned n = 0;
    if (!any_host && (reg_list_count(own) == 0 || (o->closed && !guarded))) {
        return 0;
    }
    ways[n++] = (struct kong_way){own, route->methods};
    if (i + 1 < o->hosts_end && (guarded || !o->crowded)) {
        if (any_host && reg_list_count(o->wild) > 0) {
            ways[n++] = (struct kong_way){o->wild, route->methods};
        }
        struct reg_list whole = any_host            ? o->whole
                                : names_wild(route) ? hosts_taken(g, route, o->whole)
                                                    : (struct reg_list){slice_of(NULL, 0)};
        if (reg_list_count(whole) > 0) {
            ways[n++] = (struct kong_way){whole, route->methods};
        }
    }
    if (route->methods == 0 && i + 1 < o->methods_end && (guarded || !o->crowded)) {
        for (unsigned k = n; k-- > 0;) { /* methods of other names are in none of them */
            ways[n + k] = (struct kong_way){ways[k].hosts, ALL_METHODS};
        }
        n *= 2;
    }
    return n;
}

/* ---- paths ---- */

static int by_service(const void *a, const void *b)
{
    const struct route_upstream *x = *(const struct route_upstream *const *)a;
    const struct route_upstream *y = *(const struct route_upstream *const *)b;
    return slice_cmp(x->service, y->service);
}

/* What may stand in a path and Kong leaves encoded, in the order of the codes. */
static const char coded_chars[] = "+,/:=@";
static const char codes[][3] = {"2B", "2C", "2F", "3A", "3D", "40"};

static uint8_t coded_of(const struct reg_route *r)
{
    uint8_t set = 0;
    for (unsigned i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        const bool there = memchr(r->path.p, coded_chars[i], r->path.len) != NULL;
        set = (uint8_t)(set | (there ? 1U << i : 0));
    }
    return set;
}

const uint8_t *kong_strict(struct rendering *g)
{
    const struct route_upstream **sorted = api_alloc(g->r, (g->n_upstreams + 1) * sizeof *sorted);
    uint8_t *guarded = api_alloc(g->r, g->n_upstreams + 1);
    uint8_t *strict = api_alloc(g->r, g->n + 1);
    for (unsigned u = 0; u < g->n_upstreams; u++) {
        sorted[u] = &g->upstreams[u];
        guarded[u] = 0;
    }
    for (unsigned i = 0; i < g->n; i++) {
        guarded[g->to[i] - g->upstreams] |=
            kong_route_is_protected(g, i) ? coded_of(g->routes[i]) : 0;
    }
    qsort(sorted, g->n_upstreams, sizeof *sorted, by_service);
    for (unsigned from = 0, to; from < g->n_upstreams; from = to) {
        uint8_t any = 0;
        for (to = from; to < g->n_upstreams && by_service(&sorted[from], &sorted[to]) == 0; to++) {
            any |= guarded[sorted[to] - g->upstreams];
        }
        for (unsigned u = from; u < to; u++) {
            guarded[sorted[u] - g->upstreams] = any;
        }
    }
    for (unsigned i = 0; i < g->n; i++) {
        strict[i] = kong_route_is_protected(g, i) ? 0 : guarded[g->to[i] - g->upstreams];
    }
    return strict;
}

/* "|%[^23]|%2[^F]|%3[^A])": a "%" that does not begin one of the codes in @strict. */
static void add_other_codes(struct buf *b, uint8_t strict)
{
    char first[4] = "";
    size_t n = 0;
    for (unsigned i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        if ((strict & 1U << i) != 0 && (n == 0 || first[n - 1] != codes[i][0])) {
            first[n++] = codes[i][0];
        }
    }
    buf_printf(b, "|%%[^%s]", first);
    for (size_t k = 0; k < n; k++) {
        buf_printf(b, "|%%%c[^", first[k]);
        for (unsigned i = 0; i < sizeof codes / sizeof codes[0]; i++) {
            if ((strict & 1U << i) != 0 && codes[i][0] == first[k]) {
                buf_add_char(b, codes[i][1]);
            }
        }
        buf_add_char(b, ']');
    }
    buf_add_char(b, ')');
}

/* What takes "%" in the expression @re takes it no more where a code of @strict begins. Only "."
 * and "[^...]" do. */
static void add_strict(struct buf *b, struct slice re, uint8_t strict)
{
    for (size_t i = 0; i < re.len; i++) {
        const char c = re.p[i];
        const char *close = c == '[' ? memchr(re.p + i, ']', re.len - i) : NULL;
        const size_t n = close != NULL ? (size_t)(close - re.p) - i : 0;
        if (c == '\\' && i + 1 < re.len) {
            buf_add(b, re.p + i++, 2);
        } else if (c == '.' || (close != NULL && re.p[i + 1] == '^')) {
            buf_add_str(b, "(?:");
            buf_add(b, c == '.' ? "[^" : re.p + i, c == '.' ? 2 : n);
            buf_add_str(b, "%]");
            add_other_codes(b, strict);
            i += n;
        } else {
            buf_add(b, re.p + i, n + 1);
            i += n;
        }
    }
}

/* An expression for the whole path of @route. */
static void add_regex(struct rendering *g,
                      struct buf *b,
                      const struct reg_route *route,
                      uint8_t strict)
{
    struct buf *re = api_buf(g->r);
    route_regex(re, route, route_moves(route) ? "" : NULL);
    if (strict != 0 && buf_ok(re)) {
        add_strict(b, slice_of(re->p + 1, re->len - 1), strict);
    } else if (buf_ok(re)) {
        buf_add(b, re->p + 1, re->len - 1);
    }
    b->failed = b->failed || !buf_ok(re);
}

/* ---- fields ---- */

/* "~" stands in the place of "^", which is understood. "//" Kong refuses, even where one of them
 * may be missing. */
static void kong_put_path(struct rendering *g,
                          struct json *j,
                          const struct reg_route *route,
                          uint8_t strict)
{
    struct buf *re = api_buf(g->r);
    struct buf *b = g->scratch;
    add_regex(g, re, route, strict);
    b->len = 0;
    buf_add_char(b, '~');
    for (size_t i = 0; i < re->len; i++) {
        const bool again = i > 0 && re->p[i] == '/' && re->p[i - 1] == '/';
        buf_add(b, again ? "\\x2F" : re->p + i, again ? 4 : 1);
    }
    b->failed = b->failed || !buf_ok(re);
    json_str(j, buf_slice(b));
}

void kong_put_fields(struct rendering *g,
                     struct json *j,
                     const struct reg_route *route,
                     uint8_t strict,
                     const struct kong_way *way,
                     unsigned priority)
{
    json_key(j, "paths");
    json_arr(j);
    kong_put_path(g, j, route, strict);
    json_arr_end(j);
    if (way->methods != 0) {
        json_key(j, "methods");
        route_methods_json(j, way->methods);
    }
    if (reg_list_count(way->hosts) > 0) {
        json_key(j, "hosts");
        render_strings(j, way->hosts);
    }
    json_put_u64(j, "regex_priority", priority);
}

/* ---- expressions ---- */

static void kong_add_methods(struct buf *b, uint16_t methods)
{
    const char *before = "(";
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((methods & 1U << i) != 0) {
            buf_printf(b, "%shttp.method == \"%s\"", before, route_verbs[i]);
            before = " || ";
        }
    }
    buf_add_str(b, methods != 0 ? ") && " : "");
}

/* A dot at the end of a host changes nothing. */
static void kong_add_hosts(struct buf *b, struct reg_list hosts)
{
    const char *before = "(";
    struct rd it = reg_list_iter(hosts);
    struct slice host;
    while (reg_list_next(&it, &host)) {
        const bool wild = is_wild(host);
        const struct slice name = wild ? slice_of(host.p + 1, host.len - 1) : host;
        for (int dot = 0; dot < 2; dot++) {
            buf_printf(b, "%slower(http.host) %s \"", before, wild ? "=^" : "==");
            buf_add_slice(b, name);
            buf_add_str(b, dot == 0 ? "\"" : ".\"");
            before = " || ";
        }
    }
    buf_add_str(b, reg_list_count(hosts) > 0 ? ") && " : "");
}

void kong_put_expression(struct rendering *g, struct json *j, unsigned i, uint8_t strict)
{
    const struct reg_route *route = g->routes[i];
    const bool whole = !route_moves(route) && route->match == ROUTE_EXACT;
    struct buf *b = g->scratch;
    b->len = 0;
    kong_add_methods(b, route->methods);
    kong_add_hosts(b, route->hosts);
    if (whole || (!route_moves(route) && strict == 0 && route->match == ROUTE_PREFIX)) {
        buf_printf(b, "http.path %s \"", whole ? "==" : "^=");
        buf_add_slice(b, route->path);
        buf_add_char(b, '"');
    } else {
        buf_add_str(b, "http.path ~ r#\"^"); /* no text of a route ends it */
        add_regex(g, b, route, strict);
        buf_add_str(b, "\"#");
    }
    json_key(j, "expression");
    json_str(j, buf_slice(b));
    json_put_i64(j, "priority", g->priorities != NULL ? g->priorities[i] : (int64_t)(g->n - i));
}
