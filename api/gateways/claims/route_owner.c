/* The routes act in the order of their claims, with the pinned ones first. A route that does not
 * wait makes the newer routes wait that would take its requests. A second pass removes priorities.
 *
 * Two routes can overlap only if the literal prefix of one starts with that of the other. An index
 * that is sorted by host and prefix finds those pairs: the longer prefixes follow an entry, and
 * each entry links to the last earlier one that is a prefix of it. Templates can
 * share a short prefix, so each entry also has a digest of its literal segments. Most routes can
 * only affect equally specific ones, so each route also has entries that include its rank. */
#include "api/gateways/claims/route_owner.h"

#include <stdlib.h>

#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/routes/route_claim.h"
#include "registry/routes/route_guard_order.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_strictness.h"

/* Each route is in GROUP_EVERY_ROUTE. It is also in the group of each of its hosts, or in
 * GROUP_ANY_HOST if it has a wildcard or no host. */
enum { GROUP_EVERY_ROUTE, GROUP_ANY_HOST };

struct owner_entry {
    uint64_t group;
    uint64_t rank; /* 1 + the rank of its path, or 0 for the search among all ranks */
    struct slice prefix;
    uint64_t digest, known; /* the hashes of some segments, and the mask of the literal ones */
    unsigned route;
    unsigned parent; /* 1 + the position of the entry, or 0 */
};

struct owner_decision {
    struct reg_route *routes;
    struct claim_verdict *verdicts;
    unsigned n;
    VECTOR(struct owner_entry) index;
    VECTOR(unsigned) found; /* by owner_find_neighbors(); a route can occur for several hosts */
    bool failed;
};

/* ---- two routes ---- */

static bool owner_is_pin(const struct reg_route *route)
{
    return route->source == ROUTE_KV && !route_is_preview(route);
}

/* Returns true if @a is pinned and @b is published, unless both predate claims. */
static bool owner_pin_prevails(const struct reg_route *a, const struct reg_route *b)
{
    return owner_is_pin(a) && !owner_is_pin(b) &&
           (a->claim.since[CLAIM_PRIORITY] | b->claim.since[CLAIM_REQUESTS] |
            b->claim.since[CLAIM_PRIORITY]) != 0;
}

/* Returns true if the routes belong to different services, and a gateway may have to choose. */
static bool owner_routes_compete(const struct reg_route *a, const struct reg_route *b)
{
    if (slice_ieq(a->service, b->service) || !routes_overlap(a, b)) {
        return false;
    }
    const struct slice x = route_gateway_label(a);
    const struct slice y = route_gateway_label(b);
    return x.len == 0 || y.len == 0 || slice_eq(x, y);
}

/* Returns the position of @route in the matching order if it had @priority. */
static uint64_t owner_rank(const struct reg_route *route, int32_t priority)
{
    struct reg_route copy = *route;
    copy.priority = priority;
    return reg_route_rank(&copy);
}

/* Compares two overlapping routes with equal priorities. The result is negative if @a serves a
 * request that both match, 0 if only names would decide one, and otherwise positive. */
static int owner_compare(const struct reg_route *a, const struct reg_route *b)
{
    const uint64_t x = owner_rank(a, 0);
    const uint64_t y = owner_rank(b, 0);
    if (x != y) {
        return x < y ? -1 : 1;
    }
    if (a->match == ROUTE_REGEX && !slice_eq(a->path, b->path)) {
        return 1; /* their overlap is unknown */
    }
    int order = reg_list_count(a->hosts) > 0;
    struct slice own;
    struct slice other;
    for (struct rd i = reg_list_iter(a->hosts); reg_list_next(&i, &own);) {
        for (struct rd k = reg_list_iter(b->hosts); reg_list_next(&k, &other);) {
            if (slice_eq(own, other)) {
                return 0;
            }
            order = route_host_covers(other, own) ? -1 : order;
        }
    }
    return order;
}

static bool owner_is_catch_all(const struct reg_route *route)
{
    return route->match == ROUTE_PREFIX && route->path.len == 1;
}

