/* A priority consists of the route's rank and of its level among the routes of that rank.
 *
 * The level is one more than the highest level of an earlier route that may overlap. Exact paths
 * and prefixes of one rank overlap only if they are equal. Templates and regular expressions may
 * overlap if the fixed part of one starts with the fixed part of the other. Two maps answer this
 * without comparing all pairs. A hash collision only raises a level. A derived rule counts as its
 * anchor, and can match another letter case, so the case is ignored. */
#include "api/gateways/route_priority.h"

#include "base/hash.h"
#include "base/hash_map.h"
#include "base/vector.h"

/* For each hash of a host and a path: the number of levels that are in use. */
struct levels {
    struct hash_map at;    /* by routes with exactly this fixed part */
    struct hash_map below; /* by routes whose fixed part starts with it */
    bool literal;          /* the routes are exact paths or prefixes */
};

static uint64_t levels_used(const struct hash_map *map, uint64_t hash)
{
    const uint64_t *used = hash_map_find(map, hash64_mix(hash));
    return used != NULL ? *used : 0;
}

static void levels_raise(struct hash_map *map, uint64_t hash, uint64_t used)
{
    if (used > levels_used(map, hash)) {
        (void)hash_map_put(map, hash64_mix(hash), used); /* the hash may be known */
    }
}

/* Mark @used levels as taken by @route on @host; 0 marks none. Returns the number of levels that
 * the overlapping routes took before. */
static uint64_t levels_visit(struct levels *levels,
                             const struct reg_route *route,
                             struct slice host,
                             uint64_t used)
{
    const bool literal = levels->literal;
    const size_t length = literal ? route->path.len : route_fixed_part(route);
    uint64_t hash = hash64(HASH64_INIT, host);
    uint64_t before = 0;
    for (size_t i = 0; i < length; i++) {
        if (!literal && (i == 0 || route->path.p[i - 1] == '/')) {
            before = MAX(before, levels_used(&levels->at, hash));
            levels_raise(&levels->below, hash, used);
        }
        hash = hash64_step(hash, (unsigned char)slice_lower(route->path.p[i]));
    }
    before = MAX(before, levels_used(&levels->below, hash));
    levels_raise(&levels->at, hash, used);
    levels_raise(&levels->below, hash, used);
    return before;
}

/* Call levels_visit() for each host of @route, or once if hosts are not distinguished. */
static uint64_t levels_visit_hosts(struct levels *levels,
                                   const struct reg_route *route,
                                   bool by_host,
                                   uint64_t used)
{
    if (!by_host || reg_list_count(route->hosts) == 0) {
        return levels_visit(levels, route, slice_of(NULL, 0), used);
    }
    uint64_t before = 0;
    struct slice host;
    for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
        const uint64_t on_host = levels_visit(levels, route, host, used);
        before = MAX(before, on_host);
    }
    return before;
}

static bool has_wildcard_host(const struct reg_route *route)
{
    struct slice host;
    for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
        if (host.p[0] == '*') {
            return true;
        }
    }
    return false;
}

bool route_set_priorities(struct gateway_plan *plan)
{
    const uint64_t rank_max = ((uint64_t)2 * ROUTE_PRIORITY_MAX << 16) + UINT16_MAX;
    bool ok = true;
    struct levels levels = {0};
    for (unsigned first = 0, end = 0; first < plan->n_routes; first = end) {
        const uint64_t rank = reg_route_rank(plan->routes[first].published);
        const uint8_t match = plan->routes[first].published->match;
        levels.literal = match == ROUTE_EXACT || match == ROUTE_PREFIX;
        bool by_host = true; /* a wildcard overlaps with other host names */
        for (end = first;
             end < plan->n_routes && reg_route_rank(plan->routes[end].published) == rank; end++) {
            by_host = by_host && !has_wildcard_host(plan->routes[end].published);
        }
        for (unsigned i = first; i < end; i++) {
            uint64_t level = levels_visit_hosts(&levels, plan->routes[i].published, by_host, 0);
            (void)levels_visit_hosts(&levels, plan->routes[i].published, by_host, level + 1);
            if (level >= ROUTE_TIES_MAX) {
                gateway_plan_report(plan, LOSSY_PRIORITY);
                level = ROUTE_TIES_MAX - 1;
            }
            plan->routes[i].priority =
                (int64_t)((rank_max - rank + 1) * ROUTE_TIES_MAX - 1 - level);
        }
        ok = ok && !levels.at.failed && !levels.below.failed;
        hash_map_clear(&levels.at);
        hash_map_clear(&levels.below);
    }
    hash_map_fini(&levels.at);
    hash_map_fini(&levels.below);
    return ok;
}
