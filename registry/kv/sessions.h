/* Sessions in the state machine. Only registry/ may use this header, on the writer thread. No
 * argument may point into a table. */
#ifndef REGISTRY_KV_SESSIONS_H_
#define REGISTRY_KV_SESSIONS_H_

#include "registry/core/state.h"

enum { SESSION_ID_SIZE = 36 };

/* ---- apply_session.c ---- */

void apply_session(struct reg *r, const struct reg_session_op *c, struct reg_result *out);
bool session_exists(struct reg *r, struct slice id);
/* Copies the session @id to @keep, and decodes it. Returns false if it does not exist. */
bool session_keep(struct reg *r, struct slice id, struct buf *keep, struct reg_session *s);
/* Finds the first session that the index @t lists under @prefix, which ends with a separator. */
bool session_first_under(struct reg *r,
                         enum table t,
                         const struct key *prefix,
                         char id[SESSION_ID_SIZE]);

/* These write and delete a session with its index rows. session_take() also deletes a dead one. */
void session_put(struct reg *r, const struct reg_session *s);
void session_drop(struct reg *r, const struct reg_session *s);
void session_take(struct reg *r, struct slice id);
/* These record that the session @id holds @key, and that it no longer does. */
void session_hold(struct reg *r, struct slice id, struct slice key);
void session_unhold(struct reg *r, struct slice id, struct slice key);

/* Lists the session @id on the node @to. Returns false, and changes nothing, if one of its checks
 * is missing or critical there. */
bool session_move(struct reg *r, struct slice id, struct slice to);
/* Moves the sessions of a check that has moved with its instance. A session that cannot move is
 * invalidated. */
void sessions_follow_check(struct reg *r,
                           struct slice from,
                           struct slice to,
                           struct slice check_id);

/* ---- session_end.c ---- */

/* These invalidate the session @id, the sessions that depend on a check, and those of a node. */
void session_end(struct reg *r, struct slice id);
void sessions_end_of_check(struct reg *r, struct slice node, struct slice check_id);
void sessions_end_of_node(struct reg *r, struct slice node);

/* ---- session_check.c: checks that monitor a session ---- */

/* Makes the checks that monitor the new session @s pass. */
void session_began(struct reg *r, const struct reg_session *s);
/* Records that @s was invalidated. sessions_settle() updates its checks at the end of the command.
 */
void session_ended(struct reg *r, const struct reg_session *s);
void sessions_settle(struct reg *r);
/* After many sessions of @node were invalidated lazily, updates the checks that show one of them as
 * valid. */
void sessions_note_range_delete(struct reg *r, struct slice node);
/* Updates the other checks of the collected session @s, unless they changed after the command
 * @index that invalidated it. */
void session_collected(struct reg *r, const struct reg_session *s, uint64_t index);

/* ---- lock_delay.c ---- */

/* Records that a session released @key at @clock_ns with the lock delay @delay_ns, which may be 0.
 */
void lock_delay_put(struct reg *r, struct slice key, int64_t clock_ns, int64_t delay_ns);
/* Returns true if the lock delay of @key has not ended by the log clock. */
bool lock_is_delayed(struct reg *r, struct slice key);
/* Deletes a limited number of the delays that have ended. */
void lock_delays_reap(struct reg *r);

/* ---- cluster_session_move.c ---- */

/* These functions move the sessions for which reg_session_is_movable() is true. */

/* Moves the next batch from a failed server to the live @servers. Returns true if more follow. */
bool sessions_rehome(struct reg *r, struct slice from, struct reg_list servers);
/* Moves the next batch to the new name of a server. Returns true if more follow. */
bool sessions_rename_batch(struct reg *r, struct slice from, struct slice to);
/* Moves all remaining sessions to the new name of a server. */
void sessions_rename(struct reg *r, struct slice from, struct slice to);
/* Moves all remaining sessions to other servers before @node is deleted. */
void sessions_evacuate(struct reg *r, struct slice node);
/* Returns the node for the new session @s: its own, or that of another server if its own is not
 * registered. The result may point into @storage. */
struct slice session_initial_node(struct reg *r, const struct reg_session *s, struct buf *storage);

#endif
