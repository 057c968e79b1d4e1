/* For api/gateways/ only: the order of routes for Kong's traditional routers with ?layout=admin.
 *
 * A route's priority and copies (route_kong.h) depend only on the routes that overlap with it, so
 * that `routes sync` does not rewrite it when an unrelated route is added. */
#ifndef API_GATEWAYS_ROUTE_KONG_ADMIN_H_
#define API_GATEWAYS_ROUTE_KONG_ADMIN_H_

#include "api/gateways/formats/kong.h"

/* Return an order for each route of @g, to be passed to kong_ways() with that route. The result is
 * in the request's memory. */
const struct kong_order *kong_admin_orders(struct rendering *g);

/* Append the suffix for the name of the route @i in the way @way. @own is its first way. */
void kong_add_name_suffix(struct buf *b,
                          const struct rendering *g,
                          const struct kong_order *order,
                          unsigned i,
                          const struct kong_way *own,
                          const struct kong_way *way);

#endif
