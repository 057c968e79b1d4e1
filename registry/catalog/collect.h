/* Garbage collection of instances, checks and deferred index updates, for machine/collector.c. */
#ifndef REGISTRY_CATALOG_COLLECT_H_
#define REGISTRY_CATALOG_COLLECT_H_

#include "registry/gc/range_tombstone.h"

/* These remove a dead row of T_SERVICES and of T_CHECKS. @record is a copy of its value. */
void catalog_collect_service(struct reg *r,
                             const struct range_tombstone *range,
                             struct slice record);
void catalog_collect_check(struct reg *r, const struct range_tombstone *range, struct slice record);
/* Remove the check at @key of T_CHECKS, which was deleted with its instance. */
void catalog_collect_instance_check(struct reg *r,
                                    const struct range_tombstone *range,
                                    struct slice key);
/* Write a batch of the first deferred index update. Return the cost, or 0 if none is pending. */
unsigned catalog_collect_deferred_index(struct reg *r);

#endif
