/* Sessions that ended with very many keys, or with very many others. Header for registry/ only.
 *
 * They lie in graves (range_tombstone.h): a session is dead when its row under its node does, or one under a
 * check that it hangs on. Each key still names its dead session. Readers see what became of it
 * then: released, or deleted. Before a command changes it ended_settle() writes that, with its lock
 * delay; collector.c does the rest. */
#ifndef REGISTRY_ENDED_H_
#define REGISTRY_ENDED_H_

#include "registry/gc/range_tombstone.h"

/* Is @s, a record that was found, dead? @out: the grave in which it has lain longest. */
bool ended_is(struct tx *tx, const struct reg_session *s, struct grave *out);
/* The stored @e as it is now. False: it went with its session, which lies in @g. */
bool ended_view(struct tx *tx, struct reg_kv *e, struct grave *g);

/* The session @id, if it is dead and its row still there. */
bool ended_find(struct tx *tx, struct slice id, struct reg_session *s, struct grave *out);

/* Are there dead sessions? */
bool ended_any(struct tx *tx);
/* How many keys went with their sessions, and lie in no grave of their own? */
uint64_t ended_count_keys(struct tx *tx);

/* Write what became of @key, which is not in the map. */
void ended_settle(struct reg *r, struct slice key);
/* The same for @e, which was deleted by the command @index: it may have been locked before. False:
 * then it was gone already. */
bool ended_before(struct reg *r, struct reg_kv *e, uint64_t index);
enum { ENDED_AT_ONCE = 16 };
/* See to some keys, so many, of the dead session @id, and if those were all to the session. False:
 * there are more. */
bool ended_sweep(struct reg *r, struct slice id);

#endif
