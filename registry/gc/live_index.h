/* The blocking-query indexes that readers see, which include the effects of pending garbage
 * collection. Only registry/ may use this header. The functions work in any transaction. */
#ifndef REGISTRY_GC_LIVE_INDEX_H_
#define REGISTRY_GC_LIVE_INDEX_H_

#include "registry/core/state.h"

/* Return the index of a resource, or the index of the last deletion of its kind if it is absent. */
uint64_t index_get(struct tx *tx,
                   const struct state *s,
                   enum reg_watch_kind kind,
                   struct slice name);
/* Return the index that the row @key of T_INDEX or T_SERVICE_INDEX will have after garbage
 * collection, or 0 if the row will be deleted. */
uint64_t index_of_row(struct tx *tx,
                      const struct state *s,
                      enum table t,
                      struct slice key,
                      struct slice value);

#endif
