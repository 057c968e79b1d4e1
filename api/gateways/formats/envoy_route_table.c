/* Envoy: the route table.
 *
 * Each host is a virtual host with its routes in matching order. Envoy scans such a list at about
 * 200 ns for each route, so a long list is split by the prefixes of the paths:
 *
 *     /a/      the routes with this prefix, and those of /
 *     /a/b/    the routes with this prefix, and those of /a/ and /
 *
 * Envoy finds the longest prefix of a path, and scans only its list. */
#include <stdlib.h>

#include "api/gateways/formats/envoy.h"
#include "api/gateways/formats/route_encoded.h"

enum {
    /* There is only one virtual host, whose routes check hosts, if several would exceed both of the
     * first two limits, or the third. */
    HOST_GROWTH_MAX = 4, /* the factor by which they multiply the routes */
    HOST_ROUTES_MAX = 2000,
    HOST_COMPARISONS_MAX = 4 * 1000 * 1000,
    SHORT_LIST_MAX = 32,     /* routes in a list that is not split */
    PREFIX_SEGMENTS_MAX = 8, /* that are tried as shorter prefixes */
    SPLIT_GROWTH_MAX = 4     /* the factor by which a split can multiply the routes */
};

struct prefixed_route {
    struct slice prefix;
    unsigned route;
};

struct virtual_host {
    struct gateway_plan *plan;
    bool checks_hosts; /* it is the only virtual host */
    unsigned n;
    unsigned *routes;                /* their positions; a split reuses it for each list */
    struct prefixed_route *prefixed; /* sorted by prefix; NULL if the list is not split */
};

/* The routes with one prefix. On a stack, each prefix starts with the one below it. */
struct prefix_group {
    const struct prefixed_route *first;
    unsigned n;
    unsigned n_total; /* with the groups below */
};

/* ---- splitting a list ---- */

static int envoy_prefix_order(const void *a, const void *b)
{
    const struct prefixed_route *x = a;
    const struct prefixed_route *y = b;
    const int order = slice_cmp(x->prefix, y->prefix);
    return order != 0 ? order : (x->route > y->route) - (x->route < y->route);
}

static int envoy_position_order(const void *a, const void *b)
{
    const unsigned x = *(const unsigned *)a;
    const unsigned y = *(const unsigned *)b;
    return (x > y) - (x < y);
}

/* Returns true if the routes with @prefix form a short list. They are adjacent to the one @at. */
static bool envoy_is_rare_prefix(const struct virtual_host *host, unsigned at, struct slice prefix)
{
    unsigned start = at;
    unsigned end = at + 1;
    while (start > 0 && end - start <= SHORT_LIST_MAX &&
           slice_starts(host->prefixed[start - 1].prefix, prefix)) {
        start--;
    }
    while (end < host->n && end - start <= SHORT_LIST_MAX &&
           slice_starts(host->prefixed[end].prefix, prefix)) {
        end++;
    }
    return end - start <= SHORT_LIST_MAX;
}

/* Returns the shortest rare prefix of a route, so that there are fewer lists. */
static struct slice envoy_shortest_prefix(const struct virtual_host *host, unsigned at)
{
    const struct slice prefix = host->prefixed[at].prefix;
    unsigned segments = 0;
    for (size_t i = 0; i < prefix.len && segments < PREFIX_SEGMENTS_MAX; i++) {
        const struct slice shorter = slice_of(prefix.p, i + 1);
        if (prefix.p[i] == '/' && segments++ > 0 && envoy_is_rare_prefix(host, at, shorter)) {
            return shorter;
        }
    }
    return prefix;
}

/* Sets host->prefixed, which the caller frees. Without memory, it is NULL. */
static void envoy_find_prefixes(struct virtual_host *host)
{
    struct prefixed_route *sorted = host->prefixed = calloc(2 * (size_t)host->n, sizeof *sorted);
    if (sorted == NULL) {
        return;
    }
    for (unsigned i = 0; i < host->n; i++) {
        const unsigned route = host->routes[i];
        sorted[i] =
            (struct prefixed_route){route_encoded_front(host->plan->routes[route].route), route};
    }
    qsort(sorted, host->n, sizeof *sorted, envoy_prefix_order);
    struct prefixed_route *shortened = sorted + host->n;
    for (unsigned i = 0; i < host->n; i++) {
        shortened[i] = (struct prefixed_route){envoy_shortest_prefix(host, i), sorted[i].route};
    }
    memcpy(sorted, shortened, host->n * sizeof *sorted);
    qsort(sorted, host->n, sizeof *sorted, envoy_prefix_order);
}