/* Returns true if the order of Traefik or Fabio lets @a precede @b (rules/precedence.c). */
static bool owner_import_precedes(const struct reg_route *a, const struct reg_route *b)
{
    return a->pool.len > 0 && b->pool.len > 0 && a->source == b->source &&
           a->import_priority > b->import_priority;
}

/* Returns true if the protection of @owner keeps out the competing @route, whose claim has the
 * index @since. The requests of a regular expression are not known well enough for that. */
static bool owner_protects(const struct reg_route *owner,
                           const struct reg_route *route,
                           uint64_t since)
{
    return route_strictness(owner) > 0 && owner->claim.since[CLAIM_PROTECTION] < since &&
           !owner_is_catch_all(owner) && owner->match != ROUTE_REGEX &&
           (owner_compare(route, owner) < 0 || route_covers(owner, route) ||
            (route->priority <= 0 && owner_import_precedes(route, owner)));
}

/* Returns true if only its priority lets @route precede the competing @owner, which has @priority.
 */
static bool owner_is_outranked(const struct reg_route *owner,
                               int32_t priority,
                               const struct reg_route *route)
{
    if (route->priority <= 0 ||
        (owner_is_catch_all(owner) && (!owner_is_catch_all(route) || route_covers(owner, route)))) {
        return false;
    }
    const bool is_narrower = owner_compare(route, owner) < 0;
    return (route->priority > priority || (route->priority == priority && is_narrower)) &&
           (priority > 0 || (priority == 0 && !is_narrower));
}

bool route_pin_overrides(const struct reg_route *pin, uint64_t since, const struct reg_route *other)
{
    return !pin->disabled && !other->disabled && owner_routes_compete(pin, other) &&
           (owner_compare(pin, other) == 0 || owner_protects(other, pin, since) ||
            owner_is_outranked(other, other->priority, pin) ||
            (!owner_is_pin(other) && owner_is_outranked(pin, pin->priority, other)));
}

/* ---- the index ---- */

static bool owner_has_any_host(const struct reg_route *route)
{
    return reg_list_count(route->hosts) == 0 || route_hosts_rank(route) > 0;
}

static int owner_entry_compare(const void *a, const void *b)
{
    const struct owner_entry *x = a;
    const struct owner_entry *y = b;
    if (x->group != y->group || x->rank != y->rank) {
        return (x->group != y->group ? x->group < y->group : x->rank < y->rank) ? -1 : 1;
    }
    return slice_cmp(x->prefix, y->prefix);
}

static bool owner_entry_starts(const struct owner_entry *entry, const struct owner_entry *start)
{
    return entry->group == start->group && entry->rank == start->rank &&
           slice_starts(entry->prefix, start->prefix);
}

/* Sets the digest of @entry from the complete segments of @route that have no parameter. */
static void owner_set_digest(struct owner_entry *entry, const struct reg_route *route)
{
    enum { SEGMENT_BITS = 12, SEGMENT_MASK = (1 << SEGMENT_BITS) - 1 };
    const bool has_end = route->match == ROUTE_EXACT || route->match == ROUTE_TEMPLATE;
    const struct slice path = has_end ? route->path : entry->prefix;
    for (size_t start = 1, end = 1, shift = 0; end <= path.len && shift < 64; end++) {
        if (end < path.len ? path.p[end] == '/' : has_end) {
            const struct slice segment = slice_of(path.p + start, end - start);
            const uint64_t mask = memchr(segment.p, '{', segment.len) == NULL ? SEGMENT_MASK : 0;
            entry->digest |= (hash64_mix(hash64(0, segment)) & mask) << shift;
            entry->known |= mask << shift;
            shift += SEGMENT_BITS;
            start = end + 1;
        }
    }
}

/* Calls @visit with an entry of the route @i for the group @first, and then for each of its hosts,
 * unless it has a wildcard. */
