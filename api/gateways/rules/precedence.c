/* Routes are sorted by their own fields. Where a later route has to serve some requests of an
 * earlier one, a rule for the shared requests goes in front of the earlier route. The other
 * requests of both routes keep their order relative to all further routes. */
#include "api/gateways/rules/rules_private.h"
#include "api/gateways/rules/spelling.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_strictness.h"

enum { STEPS_MAX = 50 * 1000 * 1000, IMPORT_RULES_MAX = 10000 };

/* Returns true if @rule, placed at @anchor, would pass a stricter route of its group. That is
 * assumed if there are no steps left. */
static bool precedence_would_expose(struct rule_builder *b,
                                    const struct reg_route *rule,
                                    unsigned origin,
                                    unsigned anchor)
{
    for (unsigned i = b->first[origin]; i < b->n; i = b->next[i]) {
        const struct reg_route *other = &b->routes[i];
        const bool is_passed = (i >= anchor && i < origin && rules_is_in_effect(b, i)) ||
                               (b->rules->findings[i] & ROUTE_DENIES && other->disabled);
        if (b->steps_left-- <= 0 ||
            (is_passed && rules_overlap(b, i, origin) && !route_is_as_strict(rule, other) &&
             routes_overlap_loosely(other, rule))) {
            return true;
        }
    }
    return false;
}

/* ---- specific hosts ---- */

static uint64_t precedence_host_key(const struct reg_route *route, struct slice suffix)
{
    return hash64_mix(hash64(hash64_mix(reg_route_rank(route)), suffix));
}

/* Returns the first position in @wildcards of a route that is less specific for @host. */
static unsigned precedence_first_wildcard(const struct hash_map *wildcards,
                                          const struct reg_route *route,
                                          struct slice host,
                                          unsigned first)
{
    for (size_t i = host.p[0] == '*' ? 2 : 0; i < host.len; i++) {
        const uint64_t *found =
            host.p[i] == '.'
                ? hash_map_find(wildcards, precedence_host_key(route, slice_from(host, i)))
                : NULL;
        first = found != NULL ? MIN(first, (unsigned)*found) : first;
    }
    return first;
}

static struct reg_route precedence_for_host(struct rule_builder *b, unsigned at, struct slice host)
{
    struct reg_route rule = b->routes[at];
    struct reg_list_builder hosts;
    buf_reset(&b->hosts);
    reg_list_begin(&hosts, &b->hosts);
    reg_list_add(&hosts, host);
    rule.hosts = reg_list_end(&hosts);
    return rule;
}

/* A weaker route with the same @host precedes the route at @at if that also has a broader host. The
 * two are tied for @host, so the stricter one gets their shared requests. Routes from @end on are
 * not compared. */
static void precedence_add_host_ties(struct rule_builder *b,
                                     unsigned at,
                                     struct slice host,
                                     unsigned end)
{
    const struct reg_route *route = &b->routes[at];
    for (unsigned i = b->first[at]; i < end && b->steps_left-- > 0; i = b->next[i]) {
        const struct reg_route *other = &b->routes[i];
        if (rules_overlap(b, at, i) && reg_route_rank(other) == reg_route_rank(route) &&
            rules_is_in_effect(b, i) && reg_list_has(other->hosts, host, false) &&
            route_is_stricter(route, other)) {
            struct reg_route rule = precedence_for_host(b, at, host);
            rule.methods = route_common_methods(route_methods_with_head(route), other->methods);
            if (!precedence_would_expose(b, &rule, at, i)) {
                rules_add(b, &rule, at, i, ORDER_HOST);
            }
        }
    }
}

/* A route is sorted by its least specific host. Each of its other hosts gets a rule if an earlier
 * route of the same rank has a wildcard for it. */
static void precedence_add_hosts(struct rule_builder *b)
{
    struct hash_map wildcards = {0};
    for (unsigned i = 0; i < b->n; i++) {
        const struct reg_route *route = &b->routes[i];
        struct slice host;
        if (!rules_is_in_effect(b, i) || route_hosts_rank(route) == 0) {
            continue;
        }
        for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
            const unsigned anchor = precedence_first_wildcard(&wildcards, route, host, i);
            const uint64_t key = precedence_host_key(route, slice_from(host, 1));
            if (host.p[0] == '*' && hash_map_find(&wildcards, key) == NULL) {
                (void)hash_map_put(&wildcards, key, i); /* a failure is checked below */
            }
            if (route_host_rank(host) < route_hosts_rank(route) && route_strictness(route) > 0 &&
                route->closure == ROUTE_NOT_CLOSED) {
                precedence_add_host_ties(b, i, host, anchor);
            }
            if (anchor == i) {
                continue;
            }
            const struct reg_route rule = precedence_for_host(b, i, host);
            if (!precedence_would_expose(b, &rule, i, anchor)) {
                rules_add(b, &rule, i, anchor, ORDER_HOST);
            }
        }
    }
    b->failed = b->failed || wildcards.failed;
    hash_map_fini(&wildcards);
}