/* Writes the member @key of a matcher, with the routes of the @depth groups on @stack. */
static void envoy_put_route_list(const struct virtual_host *host,
                                 struct json *j,
                                 struct slice key,
                                 const struct prefix_group *stack,
                                 unsigned depth)
{
    unsigned n = 0;
    for (unsigned d = 0; d < depth; d++) {
        for (unsigned i = 0; i < stack[d].n; i++) {
            host->routes[n++] = stack[d].first[i].route;
        }
    }
    qsort(host->routes, n, sizeof *host->routes, envoy_position_order);
    json_emit(j, "?:{action:{name:'routes',typed_config:{@type:?", J(key),
              J(ENVOY_TYPE("config.route.v3.RouteList")));
    envoy_put_routes(host->plan, j, host->routes, n, host->checks_hosts);
    json_emit(j, "}}}");
}

/* Returns the total length of the lists of all prefixes. Unless @j is NULL, it also writes them. */
static size_t envoy_visit_prefixes(const struct virtual_host *host, struct json *j)
{
    struct prefix_group stack[ROUTE_PATH_MAX + 1]; /* each prefix is longer than the one below */
    unsigned depth = 0;
    size_t total = 0;
    for (unsigned i = 0; i < host->n;) {
        struct prefix_group group = {.first = &host->prefixed[i]};
        const struct slice prefix = group.first->prefix;
        for (; i < host->n && slice_eq(host->prefixed[i].prefix, prefix); i++) {
            group.n++;
        }
        while (depth > 0 && !slice_starts(prefix, stack[depth - 1].first->prefix)) {
            depth--;
        }
        group.n_total = group.n + (depth > 0 ? stack[depth - 1].n_total : 0);
        total += group.n_total;
        stack[depth++] = group;
        if (j != NULL) {
            envoy_put_route_list(host, j, prefix, stack, depth);
        }
    }
    return total;
}

/* ---- virtual hosts ---- */

/* The virtual host "*" gets the requests for all other hosts. */
static void envoy_put_virtual_host(struct virtual_host host, struct json *j, struct slice name)
{
    const bool is_default = slice_is(name, "*");
    for (unsigned i = 0; i < host.plan->n_routes; i++) {
        const struct reg_route *route = host.plan->routes[i].route;
        if (host.checks_hosts ||
            (is_default ? reg_list_count(route->hosts) == 0 : route_takes_host(route, name))) {
            host.routes[host.n++] = i;
        }
    }
    /* A request that did not reach an instance is retried at another one. The last attempt goes
     * to the backups, if there are any. A failed instance with a large weight has many consecutive
     * turns, so the selection is repeated often. */
    json_emit(j,
              "{name:?,domains:[?],retry_policy:{retry_on:'connect-failure,refused-stream',"
              "num_retries:2,host_selection_retry_max_attempts:1000,retry_host_predicate:[{"
              "name:'envoy.retry_host_predicates.previous_hosts',typed_config:{@type:?}}],"
              "retry_priority:{name:'envoy.retry_priorities.previous_priorities',"
              "typed_config:{@type:?,update_frequency:2}}}",
              J(name), J(name),
              J(ENVOY_TYPE("extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate")),
              J(ENVOY_TYPE("extensions.retry.priority.previous_priorities.v3."
                           "PreviousPrioritiesConfig")));
    if (host.n > SHORT_LIST_MAX) {
        envoy_find_prefixes(&host);
    }
    if (host.prefixed != NULL &&
        envoy_visit_prefixes(&host, NULL) <= (size_t)host.n * SPLIT_GROWTH_MAX) {
        json_emit(j,
                  "matcher:{matcher_tree:{input:{name:'path',"
                  "typed_config:{@type:?,header_name:':path'}},prefix_match_map:{map:{",
                  J(ENVOY_TYPE("type.matcher.v3.HttpRequestHeaderMatchInput")));
        (void)envoy_visit_prefixes(&host, j);
        json_emit(j, "}}}");
        envoy_put_route_list(&host, j, SLICE_LIT("on_no_match"), NULL, 0);
        json_obj_end(j);
    } else {
        envoy_put_routes(host.plan, j, host.routes, host.n, host.checks_hosts);
    }
    json_obj_end(j);
    free(host.prefixed);
}

