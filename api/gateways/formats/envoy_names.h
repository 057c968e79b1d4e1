/* Envoy: the names of the clusters that it polls.
 *
 * The name of a cluster ends in a hash of its service's restrictions, if there are any. A route
 * table thus reaches only the instances that were listed for the same restrictions, in whichever
 * order Envoy receives routes, clusters and endpoints.
 *
 * Such a cluster also has an alias without the hash, for a user's own routes. If the restrictions
 * end, the open routes use that name, so they must wait until Envoy has replaced the alias. Each
 * list of clusters therefore has an empty marker cluster, whose name identifies the set of aliases.
 * A route table names its marker, and Envoy rejects the table until it has that cluster. */
#ifndef API_GATEWAYS_FORMATS_ENVOY_NAMES_H_
#define API_GATEWAYS_FORMATS_ENVOY_NAMES_H_

#include "api/gateways/gateway_plan.h"
#include "api/gateways/route_table.h"
#include "base/hash_map.h"

#define ENVOY_MARKER "rollcall-marker" /* the start of the marker's name */

/* Fills the zeroed @hashes from @table, which may be NULL. The caller checks `failed`, and frees
 * the map. */
void envoy_hash_restrictions(struct api_req *r,
                             const struct route_table *table,
                             struct hash_map *hashes);
/* Returns the hash for the services of the route at @position, or 0 if they have no restrictions.
 * @hashes can be from another table. */
uint64_t envoy_restrictions_of(const struct hash_map *hashes,
                               const struct route_table *table,
                               unsigned position);
/* Returns the end of a cluster's name for such a hash, in the request's memory. */
struct slice envoy_name_suffix(struct api_req *r, uint64_t hash);
/* Stores that end in the member `text` of each upstream of @plan, which was built from @table. */
void envoy_name_clusters(struct api_req *r,
                         struct gateway_plan *plan,
                         const struct route_table *table,
                         const struct hash_map *hashes);
/* Returns the name of the marker for @table and its @hashes, in the request's memory.
 * A failed allocation sets hashes->failed. */
const char *envoy_marker_name(struct api_req *r,
                              const struct route_table *table,
                              struct hash_map *hashes);

#endif
