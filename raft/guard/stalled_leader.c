#include "raft/guard/stalled_leader.h"

bool stalled_leader_yields(struct stalled_leader *stalled,
                           struct raft *raft,
                           struct followers *followers,
                           uint64_t now_ms)
{
    const uint64_t limit_ms = (uint64_t)STALLED_LEADER_TIMEOUTS * raft->election_timeout;
    unsigned n_other_voters = 0;
    uint64_t best_match = 0;
    uint64_t matches = 0;
    bool has_silent_voter = false;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        const struct raft_server *server = &raft->configuration.servers[i];
        if (server->id == raft->id || server->role != RAFT_VOTER) {
            continue;
        }
        const struct follower *follower = followers_find(followers, raft->current_term, server->id);
        n_other_voters++;
        matches += follower != NULL ? follower->match : 0;
        has_silent_voter |= follower == NULL || now_ms >= follower->heard_ms + limit_ms;
        best_match =
            follower != NULL && follower->match > best_match ? follower->match : best_match;
    }
    if (stalled->term != raft->current_term || stalled->commit != raft->commit_index ||
        stalled->matches != matches || raft->commit_index == raft_last_index(raft)) {
        *stalled = (struct stalled_leader){raft->current_term, raft->commit_index, matches, now_ms};
    }
    const bool is_own_disk_behind = best_match > raft->last_stored;
    return now_ms >= stalled->progress_ms + limit_ms && n_other_voters >= 2 &&
           best_match > raft->commit_index && (is_own_disk_behind || has_silent_voter);
}
