/* The in-memory state of route merging. Only files in this folder may include this header. The
 * fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_ROUTES_PRIVATE_H_
#define REGISTRY_ROUTES_PRIVATE_H_

#include "registry/core/name_set.h"
#include "registry/core/state.h"
#include "registry/routes/route_publishers.h"

struct routes_state {
    struct name_set pending; /* the services to merge at the end of the entry */
    uint32_t route_seq;      /* orders the tombstones that one entry creates */
    bool routes_buried;      /* a lazy delete in this entry affected routes */
    struct route_publishers publishers;
    struct {
        pthread_mutex_t lock; /* the writer thread reads the other fields without it */
        struct buf records;
        uint64_t expires_ms;
    } before_restore;
};

/* Returns true while later entries continue a rebuild (route_anew.c). */
bool routes_rebuild_is_pending(struct tx *tx);
/* Save the current routes for reg_routes_before_restore(). */
void routes_copy_before_restore(struct reg *r);
/* Free that copy if it has expired. */
void routes_expire_copy(struct routes_state *state);

#endif
