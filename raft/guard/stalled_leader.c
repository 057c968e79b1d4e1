#include "raft/guard/stalled_leader.h"

#include <assert.h>

void stalled_leader_write_started(struct stalled_leader *stalled, uint64_t now_ms)
{
    if (stalled->n_writes++ == 0) {
        stalled->progress_ms = now_ms;
    }
}

void stalled_leader_write_ended(struct stalled_leader *stalled, uint64_t now_ms)
{
    assert(stalled->n_writes > 0);
    stalled->n_writes--;
    stalled->progress_ms = now_ms;
}

bool stalled_leader_yields(const struct stalled_leader *stalled,
                           const struct raft *raft,
                           struct followers *followers,
                           uint64_t now_ms)
{
    const uint64_t limit_ms = (uint64_t)STALLED_LEADER_TIMEOUTS * raft->election_timeout;
    if (stalled->n_writes == 0 || now_ms < stalled->progress_ms + limit_ms) {
        return false;
    }
    unsigned n_other_voters = 0;
    bool has_working_disk = false;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *server = &raft->configuration.servers[i];
        if (server->id != raft->id && server->role == RAFT_VOTER) {
            const struct follower *follower =
                followers_find(followers, raft->current_term, server->id);
            n_other_voters++;
            has_working_disk |= follower != NULL && follower->match > raft->last_stored;
        }
    }
    return n_other_voters >= 2 && has_working_disk;
}
