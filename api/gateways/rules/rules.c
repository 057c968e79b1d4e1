/* Each derived route is encoded into its own allocation, so the list can grow and be sorted. */
#include "api/gateways/rules/rules.h"

#include <strings.h>

#include "api/gateways/rules/rules_private.h"
#include "api/gateways/rules/spelling.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_strictness.h"

/* The variant depends only on names, so it does not change with unrelated routes. */
static uint64_t rules_variant(const struct rule_builder *b, const struct route_rule *rule)
{
    const struct reg_route *anchor = &b->routes[rule->anchor];
    const uint64_t hash = hash64(hash64(HASH64_INIT, anchor->service), anchor->id);
    const uint64_t kind = (uint64_t)rule->order ^ (uint64_t)rule->route->match << 56;
    return hash64_mix(hash64(hash, rule->route->hosts.raw) + kind) | 1;
}

void rules_add(struct rule_builder *b,
               const struct reg_route *route,
               unsigned origin,
               unsigned anchor,
               int64_t order)
{
    struct buf record = BUF_INIT;
    b->failed = b->failed || !buf_ok(&b->path) || !buf_ok(&b->hosts) || !buf_ok(&b->scopes);
    reg_route_encode(&record, route);
    struct reg_route *copy =
        buf_ok(&record) && !b->failed ? malloc(sizeof *copy + record.len) : NULL;
    struct route_rule rule = {copy, origin, anchor, .order = order, .memory = copy};
    if (copy != NULL &&
        reg_route_decode(slice_of(memcpy(copy + 1, record.p, record.len), record.len), copy) == 0) {
        copy->disabled = false;
        rule.needs_encoded_slash = order == ORDER_ENCODED_SLASH;
        if (copy->closure != ROUTE_NOT_CLOSED || !route_can_strip(copy)) {
            copy->strip = copy->rewrite = slice_of(NULL, 0);
        }
        rule.variant = rules_variant(b, &rule);
    }
    if (rule.variant == 0 || !vector_push(&b->rules->list, &rule)) {
        b->failed = true;
        free(copy);
    }
    buf_fini(&record);
}

bool rules_is_in_effect(const struct rule_builder *b, unsigned i)
{
    const struct reg_route *route = &b->routes[i];
    return !route->disabled &&
           (route->closure == ROUTE_NOT_CLOSED || (b->rules->findings[i] & ROUTE_DENIES) != 0);
}

bool rules_overlap(struct rule_builder *b, unsigned a, unsigned other)
{
    enum { STEPS_PER_HOST_PAIR = 4 };
    const struct slice x = b->prefixes[a];
    const struct slice y = b->prefixes[other];
    b->steps_left--;
    if (strncasecmp(x.p, y.p, MIN(x.len, y.len)) != 0) {
        return false;
    }
    const struct reg_route *first = &b->routes[a];
    const struct reg_route *second = &b->routes[other];
    b->steps_left -=
        (int64_t)MIN(first->path.len, second->path.len) +
        STEPS_PER_HOST_PAIR * (int64_t)reg_list_count(first->hosts) * reg_list_count(second->hosts);
    return routes_overlap_loosely(first, second);
}

/* Returns the first route of the group of the route @i, and shortens the way there. */
static unsigned rules_find_first(unsigned *first, unsigned i)
{
    while (first[i] != i) {
        i = first[i] = first[first[i]];
    }
    return i;
}

/* Builds the groups as disjoint sets, and then links the routes of each. */
static void rules_link_groups(struct rule_builder *b, const unsigned *peers)
{
    struct hash_map services = {0};
    for (unsigned i = 0; i < b->n; i++) {
        const uint64_t hash = hash64_mix(hash64(HASH64_INIT, b->routes[i].service));
        const uint64_t *first = hash_map_find(&services, hash);
        b->first[i] = first != NULL ? (unsigned)*first : i;
        b->next[i] = b->n;
        if (first == NULL) {
            (void)hash_map_put(&services, hash, i); /* a failure is checked below */
        }
    }
    b->failed = b->failed || services.failed;
    hash_map_fini(&services);
    for (unsigned i = 0; i < b->n; i++) {
        if (peers[i] != 0) {
            const unsigned x = rules_find_first(b->first, i);
            const unsigned y = rules_find_first(b->first, peers[i]);
            b->first[MAX(x, y)] = MIN(x, y);
        }
    }
    for (unsigned i = b->n; i-- > 0;) {
        const unsigned first = b->first[i] = rules_find_first(b->first, i);
        if (first != i) {
            b->next[i] = b->next[first];
            b->next[first] = i;
        }
    }
}

