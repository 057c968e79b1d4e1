/* Garbage collection of dead sessions (gc/dead_session.h). Only registry/ may use this header.
 *
 * To *settle* a key is to store the state in which readers see it, together with its lock delay. */
#ifndef REGISTRY_KV_SESSION_COLLECT_H_
#define REGISTRY_KV_SESSION_COLLECT_H_

#include "registry/gc/dead_session.h"

/* Settle @key if a dead session holds it. Call it before changing the key. @key must not point into
 * a table. */
void dead_session_settle_key(struct reg *r, struct slice key);
/* Settle the key @e, which the command @index deleted, if its session was dead by then. Return
 * false if the session's invalidation had already deleted the key. */
bool dead_session_settle_deleted_key(struct reg *r, struct reg_kv *e, uint64_t index);
/* Settle one batch of the keys of the dead session @id. After the last batch, remove the session
 * and return true. */
bool dead_session_collect(struct reg *r, struct slice id);

/* Collect the whole dead session @id, which @range covers. */
void dead_session_collect_all(struct reg *r, const struct range_tombstone *range, struct slice id);
/* Call dead_session_collect(), and return its cost. */
unsigned dead_session_collect_batch(struct reg *r, struct slice id);

#endif