static void owner_each_group(struct owner_decision *d,
                             unsigned i,
                             uint64_t first,
                             bool by_rank,
                             void (*visit)(struct owner_decision *, struct owner_entry))
{
    const struct reg_route *route = &d->routes[i];
    struct owner_entry entry = {.group = first,
                                .rank = by_rank ? 1 + (owner_rank(route, 0) >> 1) : 0,
                                .prefix = route_literal_prefix(route),
                                .route = i};
    struct slice host;
    owner_set_digest(&entry, route);
    visit(d, entry);
    for (struct rd it = reg_list_iter(route->hosts);
         !owner_has_any_host(route) && reg_list_next(&it, &host);) {
        entry.group = hash64(HASH64_INIT, host);
        visit(d, entry);
    }
}

static void owner_index_add(struct owner_decision *d, struct owner_entry entry)
{
    d->failed = d->failed || !vector_push(&d->index, &entry);
    if (owner_has_any_host(&d->routes[entry.route])) {
        entry.group = GROUP_ANY_HOST;
        d->failed = d->failed || !vector_push(&d->index, &entry);
    }
}

static void owner_index_link(struct owner_decision *d)
{
    struct owner_entry *entries = d->index.items;
    qsort(entries, d->index.len, sizeof *entries, owner_entry_compare);
    for (unsigned i = 0; i < d->index.len; i++) {
        unsigned parent = i;
        while (parent > 0 && !owner_entry_starts(&entries[i], &entries[parent - 1])) {
            parent = entries[parent - 1].parent;
        }
        entries[i].parent = parent;
    }
}

/* Returns the first position whose entry does not precede @key, or with @is_end, the first one
 * after the entries that start with it. */
static size_t owner_index_bound(const struct owner_decision *d,
                                const struct owner_entry *key,
                                bool is_end)
{
    size_t low = 0;
    for (size_t high = d->index.len; low < high;) {
        const size_t middle = low + (high - low) / 2;
        const struct owner_entry *entry = &d->index.items[middle];
        const bool is_before =
            owner_entry_compare(entry, key) < 0 || (is_end && owner_entry_starts(entry, key));
        low = is_before ? middle + 1 : low;
        high = is_before ? high : middle;
    }
    return low;
}

static void owner_index_search(struct owner_decision *d, struct owner_entry key)
{
    const struct owner_entry *entries = d->index.items;
    const size_t first = owner_index_bound(d, &key, false);
    const size_t end = owner_index_bound(d, &key, true);
    for (size_t i = first; i < end; i++) {
        if (((entries[i].digest ^ key.digest) & entries[i].known & key.known) == 0) {
            d->failed = d->failed || !vector_push(&d->found, &entries[i].route);
        }
    }
    size_t i = first;
    while (i > 0 && !owner_entry_starts(&key, &entries[i - 1])) {
        i = entries[i - 1].parent;
    }
    for (; i > 0; i = entries[i - 1].parent) {
        if (((entries[i - 1].digest ^ key.digest) & entries[i - 1].known & key.known) == 0) {
            d->failed = d->failed || !vector_push(&d->found, &entries[i - 1].route);
        }
    }
}

/* Sets d->found to the routes that may overlap with the route @i: those of its rank, or with
 * @in_all_ranks, also the others. */
static void owner_find_neighbors(struct owner_decision *d, unsigned i, bool in_all_ranks)
{
    const uint64_t group = owner_has_any_host(&d->routes[i]) ? GROUP_EVERY_ROUTE : GROUP_ANY_HOST;
    d->found.len = 0;
    if (!in_all_ranks || owner_is_catch_all(&d->routes[i])) {
        owner_each_group(d, i, group, true, owner_index_search);
    }
    if (in_all_ranks) {
        owner_each_group(d, i, group, false, owner_index_search);
    }
}

/* ---- the decision ---- */

static bool owner_is_served(const struct owner_decision *d, unsigned i)
{
    return d->verdicts[i].state <= CLAIM_DEMOTED;
}

static void owner_set_state(struct owner_decision *d, unsigned i, uint8_t state, unsigned rival)
{
    const bool yields = state == CLAIM_WAITING && d->routes[i].claim.is_retained;
    d->verdicts[i].state = yields ? (uint8_t)CLAIM_YIELDED : state;
    d->verdicts[i].rival = rival;
}

