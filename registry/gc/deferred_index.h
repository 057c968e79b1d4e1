/* News of a node: a change of it that its services are yet to show. Header for registry/ only.
 *
 * A node's change moves the index of each service on it, of which there may be 100,000. So only the
 * node's name is stored, with the index. A look-up of a service's index takes it into account, and
 * later entries write it to the services (collector.h). A node that is deregistered with many
 * services leaves news, too: the services still lie under its name, in their grave. */
#ifndef REGISTRY_GC_DEFERRED_INDEX_H_
#define REGISTRY_GC_DEFERRED_INDEX_H_

#include "registry/state.h"

struct deferred_index {
    struct key node;   /* as in T_NODES */
    uint64_t services; /* the index that its services have at least */
    uint64_t checks;   /* ... that the checks of each service on it have; 0: as they are */
    struct key done;   /* services up to this one show it; empty: none does */
};

/* All services of @node have changed, and with @checks the checks that are bound to them. */
void deferred_index_add(struct reg *r, struct slice node, bool checks);
/* The index that news give to a service: REG_W_SERVICE, REG_W_SERVICE_CHECKS. 0: none. @service is
 * its name with the separator, as rows about it begin. */
uint64_t deferred_index_of(struct tx *tx, enum reg_watch_kind kind, struct slice service);

/* Those of @node; zeros if there are none. */
void deferred_index_find(struct tx *tx, struct slice node, struct deferred_index *out);

/* For collector.c: the first there are; store how far they got; forget them. */
bool deferred_index_first(struct tx *tx, struct deferred_index *out);
void deferred_index_store(struct reg *r, const struct deferred_index *n);
void deferred_index_remove(struct reg *r, const struct deferred_index *n);

#endif
