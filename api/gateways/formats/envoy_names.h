/* Envoy: the names of the clusters that it polls.
 *
 * The name of a cluster ends in a hash of its service's restrictions, if there are any. No name is
 * ever used for other restrictions. A route table thus reaches only the instances that were listed
 * for the same restrictions, in whichever order Envoy receives routes, clusters and endpoints.
 * That includes the previous form of a cluster, which serves requests while Envoy warms the next
 * one. */
#ifndef API_GATEWAYS_FORMATS_ENVOY_NAMES_H_
#define API_GATEWAYS_FORMATS_ENVOY_NAMES_H_

#include "api/gateways/gateway_plan.h"
#include "api/gateways/route_table.h"
#include "base/hash_map.h"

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

#endif
