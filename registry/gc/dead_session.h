/* Sessions that ended with very many keys, or with very many others. Header for registry/ only.
 *
 * They lie in graves (range_tombstone.h): a session is dead when its row under its node does, or
 * one under a check that it hangs on. Each key still names its dead session. Readers see what
 * became of it then: released, or deleted. Before a command changes it dead_session_settle_key()
 * writes that, with its lock delay; collector.c does the rest. */
#ifndef REGISTRY_GC_DEAD_SESSION_H_
#define REGISTRY_GC_DEAD_SESSION_H_

#include "registry/gc/range_tombstone.h"

/* Is @s, a record that was found, dead? @out: the grave in which it has lain longest. */
bool dead_session_is(struct tx *tx, const struct reg_session *s, struct range_tombstone *out);
/* The stored @e as it is now. False: it went with its session, which lies in @g. */
bool dead_session_view_key(struct tx *tx, struct reg_kv *e, struct range_tombstone *g);

/* The session @id, if it is dead and its row still there. */
bool dead_session_find(struct tx *tx,
                       struct slice id,
                       struct reg_session *s,
                       struct range_tombstone *out);

/* Are there dead sessions? */
bool dead_session_any(struct tx *tx);
/* How many keys went with their sessions, and lie in no grave of their own? */
uint64_t dead_session_count_keys(struct tx *tx);

/* Write what became of @key, which is not in the map. */
void dead_session_settle_key(struct reg *r, struct slice key);
/* The same for @e, which was deleted by the command @index: it may have been locked before. False:
 * then it was gone already. */
bool dead_session_settle_deleted_key(struct reg *r, struct reg_kv *e, uint64_t index);
enum { DEAD_SESSION_KEYS_MAX = 16 };
/* See to some keys, so many, of the dead session @id, and if those were all to the session. False:
 * there are more. */
bool dead_session_collect(struct reg *r, struct slice id);

#endif
