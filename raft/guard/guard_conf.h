/* The configurations in the log, as the guard remembers them; for raft/guard/guard.c only.
 *
 * libraft 0.15 finds its way back from a configuration that is truncated by looking up the entry of
 * the one before, which may be gone from the log (it then dereferences NULL), and after a restart
 * it takes the newest one for committed, so that it never goes back at all (S7). So the guard keeps
 * them, and goes back itself.
 *
 * Owns copies: the newest that is committed, and all that follow it. Bounded by the log. Running
 * out of memory ends the process. Core thread only. */
#ifndef RAFT_GUARD_CONF_H_
#define RAFT_GUARD_CONF_H_

#include <stdbool.h>
#include <stddef.h>

#include "raft/log/compat.h"

struct guard_conf {
    raft_index index;
    struct raft_configuration c;
};

/* Ascending. All zeros is empty. */
struct guard_confs {
    struct guard_conf *at;
    size_t n;
    size_t cap;
};

void guard_confs_fini(struct guard_confs *g);
/* What raft_io->load() gave, in place of what is here. */
void guard_confs_load(struct guard_confs *g,
                      const struct raft_snapshot *snapshot,
                      raft_index start,
                      const struct raft_entry *entries,
                      size_t n);
/* Entry @index of type RAFT_CHANGE goes to the log. */
void guard_confs_add(struct guard_confs *g, raft_index index, const struct raft_buffer *entry);
/* A snapshot takes the place of the log. */
void guard_confs_replace(struct guard_confs *g,
                         raft_index index,
                         const struct raft_configuration *c);
/* Entries up to @commit stay. */
void guard_confs_prune(struct guard_confs *g, raft_index commit);
/* Entry @index and all behind it go: forget them, and take @r back to what remains. */
void guard_confs_truncate(struct guard_confs *g, struct raft *r, raft_index index);
/* Tell @r which of them is committed, and which is not. The later line holds copies of both, which
 * are replaced when it had others. Its leaders do not err, and size their tables by what they have:
 * so not for a leader or candidate of that line. */
void guard_confs_settle(const struct guard_confs *g, struct raft *r);
/* Index of the newest; 0: none. */
raft_index guard_confs_newest(const struct guard_confs *g);

/* Is @id the only voter of @c? */
bool guard_sole_voter(const struct raft_configuration *c, raft_id id);

#endif
