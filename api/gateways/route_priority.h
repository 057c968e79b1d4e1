/* Numeric route priorities that do not change when unrelated routes are added or removed.
 *
 * A configuration file numbers its routes consecutively. `routes sync` would then have to rewrite
 * all routes to insert one. */
#ifndef API_GATEWAYS_ROUTE_PRIORITY_H_
#define API_GATEWAYS_ROUTE_PRIORITY_H_

#include "api/gateways/gateway_plan.h"

enum { ROUTE_TIES_MAX = 512 }; /* overlapping routes of one rank that keep their order */

/* The lowest result for a route with the default priority. All results are below 2^46. */
#define ROUTE_PRIORITY_ORIGIN (((int64_t)ROUTE_PRIORITY_MAX << 16) * ROUTE_TIES_MAX)

/* Sets the priority of each route. Of two routes that can match the same request, the earlier one
 * has the higher priority, or LOSSY_PRIORITY is reported. Returns false if memory is exhausted. */
bool route_set_priorities(struct gateway_plan *plan);

#endif
