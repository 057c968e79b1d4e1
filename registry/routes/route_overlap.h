/* Compares the requests of two routes. Pure.
 *
 * The merge uses these results (route_protect.c), so changing one needs a feature version. */
#ifndef REGISTRY_ROUTES_ROUTE_OVERLAP_H_
#define REGISTRY_ROUTES_ROUTE_OVERLAP_H_

#include "registry/routes/route.h"

/* Returns the name in the label `gateway`, or an empty slice if @route is for all gateways. */
struct slice route_gateway_label(const struct reg_route *route);
/* Returns the literal text with which every path of @route starts. */
struct slice route_literal_prefix(const struct reg_route *route);
/* Returns the length of the text with which the literal prefixes of both routes start. */
size_t route_common_prefix_length(const struct reg_route *a, const struct reg_route *b);
/* Returns true if the host @pattern, which can start with "*.", matches all that @host matches. */
bool route_host_covers(struct slice pattern, struct slice host);
/* Returns a number that is lower for a more specific host pattern. */
unsigned route_host_rank(struct slice pattern);
/* Returns the highest route_host_rank() of the hosts of @route. */
unsigned route_hosts_rank(const struct reg_route *route);
/* Returns the place of @route in the matching order, apart from its service and its restrictions.
 * Lower comes first. */
uint64_t route_order_rank(const struct reg_route *route);
/* Returns true if @a matches every host that @b matches. */
bool route_covers_hosts(const struct reg_route *a, const struct reg_route *b);
/* Returns the methods of @route, with HEAD if it has GET. 0 means all. */
uint16_t route_methods_with_head(const struct reg_route *route);
/* Returns true if both sets have a method in common. The empty set stands for all methods. */
bool route_methods_overlap(uint16_t a, uint16_t b);
/* Returns the methods that are in both sets, which must overlap. */
uint16_t route_common_methods(uint16_t a, uint16_t b);
/* Returns the hosts that both routes match, which must overlap. The list may be in @storage. */
struct reg_list route_common_hosts(struct buf *storage,
                                   const struct reg_route *a,
                                   const struct reg_route *b);

/* Returns true if a path may match both routes. The result is true if that is uncertain. */
bool route_paths_overlap(const struct reg_route *a, const struct reg_route *b);
/* Does the same for a request, with its host and method. */
bool routes_overlap(const struct reg_route *a, const struct reg_route *b);
/* Does the same, but @a also matches another letter case, a final slash, and HEAD for GET. */
bool routes_overlap_loosely(const struct reg_route *a, const struct reg_route *b);
/* Returns true if both routes have the same path, hosts and methods. */
bool routes_match_equally(const struct reg_route *a, const struct reg_route *b);
/* Returns true if @a is known to match every path of @b. */
bool route_covers_path(const struct reg_route *a, const struct reg_route *b);
/* Does the same for a request, with its host and method. */
bool route_covers(const struct reg_route *a, const struct reg_route *b);

/* Returns the scopes of both lists in @storage, or @a if that buffer has failed. */
struct reg_list route_join_scopes(struct buf *storage, struct reg_list a, struct reg_list b);

#endif
