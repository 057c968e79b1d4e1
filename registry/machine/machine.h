/* The state machine: it opens the store, and applies the entries of the Raft log.
 *
 * The writer thread calls reg_apply() for any number of entries, and then reg_commit(). The data
 * and the applied log position change in one transaction. Indexes never decrease. */
#ifndef REGISTRY_MACHINE_MACHINE_H_
#define REGISTRY_MACHINE_MACHINE_H_

#include "registry/core/store.h"

/* Opens or creates the store, as of its last checkpoint. Returns 0, E_CORRUPT, E_DENIED, E_NOSPACE,
 * E_IO or E_NOMEM. @e then names the file and the fix. */
int reg_open(struct reg **out, const struct reg_options *o, struct errmsg *e);
/* Closes the store, which may be NULL and must have no readers. With @clean, it first writes a
 * checkpoint. Otherwise the files are as after a crash. */
void reg_close(struct reg *r, bool clean);

/* Applies the entry @raft_index, unless the store already contains it. It sets *@n to the number of
 * applied commands, and writes the first @results_max results. A malformed entry, an entry below
 * FEATURE_FLOOR or a failed write exits the process. */
void reg_apply(struct reg *r,
               uint64_t raft_index,
               uint64_t raft_term,
               struct slice entry,
               struct reg_result *results,
               unsigned results_max,
               unsigned *n);

/* If garbage collection needs more entries, appends a command without effect and returns true. Any
 * thread of the leader may call it, and calls it again when that command is applied. */
bool reg_gc_due(struct reg *r, struct buf *cmd);
/* Works likewise if no entry has advanced the log clock for REG_CLOCK_TICK_MS (core/age.h). */
bool reg_clock_tick_due(struct reg *r, struct buf *cmd);

#endif
