/* The thread that rewrites the state file: to reclaim unused disk space (reg_give_back()), and to
 * erase purged data (reg_erase()). */
#ifndef RAFT_COMPACTOR_H_
#define RAFT_COMPACTOR_H_

#include "base/worker.h"
#include "registry/core/store.h"

/* The schedule of one kind of work. */
struct compactor_task {
    const char *name;
    const char *failure; /* the log message */
    uint64_t retry_max_ms;
    uint64_t retry_ms; /* the delay after the previous failure; 0 after a success */
    uint64_t due_ms;
    uint64_t warn_ms;
};

struct compactor {
    /* Private. */
    struct reg *store;
    struct worker worker;
    struct compactor_task erase;
    struct compactor_task reclaim;
};

/* Start the thread. Returns 0 or E_NOMEM. */
int compactor_start(struct compactor *compactor, struct reg *store);
/* Make the thread check for an erasure now. Any thread. */
void compactor_wake(struct compactor *compactor);
/* Cancel the work in progress and join the thread. */
void compactor_stop(struct compactor *compactor);

#endif
