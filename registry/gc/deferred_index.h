/* Deferred index updates for nodes with many services. Only registry/ may use this header.
 *
 * A change of a node raises the blocking-query index of each service on it, and there can be
 * 100,000. The command therefore stores only the node and the index. Lookups of a service's index
 * include these updates until garbage collection has written them to the services. Deregistering a
 * large node also creates an update, because its dead services stay stored under its name. */
#ifndef REGISTRY_GC_DEFERRED_INDEX_H_
#define REGISTRY_GC_DEFERRED_INDEX_H_

#include "registry/core/state.h"

struct deferred_index {
    struct key node;   /* its key in T_NODES */
    uint64_t services; /* the minimum index of the services on the node */
    uint64_t checks;   /* the minimum index of those services' checks, or 0 */
    struct key resume; /* the key in T_SERVICES at which the update continues; empty at first */
};

/* Record that the current command changed all services on @node, and with @checks their checks. */
void deferred_index_add(struct reg *r, struct slice node, bool checks);
/* Return the highest pending index for a service, or 0. @kind is REG_W_SERVICE or
 * REG_W_SERVICE_CHECKS. @service is the name as a key prefix, with its separator. */
uint64_t deferred_index_of(struct tx *tx, enum reg_watch_kind kind, struct slice service);
/* Get the update for @node. Its indexes are 0 if there is none. */
void deferred_index_find(struct tx *tx, struct slice node, struct deferred_index *out);

/* For the collector: get the first update, and store its progress. */
bool deferred_index_first(struct tx *tx, struct deferred_index *out);
void deferred_index_store(struct reg *r, const struct deferred_index *update);

#endif