/* Lets the route @i yield if it is retained and open, and another open route replaces it. The route
 * returns with its service, so it stays if a protected route could get its requests meanwhile. */
static void owner_yield(struct owner_decision *d, unsigned i)
{
    const struct reg_route *route = &d->routes[i];
    unsigned heir = i;
    if (!route->claim.is_retained || route_strictness(route) > 0) {
        return;
    }
    owner_find_neighbors(d, i, true);
    for (size_t k = 0; k < d->found.len; k++) {
        const unsigned at = d->found.items[k];
        struct reg_route other = d->routes[at];
        if (!owner_is_served(d, at) || other.claim.is_retained ||
            !owner_routes_compete(route, &other) || routes_are_peers(route, &other)) {
            continue;
        }
        const bool is_tie = owner_compare(&other, route) == 0;
        if (route_strictness(&other) > 0 && (is_tie || route->priority > 0 || other.priority > 0)) {
            return;
        }
        other.path = route->path; /* parameters can have other names */
        heir = is_tie && route_covers(&other, route) ? at : heir;
    }
    if (heir != i) {
        owner_set_state(d, i, CLAIM_YIELDED, heir);
    }
}

/* Returns true if the route @at must wait for the competing route @i. Claims with the same index
 * are ordered by position, unless they predate claims. Open imports can share their requests. */
static bool owner_excludes(const struct owner_decision *d, unsigned i, unsigned at)
{
    const struct reg_route *owner = &d->routes[i];
    const struct reg_route *route = &d->routes[at];
    const uint64_t own = owner->claim.since[CLAIM_REQUESTS];
    const uint64_t since = route->claim.since[CLAIM_REQUESTS];
    if (owner_compare(route, owner) != 0) {
        return owner_protects(owner, route, since);
    }
    return (owner_pin_prevails(owner, route) || own < since ||
            (own == since && own > 0 && i < at)) &&
           (route_strictness(owner) > 0 || !routes_are_peers(owner, route));
}

static void owner_exclude_others(struct owner_decision *d, unsigned i)
{
    const struct reg_route *owner = &d->routes[i];
    owner_yield(d, i);
    owner_find_neighbors(d, i, route_strictness(owner) > 0 && !owner_is_catch_all(owner));
    for (size_t k = 0; owner_is_served(d, i) && k < d->found.len; k++) {
        const unsigned at = d->found.items[k];
        if (owner_is_served(d, at) && !owner_is_pin(&d->routes[at]) &&
            owner_routes_compete(owner, &d->routes[at]) && owner_excludes(d, i, at)) {
            owner_set_state(d, at, CLAIM_WAITING, i);
        }
    }
}

/* Removes the priority of the route @i if it outranks a claim that is older than the priority. A
 * newer priority of that claim does not apply here, because it may be removed as well. */
static void owner_check_priority(struct owner_decision *d, unsigned i)
{
    struct reg_route *route = &d->routes[i];
    const uint64_t since = route->claim.since[CLAIM_PRIORITY];
    if (route->priority <= 0 || owner_is_pin(route)) {
        return;
    }
    owner_find_neighbors(d, i, true);
    for (size_t k = 0; k < d->found.len; k++) {
        const struct reg_route *owner = &d->routes[d->found.items[k]];
        const bool is_settled = owner_is_pin(owner) || owner->claim.since[CLAIM_PRIORITY] <= since;
        if (owner_is_served(d, d->found.items[k]) && owner_routes_compete(owner, route) &&
            (owner->claim.since[CLAIM_REQUESTS] < since || owner_pin_prevails(owner, route)) &&
            owner_is_outranked(owner, is_settled ? owner->priority : MIN(owner->priority, 0),
                               route) &&
            !routes_are_peers(owner, route)) {
            route->priority = 0;
            route->import_priority = MIN(route->import_priority, owner->import_priority);
            owner_set_state(d, i, CLAIM_DEMOTED, d->found.items[k]);
            return;
        }
    }
}

