/* The functions through which the rest of registry/ reaches the cache. They run on the writer
 * thread. */
#ifndef REGISTRY_CACHE_CACHE_STATE_H_
#define REGISTRY_CACHE_CACHE_STATE_H_

#include "registry/core/state.h"

/* Frees @state, which may be NULL. */
void cache_state_free(struct cache_state *state);

/* Replaces index_bump() and index_drop() in a cache, whose indexes come from the servers. */
void cache_on_local_change(struct reg *r, enum reg_watch_kind kind, struct slice name);

#endif
