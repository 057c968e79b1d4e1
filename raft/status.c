/* Publishes the term and the stalls of the core to the threads that propose commands
 * (struct reg_proposer_status). They use it to bind a decision to a term, and to exclude a stall of
 * this server from the TTLs of its clients. */
#include <inttypes.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/core.h"

void status_init(struct repl *repl)
{
    (void)pthread_mutex_init(&repl->status.lock, NULL); /* fails only for bad attributes */
    contact_init(&repl->status.contact, repl->options.election_ms, repl->options.hold_ms,
                 core_now_ms(repl));
}

void status_fini(struct repl *repl)
{
    (void)pthread_mutex_destroy(&repl->status.lock); /* no other thread is left */
}

uint64_t status_term(struct repl *repl)
{
    const bool leads = repl->running && raft_state(&repl->raft) == RAFT_LEADER;
    return leads || core_leader(repl) != 0 ? repl->raft.current_term : 0;
}

uint64_t status_commit_index(struct repl *repl)
{
    const uint64_t leader = core_leader(repl);
    const struct peer *peer = leader == 0 ? NULL : peers_find(repl->peers, leader);
    const uint64_t reported = peer != NULL && peer->has_status ? peer->status.commit_index : 0;
    return reported > repl->raft.commit_index ? reported : repl->raft.commit_index;
}

/* Returns true if the store lacks an entry that was committed REG_STALL_MS ago. */
static bool status_track_lag(struct repl *repl, uint64_t now_ms)
{
    struct status *status = &repl->status;
    if (!repl->running) {
        return true;
    }
    if (fsm_reached(&repl->machine.fsm, repl->raft.last_applied) >= status->goal_index) {
        status->goal_index = status_commit_index(repl);
        status->goal_ms = now_ms;
    }
    return now_ms >= status->goal_ms + REG_STALL_MS;
}

void status_step(struct repl *repl)
{
    struct status *status = &repl->status;
    const uint64_t term = status_term(repl);
    const bool lags = status_track_lag(repl, core_now_ms(repl));
    pthread_mutex_lock(&status->lock);
    const uint64_t now_ms = core_now_ms(repl); /* under the lock: totals never decrease */
    const bool stalled = stall_step(&status->stalls, now_ms);
    if (stalled) {
        contact_expect(&status->contact, now_ms);
    }
    status->term = term;
    status->leads = core_leads(repl);
    status->lags = lags;
    pthread_mutex_unlock(&status->lock);
    if (!stalled) {
        return;
    }
    log_warn("raft", "This server was stalled: stalled_ms=%" PRIu64,
             now_ms - status->stalls.past.began_ms);
    /* A failed server may have returned during the stall, so autopilot restarts its timeouts. */
    repl->members.leading_since_ms = now_ms;
}

void status_read(struct reg_proposer *self, struct reg_proposer_status *out)
{
    struct repl *repl = container_of(self, struct repl, proposer);
    struct status *status = &repl->status;
    pthread_mutex_lock(&status->lock);
    const uint64_t now_ms = clock_mono_ms();
    *out = (struct reg_proposer_status){
        .term = status->term,
        .leads = status->leads,
        .lags = status->lags,
        .hold_ms = repl->options.hold_ms,
        .stalls = stall_read(&status->stalls, now_ms),
        .contact = contact_read(&status->contact, now_ms),
    };
    out->contact.cause = out->stalls.ended_ms == now_ms ? REG_CAUSE_STALLED : status->cause;
    pthread_mutex_unlock(&status->lock);
}

bool status_leads_with_store(struct repl *repl)
{
    return core_leads(repl) &&
           fsm_reached(&repl->machine.fsm, repl->raft.last_applied) >= repl->guard.barrier.index;
}

bool status_is_draining(const struct repl *repl)
{
    return stall_is_draining(&repl->status.stalls, core_now_ms(repl));
}

bool status_is_overdue(const struct repl *repl, uint64_t submitted_ms)
{
    return core_now_ms(repl) >= submitted_ms + reg_hold_limit_ms(repl->options.hold_ms);
}
