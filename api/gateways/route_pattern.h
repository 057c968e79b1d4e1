/* The path of a route as a regular expression, and the path that its service receives. Pure. */
#ifndef API_GATEWAYS_ROUTE_PATTERN_H_
#define API_GATEWAYS_ROUTE_PATTERN_H_

#include "base/buf.h"
#include "registry/routes/route_forward.h"

/* Appends an expression for the whole path. Unless @rest is NULL, the part that the service
 * receives is a group with that name. An empty name gives a plain group. */
void route_regex(struct buf *out, const struct reg_route *route, const char *rest);
/* Returns true if that path is constant, because the route strips all of an exact path. */
bool route_moves_to_one(const struct reg_route *route);
/* Appends the new path up to the group of route_regex(), or all of a constant one. */
void route_add_target(struct buf *out, const struct reg_route *route);

#endif
