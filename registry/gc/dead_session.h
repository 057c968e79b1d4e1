/* Sessions that are invalidated but not yet collected. Only registry/ may use this header.
 *
 * A session is invalidated lazily if it holds many keys, or if many sessions are invalidated at
 * once. It is dead if a range tombstone covers its row in T_SESSION_BY_NODE, or one of its rows in
 * T_SESSION_BY_CHECK. Its keys still name it, but readers see them as released or deleted. */
#ifndef REGISTRY_GC_DEAD_SESSION_H_
#define REGISTRY_GC_DEAD_SESSION_H_

#include "registry/gc/range_tombstone.h"

/* Return whether the stored session @s is dead. If so, @out is its earliest tombstone. */
bool dead_session_is(struct tx *tx, const struct reg_session *s, struct range_tombstone *out);
/* Find the session @id if it is dead and still stored. */
bool dead_session_find(struct tx *tx,
                       struct slice id,
                       struct reg_session *s,
                       struct range_tombstone *out);
/* Change the stored key @e to the key that readers see. Return false if the key was deleted with
 * its session; @range is then the session's tombstone. */
bool dead_session_view_key(struct tx *tx, struct reg_kv *e, struct range_tombstone *range);
/* Return whether any session is dead. */
bool dead_session_any(struct tx *tx);
/* Count the keys that were deleted with their session, and that no tombstone of T_KV covers. */
uint64_t dead_session_count_keys(struct tx *tx);

#endif
