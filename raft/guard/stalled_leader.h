/* Decides when a leader that cannot commit stops its heartbeats (L11). Pure.
 *
 * The heartbeats of such a leader keep the others from electing a new one. There are two causes:
 *
 * - Its disk has stalled. It normally transfers its leadership, but libraft refuses that during a
 *   change of the configuration, or before the barrier of the term is committed.
 * - It reaches a quorum only with a follower whose disk has stalled. That follower still responds,
 *   so libraft does not make the leader step down. */
#ifndef RAFT_GUARD_STALLED_LEADER_H_
#define RAFT_GUARD_STALLED_LEADER_H_

#include "raft/guard/followers.h"
#include "raft/log/compat.h"

/* In election timeouts. The transfer starts after two. */
enum { STALLED_LEADER_TIMEOUTS = 6 };

struct stalled_leader {
    uint64_t term;
    uint64_t commit;
    uint64_t matches;     /* the sum of the other voters' match indexes */
    uint64_t progress_ms; /* when one of these last changed, or the whole log was committed */
};

/* Returns true if the leader @raft must let the others elect a new one. That needs two other
 * voters, one of which has stored an uncommitted entry. If all disks stall, the leader keeps
 * serving reads. Call it for each heartbeat. */
bool stalled_leader_yields(struct stalled_leader *stalled,
                           struct raft *raft,
                           struct followers *followers,
                           uint64_t now_ms);

#endif
