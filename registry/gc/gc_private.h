/* The in-memory state of lazy deletion. Only files in this folder may include this header. The
 * fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_GC_GC_PRIVATE_H_
#define REGISTRY_GC_GC_PRIVATE_H_

#include "registry/state.h"

struct gc_state {
    uint32_t at_once_us;     /* the work that the entry's commands have done immediately */
    uint32_t at_once_max_us; /* GC_INLINE_US, except in tests */
    uint32_t few;            /* GC_INLINE_ROWS_MIN, except in tests */
    uint32_t sweep_us;       /* GC_STEP_US, except in tests */
    bool lagged;             /* state_lags() was true at some time during this entry */
    bool sweeps_more;        /* FEATURE_LAZY_DERIVED_DATA applies to the pending work */
    atomic_bool lags;        /* state_lags() as of the last commit, for any thread */
};

#endif
