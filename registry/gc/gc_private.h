/* The in-memory state of lazy deletion. Only files in this folder may include this header. The
 * fields belong to the writer thread. */
#ifndef REGISTRY_GC_GC_PRIVATE_H_
#define REGISTRY_GC_GC_PRIVATE_H_

#include <string.h>

#include "registry/core/state.h"

struct gc_state {
    uint32_t inline_us;       /* the work that the entry's commands have done immediately */
    uint32_t inline_max_us;   /* GC_INLINE_US, except in tests */
    uint32_t inline_rows_min; /* GC_INLINE_ROWS_MIN, except in tests */
    uint32_t step_us;         /* GC_STEP_US, except in tests */
    bool lagged;              /* state_lags() was true at some time during this entry */
};

#endif
