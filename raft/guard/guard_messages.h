/* What the guard does to single messages; for raft/guard/guard.c only. Core thread only. */
#ifndef RAFT_GUARD_MESSAGES_H_
#define RAFT_GUARD_MESSAGES_H_

#include "raft/log/compat.h"

struct guard;

/* Free what a message that is not handed on carries; the library would have. */
void guard_drop(struct raft_message *m);
/* S11: take out of an AppendEntries what a snapshot of @r covers, if it reaches back before the
 * log of @r. */
void guard_trim(const struct raft *r, struct raft_message *m);
/* D2, L5: bound an AppendEntries that is to be sent. */
void guard_clamp(struct raft_message *m);
/* S19: keep a configuration that makes us the only voter until we have stored it. */
void guard_keep(const struct guard *g, struct raft_message *m);

#endif
