/* The wall clock of the log, for irreversible actions. Header for registry/ only. */
#ifndef REGISTRY_PASSING_H_
#define REGISTRY_PASSING_H_

#include <stdint.h>

struct reg;

/* Returns the wall time of the entry that is being applied, less any forward jump that has not yet
 * lasted an hour by the log clock (base/jump_filter.h). It is the same on all servers. Below
 * FEATURE_CLOCK_FILTER it is the entry's wall time. */
int64_t clock_confirmed_ns(struct reg *r);

#endif
