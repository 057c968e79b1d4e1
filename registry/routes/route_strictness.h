/* Compares the restrictions of two routes, and includes the comparison of their requests. Pure.
 *
 * The merge uses these results (route_protect.c), so changing one needs a feature version. */
#ifndef REGISTRY_ROUTES_ROUTE_STRICTNESS_H_
#define REGISTRY_ROUTES_ROUTE_STRICTNESS_H_

#include "registry/routes/route_overlap.h"

/* Returns true if @a denies every client that @b denies. */
bool route_is_as_strict(const struct reg_route *a, const struct reg_route *b);
/* Returns true if @a denies those clients and further ones. */
bool route_is_stricter(const struct reg_route *a, const struct reg_route *b);
/* Returns 0 for a route without restrictions. Of two routes that are not closed, the stricter one
 * has the higher number, but a higher number does not imply that a route is stricter. */
unsigned route_strictness(const struct reg_route *route);

#endif