static int rules_compare(const void *a, const void *b)
{
    const struct route_rule *x = a;
    const struct route_rule *y = b;
    if (x->anchor != y->anchor) {
        return x->anchor < y->anchor ? -1 : 1;
    }
    if (x->order != y->order) {
        return x->order < y->order ? -1 : 1;
    }
    return x->origin != y->origin ? (x->origin < y->origin ? -1 : 1)
                                  : (x->variant > y->variant) - (x->variant < y->variant);
}

/* Other derived rules apply to single hosts or to imports, so they do not move a whole route. */
static bool rules_moves_origin(const struct route_rule *rule)
{
    return rule->order == ORDER_CLOSURE || rule->order == ORDER_HIDDEN;
}

/* Returns true if @closed has no effect, and only strictness or IDs put it before @route. */
static bool rules_is_replaced_tie(const struct rule_builder *b, unsigned closed, unsigned route)
{
    const struct reg_route *x = &b->routes[closed];
    const struct reg_route *y = &b->routes[route];
    return x->closure != ROUTE_NOT_CLOSED && y->closure == ROUTE_NOT_CLOSED &&
           b->rules->findings[closed] == 0 && slice_eq(x->service, y->service) &&
           reg_route_rank(x) == reg_route_rank(y);
}

/* Fills b->rules->listed from the sorted rules. */
static void rules_list_routes(struct rule_builder *b)
{
    struct route_rules *rules = b->rules;
    bool *is_listed = calloc(b->n + 1, sizeof *is_listed);
    rules->listed = calloc(b->n + 1, sizeof *rules->listed);
    b->failed = b->failed || is_listed == NULL || rules->listed == NULL;
    size_t next = 0;
    for (unsigned i = 0, n_listed = 0; i < b->n && !b->failed; i++) {
        for (; next < rules->list.len && rules->list.items[next].anchor == i; next++) {
            const struct route_rule *rule = &rules->list.items[next];
            if (rules_moves_origin(rule) && !is_listed[rule->origin]) {
                is_listed[rule->origin] = true;
                rules->listed[n_listed++] = rule->origin;
            }
        }
        if (!is_listed[i]) {
            unsigned at = n_listed++;
            for (; at > 0 && rules_is_replaced_tie(b, rules->listed[at - 1], i); at--) {
                rules->listed[at] = rules->listed[at - 1];
            }
            is_listed[i] = true;
            rules->listed[at] = i;
        }
    }
    free(is_listed);
}

bool route_rules_build(struct route_rules *rules,
                       const struct reg_route *routes,
                       const unsigned *peers,
                       unsigned n)
{
    struct rule_builder b = {.routes = routes, .n = n, .rules = rules};
    b.first = calloc(n + 1, sizeof *b.first);
    b.next = calloc(n + 1, sizeof *b.next);
    b.prefixes = calloc(n + 1, sizeof *b.prefixes);
    rules->findings = calloc(n + 1, sizeof *rules->findings);
    b.failed = b.first == NULL || b.next == NULL || b.prefixes == NULL || rules->findings == NULL;
    if (!b.failed) {
        for (unsigned i = 0; i < n; i++) {
            b.prefixes[i] = route_literal_prefix(&routes[i]);
            b.prefixes[i].len -= b.prefixes[i].p[b.prefixes[i].len - 1] == '/';
        }
        rules_link_groups(&b, peers);
        rules_add_protection(&b);
        rules_add_precedence(&b);
    }
    const bool has_derived = rules->list.len > 0;
    for (unsigned i = 0; i < n && !b.failed; i++) {
        const struct route_rule rule = {&routes[i], i, i, .order = ORDER_ROUTE};
        b.failed = rules_is_in_effect(&b, i) && !vector_push(&rules->list, &rule);
    }
    if (has_derived) {
        qsort(rules->list.items, rules->list.len, sizeof *rules->list.items, rules_compare);
    }
    rules_list_routes(&b);
    free(b.first);
    free(b.next);
    free(b.prefixes);
    buf_fini(&b.path);
    buf_fini(&b.hosts);
    buf_fini(&b.scopes);
    return !b.failed;
}

void route_rules_fini(struct route_rules *rules)
{
    for (size_t i = 0; i < rules->list.len; i++) {
        free(rules->list.items[i].memory);
    }
    vector_fini(&rules->list);
    free(rules->findings);
    free(rules->listed);
    rules->findings = NULL;
    rules->listed = NULL;
}
