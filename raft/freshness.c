/* Tracks the age of this server's store: the time since it last held every committed entry.
 *
 * Each contact with the leader sets a goal, the commit index at that time. The contact confirms the
 * store once the goal is applied. The age therefore grows during a partition, and also when the
 * leader is reachable but the disk or the state machine does not keep up. For a leader, a contact
 * is a response from a quorum. */
#include "base/clock.h"
#include "raft/core.h"

/* Returns the time of the latest contact, or 0 if there is none. */
static uint64_t freshness_contact_ms(struct repl *repl)
{
    uint64_t contact_ms = 0;
    if (status_leads_with_store(repl)) {
        uint64_t voters[FOLLOWERS_MAX];
        const unsigned n = core_voters(repl, voters);
        contact_ms = followers_majority(&repl->guard.followers, repl->raft.current_term,
                                        repl->raft.id, core_now_ms(repl), voters, n);
    } else if (core_leader(repl) != 0) {
        contact_ms = repl->guard.last_leader_ms;
    }
    /* A message that waited through a stall is older than its time of arrival. */
    return stall_is_draining(&repl->status.stalls, contact_ms) ? 0 : contact_ms;
}

/* Confirms the store if it has reached the goal. Returns true in that case. */
static bool freshness_reach_goal(struct repl *repl)
{
    struct freshness *freshness = &repl->freshness;
    if (fsm_reached(&repl->machine.fsm, repl->raft.last_applied) < freshness->goal_index) {
        return false;
    }
    if (freshness->goal_ms > atomic_load(&freshness->confirmed_ms)) {
        atomic_store(&freshness->confirmed_ms, freshness->goal_ms);
    }
    return true;
}

void freshness_step(struct repl *repl)
{
    struct freshness *freshness = &repl->freshness;
    atomic_store(&freshness->has_leader, status_term(repl) != 0);
    if (repl->running && freshness_reach_goal(repl)) {
        freshness->goal_index = status_commit_index(repl);
        freshness->goal_ms = freshness_contact_ms(repl);
        (void)freshness_reach_goal(repl); /* an idle store is there already */
    }
}

struct reg_freshness freshness_read(struct reg_read_barrier *self)
{
    struct repl *repl = container_of(self, struct repl, read_barrier);
    if (reads_open(self, false)) {
        return (struct reg_freshness){.age_ms = 0, .has_leader = true};
    }
    const uint64_t confirmed_ms = atomic_load(&repl->freshness.confirmed_ms);
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t age_ms = now_ms > confirmed_ms ? now_ms - confirmed_ms : 0;
    /* Under writes, the store of a healthy leader is often behind for a moment. */
    if (age_ms < repl->options.election_ms && reads_has_lease(repl)) {
        return (struct reg_freshness){.age_ms = 0, .has_leader = true};
    }
    return (struct reg_freshness){.age_ms = confirmed_ms == 0 ? REG_AGE_UNKNOWN_MS : age_ms,
                                  .has_leader = atomic_load(&repl->freshness.has_leader)};
}
