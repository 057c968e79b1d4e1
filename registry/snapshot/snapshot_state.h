/* Access to the in-memory state of restores, for the rest of registry/. The functions run on the
 * writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_SNAPSHOT_STATE_H_
#define REGISTRY_SNAPSHOT_STATE_H_

#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct snapshot_state *snapshot_state_new(void);
/* Free @s, which may be NULL. */
void snapshot_state_free(struct snapshot_state *s);

/* Return whether shadow tables may await deletion. */
bool snapshot_has_garbage(const struct reg *r);
/* Note that the tables were opened or replaced. They may include shadow tables. */
void snapshot_on_new_tables(struct reg *r);

#endif