static bool envoy_has_too_many_hosts(const struct gateway_plan *plan,
                                     const struct slice *names,
                                     size_t n_hosts)
{
    if (n_hosts * plan->n_routes > HOST_COMPARISONS_MAX) {
        return true;
    }
    const size_t limit = MAX(HOST_ROUTES_MAX, (size_t)plan->n_routes * HOST_GROWTH_MAX);
    size_t total = 0;
    for (size_t k = 0; k < n_hosts && total <= limit; k++) {
        for (unsigned i = 0; i < plan->n_routes; i++) {
            total += route_takes_host(plan->routes[i].route, names[k]);
        }
    }
    return total > limit;
}

/* Envoy does not validate the clusters of a split list. This virtual host names them in a plain
 * route, which matches only a request without a method. */
static void envoy_put_cluster_references(struct gateway_plan *plan, struct json *j)
{
    json_emit(j,
              "{name:'clusters@rollcall',domains:['clusters@rollcall'],routes:[{match:{path:'',"
              "headers:[{name:':method',present_match:true,invert_match:true}]},"
              "route:{weighted_clusters:{clusters:[");
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        json_emit(j, "{name:?,weight:1}", J(envoy_cluster_name(plan, plan->upstreams[i])));
    }
    json_emit(j, "]}}}]}");
}

void envoy_put_route_table(struct gateway_plan *plan, struct json *j, struct slice name, bool waits)
{
    struct buf *hosts = gateway_plan_buf(plan);
    buf_add(hosts, &SLICE_LIT("*"), sizeof(struct slice));
    for (unsigned i = 0; i < plan->n_routes; i++) {
        format_collect_hosts(hosts, plan->routes[i].route->hosts);
    }
    const size_t n = format_sort_hosts(hosts);
    const struct slice *names = (const struct slice *)(const void *)hosts->p;
    const struct virtual_host host = {
        plan, envoy_has_too_many_hosts(plan, names, n),
        .routes = gateway_plan_alloc(plan, (plan->n_routes + 1) * sizeof(unsigned))};
    /* Any listener removes these headers from a client's request before its filters run. */
    json_emit(j, "name:?,ignore_port_in_host_matching:true,internal_only_headers:[", J(name));
    for (const char *const *header = reserved_headers_to_remove(plan); *header != NULL; header++) {
        json_emit(j, "?", J(*header));
    }
    json_emit(j,
              "'Forwarded','X-Real-Ip','X_Real_Ip','X-Real_Ip','X_Real-Ip',"
              "'X_Forwarded_For','X-Forwarded_For','X_Forwarded-For'");
    /* With trusted proxies, the generated listener removes it for all other clients. */
    struct slice proxies = plan->options.trusted_proxies;
    struct slice range;
    if (!slice_is(name, ENVOY_NAME) || !route_proxies_next(&proxies, &range)) {
        json_emit(j, "'X-Forwarded-Host'");
    }
    json_emit(j, "],virtual_hosts:[");
    for (size_t i = 0; i < (host.checks_hosts ? 1 : n); i++) {
        envoy_put_virtual_host(host, j, host.checks_hosts ? SLICE_LIT("*") : names[i]);
    }
    if (waits && plan->n_routes > SHORT_LIST_MAX && plan->n_upstreams > 0) {
        envoy_put_cluster_references(plan, j);
    }
    json_arr_end(j);
    json_put_optional_bool(j, "validate_clusters", waits);
    j->b->failed = j->b->failed || n == 0;
}
