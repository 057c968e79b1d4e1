/* Access to the in-memory state of the data file and its checkpoints, for the rest of registry/.
 * The functions run on the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_STORAGE_STATE_H_
#define REGISTRY_STORAGE_STATE_H_

#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct storage_state *storage_state_new(const struct reg_options *options);
/* Free @s, which may be NULL. */
void storage_state_free(struct storage_state *s);

/* Open the files in r->dir at the last checkpoint, and set r->tables. Returns 0, or an error with a
 * message in @e. */
int storage_open(struct reg *r, struct errmsg *e);
/* Complete the opening after r->state is loaded. Returns E_CORRUPT if the state does not match the
 * checkpoint. */
int storage_finish_open(struct reg *r, struct errmsg *e);
/* Record that clients can read the state up to the applied entry. */
void storage_before_commit(struct reg *r);

#endif
