/* A server that stops tells the others, gives leadership away, and then waits until it may go: when
 * those that stay are too few without it, they first have to take its vote (forming.h).
 *
 *     repl_retire() ──► "stopping" to all ──► HEARD_MS ──► steward_is_short()? ──no──► spare
 *                                                                  ▲    │ yes
 *                                                                  └────┘ the leader demotes
 *
 * Of several servers that stop, the last to be told knows of all others, and waits. So there are
 * always enough to agree on who has a vote. */
#include <inttypes.h>

#include "base/log/log.h"
#include "raft/core.h"

enum { HEARD_MS = 200 }; /* for the words of others that stop at the same moment */

static bool retire_votes(const struct repl *repl, const struct steward_server *servers, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id == repl->options.id) {
            return servers[i].role == STEWARD_VOTER;
        }
    }
    return false;
}

void retire_step(struct repl *repl)
{
    struct members *members = &repl->members;
    struct steward_server servers[FORMING_SERVERS_MAX];
    if (!atomic_load(&members->stopping) || atomic_load(&members->spare)) {
        return;
    }
    uint64_t now = core_now_ms(repl);
    members->stopping_ms = members->stopping_ms == 0 ? now : members->stopping_ms;
    unsigned n = members_list(repl, servers);
    bool alone = !repl->options.departs || !retire_votes(repl, servers, n) || core_sole_voter(repl);
    if (!alone &&
        (now < members->stopping_ms + HEARD_MS || steward_is_short(&members->rules, servers, n))) {
        return;
    }
    atomic_store(&members->spare, true);
    pthread_mutex_lock(&repl->lock);
    pthread_cond_broadcast(&repl->changed);
    pthread_mutex_unlock(&repl->lock);
}

bool retire_has_successor(struct repl *repl)
{
    struct steward_server servers[FORMING_SERVERS_MAX];
    unsigned n = members_list(repl, servers);
    for (unsigned i = 0; i < n; i++) {
        const struct steward_server *s = &servers[i];
        if (s->id != repl->options.id && s->role == STEWARD_VOTER && s->alive && !s->stopping) {
            return true;
        }
    }
    return false;
}

void retire_forget_gone(struct repl *repl)
{
    const uint64_t now = core_now_ms(repl);
    const uint64_t led = repl->members.leading_since_ms;
    const struct peer *peer;
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        uint64_t since = peer->since_ms > led ? peer->since_ms : led;
        if (peer->state == PEER_FAILED && peer->status.stopping && peer->status.departs &&
            now >= since + repl->options.dead_ms) {
            log_info(
                "raft",
                "A stopped server did not return in time, marking it as left: name=%s id=%" PRIu64,
                peer->hello.name, peer->raft_id);
            admin_forget(repl, peer->raft_id, false); /* a row less or another order: next time */
            return;
        }
    }
}
