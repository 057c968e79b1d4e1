/* Routes are sorted by rank. Among the routes of a service that have the same rank, a stricter one
 * comes first. Strictness is only a partial order, so a second pass applies it. Any plugin may
 * restrict access, so a route with plugins precedes an otherwise equally strict one without. */
#include "api/gateways/route_order.h"

#include <stdlib.h>

#include "registry/routes/route_strictness.h"

enum { MOVE_DISTANCE_MAX = 64 };

struct sort_key {
    uint64_t rank;
    unsigned service;    /* ascends with the name of the service */
    unsigned strictness; /* twice route_strictness(), plus 1 for plugins */
    unsigned position;
};

/* Returns 2 for a known restriction, 1 for other plugins, and otherwise 0. */
static unsigned sort_key_class(const struct sort_key *key)
{
    return key->strictness < 2 ? key->strictness : 2;
}

static int sort_key_compare(const void *a, const void *b)
{
    const struct sort_key *x = a;
    const struct sort_key *y = b;
    if (x->rank != y->rank) {
        return x->rank < y->rank ? -1 : 1;
    }
    if (x->service == y->service && sort_key_class(x) != sort_key_class(y)) {
        return sort_key_class(x) > sort_key_class(y) ? -1 : 1;
    }
    return (x->position > y->position) - (x->position < y->position);
}

/* A closed route has its own rules (rules/rules.h), so only its other restrictions are compared. */
static struct reg_route order_without_closure(const struct reg_route *route)
{
    struct reg_route copy = *route;
    copy.closure = ROUTE_NOT_CLOSED;
    return copy;
}

/* Returns the position to which the key @at moves: before the tied routes that are weaker in every
 * respect. It passes no other route with which it can share a request. */
static unsigned order_find_tie_position(const struct reg_route *routes,
                                        const struct sort_key *keys,
                                        unsigned at)
{
    unsigned first = at; /* the earliest route that may be weaker */
    for (unsigned i = at; i-- > 0;) {
        if (at - i > MOVE_DISTANCE_MAX || keys[i].rank != keys[at].rank ||
            keys[i].service != keys[at].service) {
            break;
        }
        first = keys[i].strictness < keys[at].strictness ? i : first;
    }
    unsigned position = at;
    const struct reg_route route = order_without_closure(&routes[keys[at].position]);
    for (unsigned i = at; i-- > first;) {
        const struct reg_route other = order_without_closure(&routes[keys[i].position]);
        const bool adds_plugins = route.plugins.len > 0 && other.plugins.len == 0;
        if (adds_plugins ? route_is_as_strict(&route, &other) : route_is_stricter(&route, &other)) {
            position = i;
        } else if (routes_overlap_loosely(&route, &other) ||
                   routes_overlap_loosely(&other, &route)) {
            break;
        }
    }
    return position;
}

bool route_order_sort(const struct reg_route *routes, unsigned n, unsigned *order)
{
    struct sort_key *keys = calloc((size_t)n + 1, sizeof *keys);
    if (keys == NULL) {
        return false;
    }
    for (unsigned i = 0, service = 0; i < n; i++) {
        const struct reg_route *route = &routes[i];
        service += i > 0 && !slice_ieq(routes[i - 1].service, route->service);
        const unsigned strictness = route_strictness(route) << 1 | (route->plugins.len > 0);
        keys[i] = (struct sort_key){route_order_rank(route), service, strictness, i};
    }
    qsort(keys, n, sizeof *keys, sort_key_compare);
    for (unsigned i = 1; i < n; i++) {
        const struct sort_key moved = keys[i];
        const unsigned to = moved.strictness > 0 ? order_find_tie_position(routes, keys, i) : i;
        memmove(&keys[to + 1], &keys[to], (i - to) * sizeof *keys);
        keys[to] = moved;
    }
    for (unsigned i = 0; i < n; i++) {
        order[i] = keys[i].position;
    }
    free(keys);
    return true;
}
