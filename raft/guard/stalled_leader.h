/* Decides when a leader with a stalled disk stops its heartbeats (L11). Pure.
 *
 * Such a leader commits nothing, but its heartbeats keep the others from electing a new one. It
 * normally transfers its leadership. libraft refuses that during a change of the configuration, and
 * the transfer does not start before the barrier of the term is committed. */
#ifndef RAFT_GUARD_STALLED_LEADER_H_
#define RAFT_GUARD_STALLED_LEADER_H_

#include "raft/guard/followers.h"
#include "raft/log/compat.h"

/* In election timeouts. The transfer starts after two. */
enum { STALLED_LEADER_TIMEOUTS = 6 };

/* The writes that a server has started as leader. */
struct stalled_leader {
    unsigned n_writes;
    uint64_t progress_ms; /* when the oldest write started, or the previous one ended */
};

void stalled_leader_write_started(struct stalled_leader *stalled, uint64_t now_ms);
void stalled_leader_write_ended(struct stalled_leader *stalled, uint64_t now_ms);

/* Returns true if the leader @raft must let the others elect a new one. That needs two other
 * voters, one of which has stored what the leader cannot. If all disks stall, the leader keeps
 * serving reads.
 */
bool stalled_leader_yields(const struct stalled_leader *stalled,
                           const struct raft *raft,
                           struct followers *followers,
                           uint64_t now_ms);

#endif
