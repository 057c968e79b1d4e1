/* Creates and frees the state of lazy deletion, and gives other subsystems access to it. */
#include "registry/gc/gc_state.h"

#include <stdlib.h>

#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"

struct gc_state *gc_state_new(void)
{
    struct gc_state *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    s->inline_max_us = GC_INLINE_US;
    s->inline_rows_min = GC_INLINE_ROWS_MIN;
    s->step_us = GC_STEP_US;
    return s;
}

void gc_state_free(struct gc_state *s)
{
    free(s);
}

void gc_note_lag(struct reg *r)
{
    r->gc->lagged = true;
}

bool gc_has_lagged(const struct reg *r)
{
    return r->gc->lagged;
}

void gc_publish_lag(struct reg *r, bool lags)
{
    atomic_store(&r->gc->lags, lags);
}

bool gc_defers_derived_data(const struct reg *r)
{
    return r->gc->defers_derived_data;
}
