/* What the files about sessions share: apply_session.c, where what is not said to be elsewhere is,
 * session_end.c, lock_delay.c and dead_session.c. */
#ifndef REGISTRY_SESSION_PARTS_H_
#define REGISTRY_SESSION_PARTS_H_

#include "registry/catalog/owned.h"
#include "registry/gc/dead_session.h"

enum { SESSION_ID_SIZE = 36 };

/* The keys of its rows in T_SESSION_BY_NODE and T_SESSION_BY_CHECK; of what T_HELD says that it
 * holds, from @kv_key on. */
void session_node_key(struct key *k, struct slice node, struct slice id);
void session_check_key(struct key *k, struct slice node, struct slice check_id, struct slice id);
void session_held_key(struct key *k, struct slice id, struct slice kv_key);

/* A copy of the session in @keep; false when there is none. */
bool session_keep(struct reg *r, struct slice id, struct buf *keep, struct reg_session *s);
/* The first session that @t lists under @prefix, which ends with a separator. */
bool session_first_under(struct reg *r,
                         enum table t,
                         const struct key *prefix,
                         char id[SESSION_ID_SIZE]);
/* Remove the rows of @s, which is not in the map; of the session with this @id, be it dead. */
void session_drop(struct reg *r, const struct reg_session *s);
void session_take(struct reg *r, struct slice id);

/* Lists the session @id on the node @to. Returns false, and changes nothing, if one of its checks
 * is missing or critical there. */
bool session_move(struct reg *r, struct slice id, struct slice to);

/* cluster_session_move.c. These functions move the sessions for which reg_session_is_movable() is
 * true, and do nothing before FEATURE_CLUSTER_SESSIONS. No argument may point into the store. */

/* Moves the next batch from a failed server to the live ones. Returns true if more follow. */
bool sessions_rehome(struct reg *r, const struct reg_rehome *c);
/* Moves the next batch to the new name of a server. Returns true if more follow. */
bool sessions_rename_batch(struct reg *r, struct slice from, struct slice to);
/* Moves all remaining sessions to the new name of a server. */
void sessions_rename(struct reg *r, struct slice from, struct slice to);
/* Moves all remaining sessions to other servers before @node is deleted. */
void sessions_evacuate(struct reg *r, struct slice node);
/* Returns the node for the new session @s: its own, or that of another server if its own is not
 * registered. The result may point into @storage. */
struct slice session_initial_node(struct reg *r, const struct reg_session *s, struct buf *storage);

/* session_end.c: end it, if there is one. */
void session_end(struct reg *r, struct slice id);
/* lock_delay.c: @key was let go at @clock_ns by a session that wants this delay, which may be 0. */
void lock_delay_put(struct reg *r, struct slice key, int64_t clock_ns, int64_t delay_ns);

#endif
