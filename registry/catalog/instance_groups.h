/* Queries over all instances whose results are much smaller than the catalog.
 *
 * In a large catalog they use an index in memory, which all readers of a store share. The first
 * query builds it. Call them inside a read transaction. If the reader has a limit
 * (reg_read_bound()), they cut the read off instead of building the index or waiting for it. */
#ifndef REGISTRY_CATALOG_INSTANCE_GROUPS_H_
#define REGISTRY_CATALOG_INSTANCE_GROUPS_H_

#include "registry/query/query.h"

struct instance_groups;

/* Returns the empty index of a store, or NULL if memory is exhausted. */
struct instance_groups *instance_groups_new(void);
void instance_groups_free(struct instance_groups *groups); /* accepts NULL */

/* Receives the first of @count instances that have the same name, tags, kind and mesh settings. */
typedef void (*reg_group_fn)(void *arg, const struct reg_service *instance, uint64_t count);
/* Calls @each for groups that together contain every instance once, in the order of
 * reg_all_instances(). It omits the services that the reader cannot see, whatever their nodes. */
void reg_each_instance_group(struct reg_reader *rd, reg_group_fn each, void *arg);

/* Finds the first visible instance with this ID, in any service and on any node. */
bool reg_instance_find_by_id(struct reg_reader *rd, struct slice id, struct reg_service *out);

#endif
