/* The in-memory state of the retention of history. Only files in this folder may include this
 * header. The fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_HISTORY_HISTORY_PRIVATE_H_
#define REGISTRY_HISTORY_HISTORY_PRIVATE_H_

#include "registry/state.h"

struct history_state {
    uint64_t history_bytes;           /* the size limit; 0 disables history */
    int64_t history_ms;               /* the retention time */
    bool history_behind;              /* expired rows may await deletion */
    bool history_tight;               /* the disk is nearly full, so every entry checks the size */
    int64_t history_looked_ms;        /* the time of the last size check */
    atomic_uint_fast64_t history_restart; /* the index up to which history should expire, or 0 */
};

#endif
