/* The thread that rewrites the state file: to reclaim unused disk space (reg_give_back()), and to
 * erase purged data (reg_erase()). */
#ifndef RAFT_COMPACTOR_H_
#define RAFT_COMPACTOR_H_

#include <pthread.h>
#include <stdbool.h>

#include "registry/store.h"

struct compactor {
    /* Private. */
    struct reg *store;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool woken;
    bool stopping;
};

/* Start the thread. Returns 0 or E_NOMEM. */
int compactor_start(struct compactor *compactor, struct reg *store);
/* Make the thread check for an erasure now. Any thread. */
void compactor_wake(struct compactor *compactor);
/* Cancel the work in progress and join the thread. */
void compactor_stop(struct compactor *compactor);

#endif
