/* For api/gateways/ only: routes that nearly serve a request. */
#ifndef API_GATEWAYS_ROUTE_NEAR_H_
#define API_GATEWAYS_ROUTE_NEAR_H_

#include "api/gateways/route_query.h"
#include "base/text/json.h"

/* The members Next, routes that would serve if it were not for @route, and, without @route, Nearly:
 * those that take the path, and what keeps them from the request. A few of each, of the first
 * ROUTES_LONG routes; only those that the caller may know of. */
void route_put_near(struct api_req *r,
                    struct json *j,
                    const struct route_table *t,
                    struct route_query *q,
                    const struct reg_route *route);

#endif
