/* Access to the in-memory state of nodes, instances and checks, for the rest of registry/. The
 * functions run on the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_CATALOG_STATE_H_
#define REGISTRY_CATALOG_STATE_H_

#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct catalog_state *catalog_state_new(void);
/* Free @s, which may be NULL. */
void catalog_state_free(struct catalog_state *s);

/* Note that the tables were replaced. The next entry checks them for instances in warm-up. */
void catalog_on_new_tables(struct reg *r);

#endif
