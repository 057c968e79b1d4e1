/* Envoy: the table of routes.
 *
 * Each host has a table of its own, with the routes that take it in our order. Envoy goes through
 * such a list from its start, at some 200 ns a route. So a longer one is cut up by the text with
 * which the paths of its routes begin:
 *
 *     /a/      the routes that begin so, and those of /
 *     /a/b/    the routes that begin so, and those of /a/ and /
 *     /        ...
 *
 * Envoy finds the longest text that a path begins with, then goes through that list.
 *
 * Before all routes stands what Envoy's own clean-up of paths leaves: dots beside an encoded slash,
 * which a service may take for the way up, past a route that is protected. */
#include <stdlib.h>
#include <string.h>

#include "api/gateways/formats/envoy.h"
#include "api/gateways/route_encoded.h"

enum {
    TABLE_SIZE_MAX = 64 * 1024 * 1024,
    /* When the tables of all hosts would hold more routes than so together, or take longer to make,
     * there is one table, and a route names its hosts. */
    HOST_ROUTES_MAX = 200 * 1000,
    HOST_LOOKS_MAX = 50 * 1000 * 1000,
    LIST_SHORT = 32, /* it is not cut up */
    FRONT_PARTS = 8, /* of a path are looked at to find shorter fronts */
    LIST_GROWTH = 4  /* nor if the parts had more than so many times its routes */
};

/* What stands in each host's table: dots beside an encoded slash are refused, and what could not
 * reach an instance is tried at another. */
#define ROUTE_DOTS                                                   \
    "{\"name\":\"rollcall\",\"match\":{\"safe_regex\":{\"regex\":\"" \
    "(?i).*(/|%2f|%5c)([.]|%2e)([.]|%2e)?(/|%2f|%5c|$).*"            \
    "\"}},\"direct_response\":{\"status\":400}}"
/* Without it the filter of ?auth_by= would answer what no route takes. */
#define ROUTE_NONE "\"match\":{\"prefix\":\"/\"},\"direct_response\":{\"status\":404}"
#define RETRY_POLICY                                                                       \
    "{\"retry_on\":\"connect-failure,refused-stream\",\"num_retries\":2,"                  \
    "\"host_selection_retry_max_attempts\":3,\"retry_host_predicate\":[{"                  \
    "\"name\":\"envoy.retry_host_predicates.previous_hosts\",\"typed_config\":{\"@type\":" \
    "\"" ENVOY_TYPE("extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate") "\"}}]}"

/* A route of the table that is written, and the text with which its paths begin. */
struct envoy_entry {
    struct slice front;
    unsigned route;
};

/* Entries with one front; those whose front is a part of it lie below it on a stack. */
struct envoy_group {
    struct slice front;
    const struct envoy_entry *first;
    unsigned n;
    unsigned n_all; /* with those below */
};

static int envoy_by_front(const void *a, const void *b)
{
    const struct envoy_entry *x = a;
    const struct envoy_entry *y = b;
    const int order = slice_cmp(x->front, y->front);
    return order != 0 ? order : (x->route > y->route) - (x->route < y->route);
}

static int envoy_by_number(const void *a, const void *b)
{
    const unsigned x = *(const unsigned *)a;
    const unsigned y = *(const unsigned *)b;
    return (x > y) - (x < y);
}

/* Do few entries begin with @front, as the one at @at does? They stand side by side. */
static bool envoy_few_begin(const struct envoy_entry *entries,
                            unsigned n,
                            unsigned at,
                            struct slice front)
{
    unsigned from = at;
    unsigned to = at + 1;
    while (from > 0 && to - from <= LIST_SHORT && slice_starts(entries[from - 1].front, front)) {
        from--;
    }
    while (to < n && to - from <= LIST_SHORT && slice_starts(entries[to].front, front)) {
        to++;
    }
    return to - from <= LIST_SHORT;
}

/* A shorter front for the entry at @at, which few share, so that there are fewer lists. */
static struct slice envoy_short_front(const struct envoy_entry *entries, unsigned n, unsigned at)
{
    const struct slice front = entries[at].front;
    unsigned parts = 0;
    for (size_t i = 0; i < front.len && parts < FRONT_PARTS; i++) {
        const struct slice part = slice_of(front.p, i + 1);
        if (front.p[i] == '/' && parts++ > 0 && envoy_few_begin(entries, n, at, part)) {
            return part;
        }
    }
    return front;
}

