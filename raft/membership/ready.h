/* What load balancers and those who restart servers want to know of one: may clients be sent to it,
 * and may another server be stopped now? Pure.
 *
 * A server *takes part* when it has a leader, has caught up with it, and has its vote. The cluster
 * is *settled* when, besides, no other server has its name, and all voters are well: then it can
 * bear the loss of one.
 *
 * A server is *ready* from the time on when it takes part and the cluster is settled, until it
 * stops. So a rolling update, which goes on when a server is ready, does not stop the next one too
 * early; and a change that keeps servers out of their cluster goes no further than the first. After
 * that it stays ready also without a leader, as it can still answer stale reads. Two exceptions:
 *
 * - While no other server is ready, one need not wait for a settled cluster: better one than none.
 * - One that has lost its vote while it was away begins anew.
 *
 * A cluster that should have three voters or more is not settled with fewer than three. This rule
 * does not affect readiness, because clients need the remaining servers.
 *
 * /v1/status/ready combines this with the server's contact with the leader (contact.h). */
#ifndef RAFT_READY_H_
#define RAFT_READY_H_

#include <stdbool.h>

#include "registry/cluster.h"

struct ready_state {
    bool filled;    /* the store has caught up since the start */
    bool non_voter; /* this server never votes */
    bool serves;    /* what ready_judge() returned last; false at the start */
    unsigned min_quorum;
};

/* Fills in `not_ready`, `problems`, `missing_voters`, `leader_elsewhere` and `quorum_elsewhere`
 * of @view, whose other fields are set. Returns whether this server is ready but for stopping. */
bool ready_judge(struct reg_cluster_view *view, const struct ready_state *state);
/* Makes this server not ready, with the cause of the first problem that makes a restart unsafe. */
void ready_set_not_ready(struct reg_cluster_view *view);

#endif