/* Lets the demoted route @i wait if a weaker route of its own service would now precede it. */
static void owner_check_demotion(struct owner_decision *d, unsigned i)
{
    const struct reg_route *route = &d->routes[i];
    if (d->verdicts[i].state != CLAIM_DEMOTED || route_strictness(route) == 0) {
        return;
    }
    struct reg_route published = *route;
    published.priority = d->verdicts[i].priority;
    unsigned at = i;
    while (at > 0 && slice_ieq(d->routes[at - 1].service, route->service)) {
        at--;
    }
    for (; at < d->n && slice_ieq(d->routes[at].service, route->service); at++) {
        const struct reg_route *other = &d->routes[at];
        if (other->disabled || !owner_is_served(d, at) || !routes_overlap_loosely(route, other) ||
            route_is_as_strict(other, route) || guard_precedes(route, other)) {
            continue;
        }
        struct reg_route before = *other;
        before.priority = d->verdicts[at].priority;
        if (!guard_precedes(&before, &published)) {
            owner_set_state(d, i, CLAIM_WAITING, d->verdicts[i].rival);
            return;
        }
    }
}

struct owner_turn {
    uint64_t since; /* 0 for a pin, and otherwise 1 + the index of a part of the claim */
    unsigned route;
};

static int owner_turn_compare(const void *a, const void *b)
{
    const struct owner_turn *x = a;
    const struct owner_turn *y = b;
    return x->since != y->since ? (x->since < y->since ? -1 : 1) : (x->route < y->route ? -1 : 1);
}

/* Calls @act for each of the @n routes that is still served, by the age of @part. */
static void owner_run_pass(struct owner_decision *d,
                           enum claim_part part,
                           void (*act)(struct owner_decision *, unsigned))
{
    const unsigned n = d->n;
    struct owner_turn *turns = calloc(n, sizeof *turns);
    d->failed = d->failed || turns == NULL;
    for (unsigned i = 0; !d->failed && i < n; i++) {
        const struct reg_route *route = &d->routes[i];
        turns[i] = (struct owner_turn){owner_is_pin(route) ? 0 : route->claim.since[part] + 1, i};
    }
    if (!d->failed) {
        qsort(turns, n, sizeof *turns, owner_turn_compare);
    }
    for (unsigned i = 0; !d->failed && i < n; i++) {
        if (!d->routes[turns[i].route].disabled && owner_is_served(d, turns[i].route)) {
            act(d, turns[i].route);
        }
    }
    free(turns);
}

bool route_owners_decide(struct reg_route *routes, unsigned n, struct claim_verdict *verdicts)
{
    struct owner_decision d = {.routes = routes, .verdicts = verdicts, .n = n};
    for (unsigned i = 0; i < n; i++) {
        verdicts[i] = (struct claim_verdict){.priority = routes[i].priority};
        if (routes[i].disabled) {
            continue;
        }
        owner_each_group(&d, i, GROUP_EVERY_ROUTE, true, owner_index_add);
        /* An ordinary catch-all overlaps with everything, but competes only with its like. */
        if (!owner_is_catch_all(&routes[i]) || routes[i].priority > 0 || routes[i].pool.len > 0) {
            owner_each_group(&d, i, GROUP_EVERY_ROUTE, false, owner_index_add);
        }
    }
    if (d.index.len > 0) {
        owner_index_link(&d);
        owner_run_pass(&d, CLAIM_REQUESTS, owner_exclude_others);
        owner_run_pass(&d, CLAIM_PRIORITY, owner_check_priority);
        owner_run_pass(&d, CLAIM_PRIORITY, owner_check_demotion);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!owner_is_served(&d, i)) {
            routes[i].disabled = routes[i].claim.is_waiting = true;
            routes[i].priority = verdicts[i].priority;
            routes[i].closure =
                route_strictness(&routes[i]) > 0 ? ROUTE_CLOSES_OWN : ROUTE_NOT_CLOSED;
        }
    }
    vector_fini(&d.index);
    vector_fini(&d.found);
    return !d.failed;
}