/* ---- the order of Traefik and Fabio ---- */

struct import_entry {
    uint64_t host; /* the hash of its only host; 0 if it can match several */
    uint32_t priority;
    unsigned position;
};

struct import_order {
    struct rule_builder *builder;
    unsigned n_rules;
};

static int precedence_compare_hosts(const void *a, const void *b)
{
    const struct import_entry *x = a;
    const struct import_entry *y = b;
    return x->host != y->host ? (x->host > y->host) - (x->host < y->host)
                              : (x->position > y->position) - (x->position < y->position);
}

/* Lets the route at @winner serve the requests that it shares with the earlier one at @loser. */
static void precedence_add_import(struct import_order *order, unsigned winner, unsigned loser)
{
    struct rule_builder *b = order->builder;
    const struct reg_route *earlier = &b->routes[loser];
    struct reg_route rule = b->routes[winner];
    if (rule.source != earlier->source || rule.match == ROUTE_TEMPLATE ||
        rule.match == ROUTE_REGEX || !rules_overlap(b, winner, loser)) {
        return;
    }
    const bool is_protected = rule.auth == ROUTE_AUTH_REQUIRED;
    const bool is_exposed =
        b->first[winner] == b->first[loser] && !route_is_as_strict(earlier, &rule);
    if (!is_exposed && !routes_overlap(&rule, earlier)) {
        return;
    }
    rule.hosts = route_common_hosts(&b->hosts, &rule, earlier);
    rule.methods = route_common_methods(
        is_protected ? route_methods_with_head(&rule) : rule.methods, earlier->methods);
    struct reg_route spelled = rule;
    const bool has_shared_path = route_paths_overlap(&rule, earlier);
    if (earlier->match == ROUTE_EXACT || earlier->path.len > rule.path.len) {
        rule.match = earlier->match;
        rule.path = earlier->path;
    }
    if ((order->n_rules >= IMPORT_RULES_MAX && !is_protected) ||
        precedence_would_expose(b, &rule, winner, loser)) {
        b->rules->findings[winner] |= ROUTE_REORDERED;
        return;
    }
    order->n_rules++;
    const int64_t position = ORDER_IMPORT - 2 * (int64_t)rule.import_priority;
    if (has_shared_path) {
        rules_add(b, &rule, winner, loser, position - 1);
    }
    /* If the loser has the longer path, only that path is at stake. */
    const bool is_inside = has_shared_path && !slice_eq(spelled.path, rule.path);
    if (is_exposed && !is_inside) {
        route_add_spellings(&spelled, route_common_prefix_length(&spelled, earlier), &b->path);
        if (!precedence_would_expose(b, &spelled, winner, loser)) {
            rules_add(b, &spelled, winner, loser, position);
        }
    }
}

static void precedence_compare_imports(struct import_order *order,
                                       const struct import_entry *a,
                                       const struct import_entry *b)
{
    const struct import_entry *earlier = a->position < b->position ? a : b;
    const struct import_entry *later = earlier == a ? b : a;
    order->builder->steps_left--;
    if (later->priority > earlier->priority) {
        precedence_add_import(order, later->position, earlier->position);
    }
}

/* Routes with different single hosts cannot overlap, so they are not compared. */
static void precedence_add_imports(struct rule_builder *b)
{
    VECTOR(struct import_entry) entries = {0};
    for (unsigned i = 0; i < b->n && !b->failed; i++) {
        const struct reg_route *route = &b->routes[i];
        if (route->source <= ROUTE_TRAEFIK && route->pool.len > 0 && rules_is_in_effect(b, i)) {
            const bool has_one_host =
                reg_list_count(route->hosts) == 1 && route_hosts_rank(route) == 0;
            const struct import_entry entry = {
                has_one_host ? hash64(HASH64_INIT, route->hosts.raw) | 1 : 0,
                route->import_priority, i};
            b->failed = !vector_push(&entries, &entry);
        }
    }
    if (entries.len > 1) {
        qsort(entries.items, entries.len, sizeof *entries.items, precedence_compare_hosts);
    }
    struct import_order order = {.builder = b};
    for (size_t i = 0; i < entries.len; i++) {
        const struct import_entry *entry = &entries.items[i];
        for (size_t k = i + 1;
             k < entries.len && (entry->host == 0 || entry->host == entries.items[k].host); k++) {
            if (b->steps_left <= 0) {
                b->rules->findings[entry->position] |= ROUTE_REORDERED;
                break;
            }
            precedence_compare_imports(&order, entry, &entries.items[k]);
        }
    }
    vector_fini(&entries);
}

void rules_add_precedence(struct rule_builder *b)
{
    b->steps_left = STEPS_MAX;
    precedence_add_hosts(b);
    b->steps_left = STEPS_MAX;
    precedence_add_imports(b);
}
