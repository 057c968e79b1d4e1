/* Access to the in-memory state of lazy deletion, for the rest of registry/. The functions run on
 * the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_GC_GC_STATE_H_
#define REGISTRY_GC_GC_STATE_H_

#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct gc_state *gc_state_new(void);
/* Free @s, which may be NULL. */
void gc_state_free(struct gc_state *s);

/* Note that rows await garbage collection during this entry. */
void gc_note_lag(struct reg *r);
/* Return whether rows awaited garbage collection at some time during this entry. */
bool gc_has_lagged(const struct reg *r);
/* Tell other threads whether the committed state has rows that await garbage collection. */
void gc_publish_lag(struct reg *r, bool lags);
/* Return whether derived data is updated when its rows are collected. */
bool gc_defers_derived_data(const struct reg *r);

#endif