/* @all: routes name their hosts. */
static void envoy_put_list(struct rendering *g,
                           struct json *j,
                           const unsigned *routes,
                           size_t n,
                           bool all)
{
    json_arr_member(j, "routes");
    json_raw(j, SLICE_LIT(ROUTE_DOTS));
    for (size_t i = 0; i < n; i++) {
        envoy_put_route(g, j, routes[i], all);
    }
    if (g->auth.len > 0) {
        json_obj(j);
        buf_add_str(j->b, ROUTE_NONE);
        j->comma = true;
        envoy_put_open(j, g->auth);
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* The same as what a matcher does. */
static void envoy_put_list_action(struct rendering *g,
                                  struct json *j,
                                  const unsigned *routes,
                                  size_t n,
                                  bool all)
{
    json_obj_member(j, "action");
    json_put_cstr(j, "name", "routes");
    json_obj_member(j, "typed_config");
    json_put_cstr(j, "@type", ENVOY_TYPE("config.route.v3.RouteList"));
    envoy_put_list(g, j, routes, n, all);
    json_obj_end(j);
    json_obj_end(j);
}

/* The routes of a front and of all that are a part of it, in our order. */
static void envoy_put_group(struct rendering *g,
                            struct json *j,
                            const struct envoy_group *stack,
                            unsigned depth,
                            unsigned *routes,
                            bool all)
{
    unsigned n = 0;
    for (unsigned d = 0; d < depth; d++) {
        for (unsigned i = 0; i < stack[d].n; i++) {
            routes[n++] = stack[d].first[i].route;
        }
    }
    qsort(routes, n, sizeof *routes, envoy_by_number);
    json_key_slice(j, stack[depth - 1].front);
    json_obj(j);
    envoy_put_list_action(g, j, routes, n, all);
    json_obj_end(j);
}

/* Go through the groups of @entries, which are sorted. With @j each is written; returns how many
 * routes they have together. */
static size_t envoy_each_group(struct rendering *g,
                               struct json *j,
                               const struct envoy_entry *entries,
                               unsigned n,
                               unsigned *routes,
                               bool all)
{
    struct envoy_group stack[ROUTE_PATH_MAX + 1]; /* each front is longer than the one below */
    unsigned depth = 0;
    size_t total = 0;
    for (unsigned i = 0; i < n;) {
        struct envoy_group group = {.front = entries[i].front, .first = &entries[i]};
        while (i < n && slice_eq(entries[i].front, group.front)) {
            group.n++;
            i++;
        }
        while (depth > 0 && !slice_starts(group.front, stack[depth - 1].front)) {
            depth--;
        }
        group.n_all = group.n + (depth > 0 ? stack[depth - 1].n_all : 0);
        total += group.n_all;
        stack[depth++] = group;
        if (j != NULL) {
            envoy_put_group(g, j, stack, depth, routes, all);
        }
    }
    return total;
}

static void envoy_put_matcher(struct rendering *g,
                              struct json *j,
                              const struct envoy_entry *entries,
                              unsigned n,
                              unsigned *routes,
                              bool all)
{
    json_obj_member(j, "matcher");
    json_obj_member(j, "matcher_tree");
    json_key(j, "input");
    json_raw(j,
             SLICE_LIT("{\"name\":\"path\",\"typed_config\":{\"@type\":\"" ENVOY_TYPE(
                 "type.matcher.v3.HttpRequestHeaderMatchInput") "\",\"header_name\":\":path\"}}"));
    json_obj_member(j, "prefix_match_map");
    json_obj_member(j, "map");
    (void)envoy_each_group(g, j, entries, n, routes, all);
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
    json_obj_member(j, "on_no_match");
    envoy_put_list_action(g, j, NULL, 0, all);
    json_obj_end(j);
    json_obj_end(j);
}

/* What envoy_put_matcher() needs of @routes. NULL without memory. */
static struct envoy_entry *envoy_index(struct rendering *g, const unsigned *routes, unsigned n)
{
    struct envoy_entry *sorted = calloc(2 * (size_t)n, sizeof *sorted);
    if (sorted == NULL) {
        return NULL;
    }
    struct envoy_entry *cut = sorted + n;
    for (unsigned i = 0; i < n; i++) {
        sorted[i].front = route_encoded_front(g->routes[routes[i]]);
        sorted[i].route = routes[i];
    }
    qsort(sorted, n, sizeof *sorted, envoy_by_front);
    for (unsigned i = 0; i < n; i++) {
        cut[i].front = envoy_short_front(sorted, n, i);
        cut[i].route = sorted[i].route;
    }
    memcpy(sorted, cut, n * sizeof *sorted);
    qsort(sorted, n, sizeof *sorted, envoy_by_front);
    return sorted;
}

/* Write @routes, which are in our order. */
static void envoy_put_routes(struct rendering *g,
                             struct json *j,
                             unsigned *routes,
                             unsigned n,
                             bool all)
{
    struct envoy_entry *entries = n > LIST_SHORT ? envoy_index(g, routes, n) : NULL;
    if (entries != NULL &&
        envoy_each_group(g, NULL, entries, n, NULL, all) <= (size_t)n * LIST_GROWTH) {
        envoy_put_matcher(g, j, entries, n, routes, all);
    } else {
        envoy_put_list(g, j, routes, n, all);
    }
    free(entries);
}

/* A table for one host ("*": for all others). With @all it is the only one. */
static void envoy_put_host(struct rendering *g,
                           struct json *j,
                           struct slice host,
                           unsigned *routes,
                           bool all)
{
    const bool any = slice_is(host, "*");
    unsigned n = 0;
    for (unsigned i = 0; i < g->n; i++) {
        const struct reg_route *r = g->routes[i];
        if (all || (any ? reg_list_count(r->hosts) == 0 : route_takes_host(r, host))) {
            routes[n++] = i;
        }
    }
    json_obj(j);
    envoy_put(j, "name", host);
    json_arr_member(j, "domains");
    json_str(j, host);
    json_arr_end(j);
    json_key(j, "retry_policy");
    json_raw(j, SLICE_LIT(RETRY_POLICY));
    envoy_put_routes(g, j, routes, n, all);
    json_obj_end(j);
}

static int envoy_by_bytes(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* All hosts that routes name, and "*", sorted, each once. Returns how many; 0 without memory. */
static size_t envoy_list_hosts(const struct rendering *g, struct slice **hosts)
{
    struct buf *list = api_buf(g->r);
    struct slice host = SLICE_LIT("*");
    buf_add(list, &host, sizeof host);
    for (unsigned i = 0; i < g->n; i++) {
        struct rd it = reg_list_iter(g->routes[i]->hosts);
        while (reg_list_next(&it, &host)) {
            buf_add(list, &host, sizeof host);
        }
    }
    if (!buf_ok(list)) {
        return 0;
    }
    *hosts = (struct slice *)(void *)list->p;
    const size_t n = list->len / sizeof host;
    size_t kept = 1;
    qsort(*hosts, n, sizeof host, envoy_by_bytes);
    for (size_t i = 1; i < n; i++) {
        if (!slice_eq((*hosts)[i], (*hosts)[kept - 1])) {
            (*hosts)[kept++] = (*hosts)[i];
        }
    }
    return kept;
}

/* Are the tables of @n hosts too many routes together? */
static bool envoy_needs_one_table(const struct rendering *g, size_t n)
{
    size_t total = 0;
    for (unsigned i = 0; i < g->n; i++) {
        const size_t hosts = reg_list_count(g->routes[i]->hosts);
        total += hosts == 0 ? n : hosts;
    }
    return n > 1 && (total > HOST_ROUTES_MAX || n * g->n > HOST_LOOKS_MAX);
}

void envoy_put_table(struct rendering *g, struct json *j, struct slice name, bool in_file)
{
    struct slice *hosts = NULL;
    const size_t n = envoy_list_hosts(g, &hosts);
    const bool all = envoy_needs_one_table(g, n);
    unsigned *routes = api_alloc(g->r, (g->n + 1) * sizeof *routes);
    json_obj(j);
    if (!in_file) {
        json_put_cstr(j, "@type", ENVOY_TYPE("config.route.v3.RouteConfiguration"));
    }
    envoy_put(j, "name", name);
    json_put_bool(j, "ignore_port_in_host_matching", true);
    json_arr_member(j, "virtual_hosts");
    for (size_t i = 0; i < (all ? 1 : n) && j->b->len < TABLE_SIZE_MAX; i++) {
        envoy_put_host(g, j, all ? SLICE_LIT("*") : hosts[i], routes, all);
    }
    json_arr_end(j);
    json_obj_end(j);
    j->b->failed = j->b->failed || n == 0 || j->b->len >= TABLE_SIZE_MAX;
}
