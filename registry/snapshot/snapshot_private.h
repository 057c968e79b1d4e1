/* The in-memory state of restores. Only files in this folder may include this header. The fields
 * belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_SNAPSHOT_PRIVATE_H_
#define REGISTRY_SNAPSHOT_PRIVATE_H_

#include "registry/core/state.h"

struct snapshot_state {
    bool alone;                            /* the entry only starts or completes a restore */
    bool untidy;                           /* shadow tables may await deletion by reg_tidy() */
    struct buf plan;                       /* from restore_plan_exchange() */
    atomic_uint_fast64_t capture_id;       /* the restore for reg_restore_capture(), or 0 */
    struct reg_snapshot *_Atomic captured; /* the state before that restore */
};

#endif
