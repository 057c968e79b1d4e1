/* Access to the in-memory state of route merging, for the rest of registry/. The functions run on
 * the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_ROUTES_STATE_H_
#define REGISTRY_ROUTES_STATE_H_

#include "registry/core/name_set.h"
#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct routes_state *routes_state_new(void);
/* Free @s, which may be NULL. */
void routes_state_free(struct routes_state *s);

/* Prepare for the commands of a log entry. */
void routes_begin_entry(struct reg *r);
/* Return the services whose routes are merged at the end of the entry. The list is borrowed. */
struct name_set *routes_pending(struct reg *r);

#endif
