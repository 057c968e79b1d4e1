/* Decides whether this server may acknowledge heartbeats (struct reg_contact).
 *
 * A confirmation shows that a leader with a quorum heard from this server at a certain time, and
 * carries that leader's commit index. It grants a lease, which ends before the leader can declare
 * this server failed. A heartbeat that is acknowledged within the lease therefore precedes any move
 * of its instance, and the new owning server starts a full TTL.
 *
 *     OK ── the lease ends ──► WAITING ── the grace period ends ──► LOST
 *      ▲                        │   ▲                                │
 *      └─ confirmed, and the ───┘   └── a leader is known again ─────┘
 *         store has caught up
 *
 * A store that lacks a confirmed index for a lease plus a grace period also leads to LOST.
 * This module reads no clock and takes no lock. */
#ifndef RAFT_CONTACT_H_
#define RAFT_CONTACT_H_

#include <stdbool.h>
#include <stdint.h>

#include "registry/port.h"

struct contact {
    uint64_t lease_ms;
    uint64_t grace_ms;
    /* Private. */
    bool sole_voter;
    bool catching_up;        /* the lease had ended, and the store has not reached the goal since */
    uint64_t lease_end_ms;   /* 0 before the first confirmation */
    uint64_t grace_end_ms;   /* the state is not LOST before this time */
    uint64_t goal_index;     /* the commit index that the store has to reach */
    uint64_t goal_ms;        /* the time of its confirmation; 0: there is no goal */
    uint64_t interrupted_ms; /* see struct reg_contact */
    uint64_t lost_ms;
};

/* Starts in WAITING. @election_ms is the election timeout, and @hold_ms is rpc_hold_timeout. */
void contact_init(struct contact *contact, uint64_t election_ms, uint64_t hold_ms, uint64_t now_ms);

/* Records that the leader heard from this server at @sent_ms or later, and had committed @index. */
void contact_confirm(struct contact *contact, uint64_t sent_ms, uint64_t index, uint64_t now_ms);

/* Records the progress of the store. A @sole_voter that leads needs no confirmation. */
void contact_step(struct contact *contact,
                  uint64_t applied_index,
                  bool sole_voter,
                  uint64_t now_ms);

/* Starts a new grace period, because a confirmation is likely to arrive soon. */
void contact_expect(struct contact *contact, uint64_t now_ms);

/* Returns true while the lease lasts, even if the store is behind. */
bool contact_has_lease(const struct contact *contact, uint64_t now_ms);

/* Returns the state at @now_ms. The caller fills in `cause`. */
struct reg_contact contact_read(const struct contact *contact, uint64_t now_ms);

#endif
