/* Numeric route priorities that do not change when unrelated routes are added or removed.
 *
 * A configuration file numbers its routes consecutively. `routes sync` would then have to rewrite
 * all routes to insert one. */
#ifndef API_GATEWAYS_ROUTE_PRIORITY_H_
#define API_GATEWAYS_ROUTE_PRIORITY_H_

#include "api/gateways/route_render.h"

enum { ROUTE_TIES_MAX = 512 }; /* overlapping routes of one rank that keep their order */

/* The lowest result for a route with the default priority. All results are below 2^46. */
#define ROUTE_PRIORITY_ORIGIN (((int64_t)ROUTE_PRIORITY_MAX << 16) * ROUTE_TIES_MAX)

/* Return a priority for each route of @g, in the request's memory. Of two routes that can match the
 * same request, the earlier one has the higher priority. Reports "priority" as lossy otherwise. */
const int64_t *route_stable_priorities(struct rendering *g);

#endif
