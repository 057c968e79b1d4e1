/* The in-memory state of sessions and transactions. Only files in this folder may include this
 * header. The fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_KV_PRIVATE_H_
#define REGISTRY_KV_PRIVATE_H_

#include "registry/core/state.h"

struct kv_state {
    bool in_txn;         /* a transaction is being applied */
    uint32_t txn_steps;  /* the work of that transaction so far */
    bool sessions_ended; /* a session was invalidated during this entry */
    struct buf ended;    /* the sessions that this command invalidated */
};

#endif
