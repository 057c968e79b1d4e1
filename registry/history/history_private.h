/* The in-memory state of the retention of history. Only files in this folder may include this
 * header. The fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_HISTORY_HISTORY_PRIVATE_H_
#define REGISTRY_HISTORY_HISTORY_PRIVATE_H_

#include "registry/state.h"

struct history_state {
    uint64_t size_max;               /* in bytes; 0 disables history */
    int64_t retention_ms;            /* the age limit */
    bool has_garbage;                /* expired rows may await deletion */
    bool disk_low;                   /* the disk is nearly full, so every entry checks the size */
    int64_t checked_ms;              /* the time of the last check of the limits */
    atomic_uint_fast64_t next_floor; /* the floor that the leader should propose, or 0 */
};

#endif
