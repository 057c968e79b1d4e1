/* Garbage collection: each log entry completes some of the work that earlier commands deferred.
 * Readers see the same data before and after a row is collected (gc/live.h, gc/live_index.h). */
#ifndef REGISTRY_MACHINE_COLLECTOR_H_
#define REGISTRY_MACHINE_COLLECTOR_H_

#include "registry/gc/range_tombstone.h"

/* Collects garbage for GC_STEP_US. Call it at the end of an entry. */
void gc_step(struct reg *r);
/* Removes the dead row @key, which @range covered. */
void gc_collect_row(struct reg *r, const struct range_tombstone *range, struct slice key);

#endif
