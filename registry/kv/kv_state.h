/* Access to the in-memory state of sessions, for the rest of registry/. The
 * functions run on the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_KV_STATE_H_
#define REGISTRY_KV_STATE_H_

#include "registry/core/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct kv_state *kv_state_new(void);
/* Free @s, which may be NULL. */
void kv_state_free(struct kv_state *s);

/* Note that a session was invalidated during this entry. */
void kv_note_sessions_ended(struct reg *r);
/* Return whether a session was invalidated since the last call. */
bool kv_take_sessions_ended(struct reg *r);

/* Discard the sessions that the command has invalidated, because it was rolled back. */
void kv_discard_ended_sessions(struct reg *r);

#endif
