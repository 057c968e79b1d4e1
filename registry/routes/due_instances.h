/* The index of instance changes that a gateway should have applied by now.
 *
 * The store keeps only the last index of each service, so the process samples these indexes. A
 * service that changes continuously then cannot hide a gateway that has stopped. */
#ifndef REGISTRY_ROUTES_DUE_INSTANCES_H_
#define REGISTRY_ROUTES_DUE_INSTANCES_H_

#include "registry/query/query.h"

/* Records the highest index of the services that have routes. It becomes due @delay_ms later.
 * @imports is the setting route_imports. One thread calls it every few seconds, in a read
 * transaction without an ACL filter. */
void due_instances_sample(struct reg_reader *reader,
                          bool imports,
                          uint64_t now_ms,
                          uint64_t delay_ms);
/* Returns the newest sample that is due, or 0. Any thread. */
uint64_t due_instances_index(void);

#endif
