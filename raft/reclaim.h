/* A thread that syncs what the state machine must not wait for: a few pages, so that others can be
 * used again between two checkpoints (reg_reclaim()); and a checkpoint when the last one is so old
 * that a start would replay too much. Snapshots make them sooner, but wait while the log is needed
 * for another server. */
#ifndef RAFT_RECLAIM_H_
#define RAFT_RECLAIM_H_

#include "base/worker.h"
#include "registry/core/store.h"

struct reclaim {
    /* Private. */
    struct reg *store;
    struct worker worker;
    atomic_bool wanted;
    atomic_bool overdue;
};

int reclaim_start(struct reclaim *r, struct reg *store); /* 0 or E_NOMEM */
void reclaim_stop(struct reclaim *r);
/* Any thread: do it once more, soon; with @overdue a checkpoint. */
void reclaim_wake(struct reclaim *r, bool overdue);

#endif
