#include "raft/contact.h"

enum {
    LEASE_MS = 1000,
    SLOW_LEASE_MS = 1500, /* with a raft_multiplier above 1; a silent server fails after 2 s */
    GRACE_ELECTIONS = 5   /* election timeouts: enough for an election with a split vote */
};

void contact_init(struct contact *contact, uint64_t election_ms, uint64_t hold_ms, uint64_t now_ms)
{
    const uint64_t grace_ms = GRACE_ELECTIONS * election_ms;
    const uint64_t limit_ms = reg_hold_limit_ms(hold_ms);
    *contact = (struct contact){
        .lease_ms = election_ms < LEASE_MS ? LEASE_MS : SLOW_LEASE_MS,
        .grace_ms = grace_ms < limit_ms ? grace_ms : limit_ms,
    };
    contact->grace_end_ms = now_ms + contact->grace_ms;
}

bool contact_has_lease(const struct contact *contact, uint64_t now_ms)
{
    return contact->sole_voter || now_ms < contact->lease_end_ms;
}

static enum reg_contact_state contact_state(const struct contact *contact, uint64_t now_ms)
{
    if (contact->sole_voter) {
        return REG_CONTACT_OK;
    }
    const bool has_lease = contact_has_lease(contact, now_ms);
    const bool behind = contact->catching_up ||
                        (contact->goal_ms != 0 &&
                         now_ms >= contact->goal_ms + contact->lease_ms + contact->grace_ms);
    if (has_lease && !behind) {
        return REG_CONTACT_OK;
    }
    const bool lease_just_ended = !behind && now_ms < contact->lease_end_ms + contact->grace_ms;
    return lease_just_ended || now_ms < contact->grace_end_ms ? REG_CONTACT_WAITING
                                                              : REG_CONTACT_LOST;
}

struct reg_contact contact_read(const struct contact *contact, uint64_t now_ms)
{
    const enum reg_contact_state state = contact_state(contact, now_ms);
    return (struct reg_contact){
        .state = state,
        .interrupted_ms = state != REG_CONTACT_OK ? now_ms : contact->interrupted_ms,
        .lost_ms = state == REG_CONTACT_LOST ? now_ms : contact->lost_ms,
    };
}

/* Keeps the times of the current state. Call it before each change. */
static void contact_record_state(struct contact *contact, uint64_t now_ms)
{
    const struct reg_contact current = contact_read(contact, now_ms);
    contact->interrupted_ms = current.interrupted_ms;
    contact->lost_ms = current.lost_ms;
}

void contact_expect(struct contact *contact, uint64_t now_ms)
{
    contact_record_state(contact, now_ms);
    contact->grace_end_ms = now_ms + contact->grace_ms;
}

void contact_confirm(struct contact *contact, uint64_t sent_ms, uint64_t index, uint64_t now_ms)
{
    const uint64_t end_ms = sent_ms + contact->lease_ms;
    if (end_ms <= now_ms || end_ms < contact->lease_end_ms) {
        return;
    }
    contact_record_state(contact, now_ms);
    const bool resumes = !contact_has_lease(contact, now_ms);
    if (resumes) { /* instances may have moved, which the store has to show first */
        contact_expect(contact, now_ms);
        contact->catching_up = true;
    }
    if (resumes || contact->goal_ms == 0) {
        contact->goal_index = index;
        contact->goal_ms = sent_ms;
    }
    contact->lease_end_ms = end_ms;
}

void contact_step(struct contact *contact, uint64_t applied_index, bool sole_voter, uint64_t now_ms)
{
    contact_record_state(contact, now_ms);
    contact->sole_voter = sole_voter;
    if (applied_index >= contact->goal_index) {
        contact->goal_ms = 0;
        contact->catching_up = false;
    }
}
