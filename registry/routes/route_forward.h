/* Maps between the paths of requests and the *forwarded* paths, which a service receives after
 * `strip` and `rewrite`. Pure. The results are replicated state. */
#ifndef REGISTRY_ROUTES_ROUTE_FORWARD_H_
#define REGISTRY_ROUTES_ROUTE_FORWARD_H_

#include "registry/routes/route.h"

enum { ROUTE_ORIGINS_MAX = 2 };

/* Returns true if @route changes the path of a request. */
static inline bool route_moves(const struct reg_route *route)
{
    return route->strip.len > 0 || route->rewrite.len > 0;
}

/* Returns true if both routes change a path in the same way. */
static inline bool routes_move_alike(const struct reg_route *a, const struct reg_route *b)
{
    return slice_eq(a->strip, b->strip) && slice_eq(a->rewrite, b->rewrite);
}

/* Returns true if the path of @route starts with the literal segments of its `strip`. */
bool route_can_strip(const struct reg_route *route);

/* Returns @route with its forwarded paths, which may be in @storage. The result serves only for
 * comparisons, because its path can be too long. */
struct reg_route route_forwarded(const struct reg_route *route, struct buf *storage);

/* Fills @out with copies of @target that match the requests which @route forwards to the paths of
 * @target, or more. Their paths may be in @storage. Returns their number. */
unsigned route_find_origins(const struct reg_route *route,
                            const struct reg_route *target,
                            struct buf storage[ROUTE_ORIGINS_MAX],
                            struct reg_route out[ROUTE_ORIGINS_MAX]);

#endif
