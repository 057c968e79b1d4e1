#include "raft/guard/stalled_leader.h"

bool stalled_leader_yields(struct stalled_leader *stalled,
                           struct raft *raft,
                           struct followers *followers,
                           uint64_t now_ms)
{
    const uint64_t limit_ms = (uint64_t)STALLED_LEADER_TIMEOUTS * raft->election_timeout;
    if (stalled->term != raft->current_term || stalled->commit != raft->commit_index ||
        raft->commit_index == raft_last_index(raft)) {
        *stalled = (struct stalled_leader){raft->current_term, raft->commit_index, now_ms};
    }
    if (now_ms < stalled->progress_ms + limit_ms) {
        return false;
    }
    unsigned n_other_voters = 0;
    uint64_t best_match = 0;
    bool has_silent_voter = false;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *server = &raft->configuration.servers[i];
        if (server->id == raft->id || server->role != RAFT_VOTER) {
            continue;
        }
        const struct follower *follower = followers_find(followers, raft->current_term, server->id);
        n_other_voters++;
        has_silent_voter |= follower == NULL || now_ms >= follower->heard_ms + limit_ms;
        best_match =
            follower != NULL && follower->match > best_match ? follower->match : best_match;
    }
    const bool is_own_disk_behind = best_match > raft->last_stored;
    return n_other_voters >= 2 && best_match > raft->commit_index &&
           (is_own_disk_behind || has_silent_voter);
}
