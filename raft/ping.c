/* Obtains the confirmations that contact.h needs, and publishes the result.
 *
 * A follower sends the leader a read-index request every PING_MS. The response proves that the
 * connection works in both directions and that the leader has a quorum. Servers of all versions
 * answer this request. The leader is confirmed by its own read lease. */
#include "base/log/log.h"
#include "raft/core.h"

enum { PING_MS = 250 };

/* The tag of @call is the time at which it was sent. */
static void on_ping(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    struct rd in = rd_of(body);
    const uint64_t index = rd_u64(&in);
    if (status != 0 || !rd_done(&in)) {
        return;
    }
    pthread_mutex_lock(&repl->status.lock);
    contact_confirm(&repl->status.contact, call->tag, index, core_now_ms(repl));
    pthread_mutex_unlock(&repl->status.lock);
    core_step(repl);
}

/* Does not wait for earlier pings, which may have gone to a leader that is now partitioned. They
 * time out with the lease, so only a few are outstanding. */
static void ping_send(struct repl *repl, uint64_t now_ms)
{
    const uint64_t leader = core_leader(repl);
    const bool has_lease = contact_has_lease(&repl->status.contact, now_ms);
    if (leader == 0 || now_ms < repl->ping.sent_ms + (has_lease ? PING_MS : CORE_BEAT_MS)) {
        return;
    }
    const struct outgoing_call call = {.kind = CALL_READ,
                                       .to = leader,
                                       .timeout_ms = (unsigned)repl->status.contact.lease_ms,
                                       .done = on_ping,
                                       .tag = now_ms};
    repl->ping.sent_ms = now_ms;
    const char consistent = 0;
    call_send(repl, call, slice_of(&consistent, 1));
}

/* Returns the reason that applies if the state is not REG_CONTACT_OK. */
static enum reg_contact_cause ping_cause(struct repl *repl, uint64_t now_ms)
{
    const struct contact *contact = &repl->status.contact;
    if (contact_has_lease(contact, now_ms)) {
        return repl->raft.last_stored < contact->goal_index ? REG_CAUSE_LOG_BEHIND
                                                            : REG_CAUSE_STORE_BEHIND;
    }
    return core_leader(repl) != 0 ? REG_CAUSE_LEADER_SILENT : REG_CAUSE_NO_LEADER;
}

static void ping_log(struct repl *repl, struct reg_contact contact)
{
    if (contact.state == REG_CONTACT_LOST && !repl->ping.logged &&
        repl->status.contact.lease_end_ms != 0) {
        repl->ping.logged = true;
        log_warn("raft", "This server refuses heartbeats: reason=\"%s\"",
                 reg_contact_text(contact.cause));
    } else if (contact.state == REG_CONTACT_OK && repl->ping.logged) {
        repl->ping.logged = false;
        log_info("raft", "This server accepts heartbeats again");
    }
}

void ping_step(struct repl *repl)
{
    struct status *status = &repl->status;
    const uint64_t term = status_term(repl);
    const uint64_t applied_index = fsm_reached(&repl->machine.fsm, repl->raft.last_applied);
    const uint64_t now_ms = core_now_ms(repl);
    const bool has_quorum = reads_has_lease(repl);
    pthread_mutex_lock(&status->lock);
    if (term != 0 && term != repl->ping.term) {
        contact_expect(&status->contact, now_ms);
    }
    if (has_quorum) {
        contact_confirm(&status->contact, now_ms, 0, now_ms);
    }
    contact_step(&status->contact, applied_index, atomic_load(&repl->reads.sole), now_ms);
    status->cause = ping_cause(repl, now_ms);
    pthread_mutex_unlock(&status->lock);
    struct reg_contact contact = contact_read(&status->contact, now_ms);
    contact.cause = status->cause;
    repl->ping.term = term;
    /* A slow state machine is no reason to move instances: a large command delays all servers. */
    repl->ping.unavailable =
        contact.state == REG_CONTACT_LOST && contact.cause != REG_CAUSE_STORE_BEHIND;
    ping_log(repl, contact);
    ping_send(repl, now_ms);
}
