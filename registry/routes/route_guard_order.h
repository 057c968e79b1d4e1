/* Compares two routes of one service: their order, and the paths that both match. Pure. The
 * results are replicated state. */
#ifndef REGISTRY_ROUTES_ROUTE_GUARD_ORDER_H_
#define REGISTRY_ROUTES_ROUTE_GUARD_ORDER_H_

#include "registry/routes/route.h"

/* Returns true if @route is a regular expression that precedes the weaker prefix @broad, which
 * would otherwise hide it (api/gateways/rules/protection.c). */
bool guard_is_promoted(const struct reg_route *route, const struct reg_route *broad);
/* Returns true if @a comes before @b in the matching order, whatever their IDs. */
bool guard_precedes(const struct reg_route *a, const struct reg_route *b);
/* Returns true if each gateway that serves @b also serves @a. */
bool guard_accompanies(const struct reg_route *a, const struct reg_route *b);
/* Returns true if one gateway may send a request to either route. It is true if that is uncertain.
 */
bool guard_overlaps(const struct reg_route *a, const struct reg_route *b);
/* Narrows the path of @route to what it has in common with @other, as far as a path can express
 * that, and the result still precedes the weaker route @weak. The new path may be in @storage. */
void guard_narrow_path(struct reg_route *route,
                       const struct reg_route *other,
                       const struct reg_route *weak,
                       struct buf *storage);

#endif
