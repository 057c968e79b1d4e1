/* The log clock, which measures durations equally on all servers. Only registry/ may use this
 * header. */
#ifndef REGISTRY_CORE_LOG_CLOCK_H_
#define REGISTRY_CORE_LOG_CLOCK_H_

#include "registry/batch.h"
#include "registry/core/state.h"

/* Sets r->clock_ns for the entry @raft_index, which follows r->state.raft_index. */
void clock_step(struct reg *r, const struct reg_batch *batch, uint64_t raft_index);
/* Returns the log clock of the last entry that @tx contains, or 0. */
int64_t clock_stored_ns(struct tx *tx);
/* Returns true if a period that ends at @until_ns, and lasts at most @lasts_ns, has not ended. */
bool clock_is_before(const struct reg *r, int64_t until_ns, int64_t lasts_ns);

/* Returns the wall time of the entry that is being applied, less any forward jump that has not yet
 * lasted an hour by the log clock (base/jump_filter.h). It is the same on all servers. */
int64_t clock_confirmed_ns(struct reg *r);

#endif
