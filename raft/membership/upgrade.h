/* The cluster feature version, and the finalization of an upgrade. For raft/ only.
 *
 * A new cluster starts at the lowest feature version of its servers. After an upgrade, the leader
 * keeps the stored version, so that each server can return to the previous release. An operator or
 * the delay upgrade.auto_finalize then raises it.
 *
 * Invariant: a server records a version in its data directory before it stores an entry of that
 * version. From then on, earlier releases cannot open the directory, and all entries that the
 * server writes have that version. A server refuses the connections of servers below the recorded
 * version or the floor.
 *
 * Invariant: a server accepts no unapplied entry and no state below FEATURE_FLOOR. After a
 * finalization, it makes a checkpoint and trims the entries of the earlier version from its log.
 *
 * The functions run on the core thread. */
#ifndef RAFT_MEMBERSHIP_UPGRADE_H_
#define RAFT_MEMBERSHIP_UPGRADE_H_

#include <stdatomic.h>

#include "raft/net/peers_uv.h"
#include "registry/cluster.h"

struct repl;

struct upgrade {
    uint8_t recorded;                /* in the data directory; 0: none */
    uint8_t logged;                  /* the active version that was last logged */
    uint64_t since_ms;               /* since when the delay runs on this server */
    uint64_t retry_ms;               /* the earliest attempt to record, after a failure */
    uint32_t delay_s;                /* the setting that @since_ms belongs to */
    atomic_uint_least32_t setting_s; /* shared: repl_options.auto_finalize_s */
    struct reg_cluster_req *request; /* of an operator; NULL: none is waiting */
    uint64_t applied_index;          /* of the leader when it had the new version; 0: not yet */
    uint64_t applied_ms;
};

/* Loads the recorded version. Call it once, after the peers have started and before Raft does. */
void upgrade_init(struct repl *repl);
/* Logs the state, finalizes after the delay, and responds to the operator's request. */
void upgrade_step(struct repl *repl);

/* Returns the feature version for the leader's next entry. */
uint8_t upgrade_entry_version(const struct repl *repl);
/* Prepares the data directory for an entry of @version. A failure is logged; @e may be NULL. */
int upgrade_record(struct repl *repl, uint8_t version, struct errmsg *e);
/* Does the same for the entries of @message. Returns false if the message must be dropped. */
bool upgrade_admits(struct repl *repl, const struct raft_message *message);

/* Returns reg_server.finalize_wait_s of this server. */
uint32_t upgrade_wait_s(const struct repl *repl);
/* Sets not_finalizable, finalize_wait_s and feature_version from the servers of @view. Pure. */
void upgrade_judge(struct reg_cluster_view *view);

/* Finalizes on the leader. It replies to @request when the servers have applied the version. */
void upgrade_finalize(struct repl *repl, struct reg_cluster_req *request);
/* Responds to a waiting request that its outcome is unknown. */
void upgrade_release_waiter(struct repl *repl);

#endif
