/* The guard: stands between the library and its disk and network, and keeps the library's defects
 * from doing harm. raft/README.md lists them, by the numbers that stand here, with what each line
 * of the library needs.
 *
 * It is itself a `struct raft_io`: give guard.io to raft_init(); it hands everything on to the real
 * one below. What it changes on the way:
 *
 *   S1  A new leader appends a barrier at once, and answers from followers wait until it is
 *       stored: so entries of older terms commit only together with one of this term (Raft 5.4.2).
 *   S2  A follower's "stored up to" never exceeds what the leader of this term has compared (S6).
 *   S3  A failed write ends the process (also C1, C2, C5, C6).
 *   S4  No election, and no TimeoutNow, while a follower's entries are on their way to the disk.
 *   S5  A vote request of this term is dropped when the vote went to somebody else.
 *   S7  A configuration that is truncated gives way to the one before (guard_conf.h), and there is
 *       no snapshot while one is not applied: guard_may_snapshot().
 *   S10 A sole voter begins a new term when it elects itself, also at start-up: the library would
 *       go on in the old one, in which others may have other entries, or another leader.
 *   S11 Entries that a snapshot covers are taken out of a message that reaches back before the log.
 *   S12 A server that is no voter by its own log votes all the same: by another's it may be one.
 *   S13 Who is refused a pre-vote is told our term, not its own.
 *   S14 A snapshot is sent with its own term.
 *   S15 A snapshot that cannot be read is not sent, and the library not told.
 *   S16 The commit index neither goes back nor reaches into a snapshot that is not stored.
 *   S17 A leader of an earlier term is told the newer one, and nothing that sounds like consent.
 *   S18 Nothing is committed before it is on this server's own disk: the store would be ahead of
 *       the log after a crash, and a leader whose disk stands still would go on.
 *   L2  Entries that overlap the log, and other snapshots, are dropped while a snapshot is stored.
 *   L3  No election, and no vote request, while a snapshot is installed.
 *   L11 A leader that cannot commit stops its heartbeats (stalled_leader.h).
 *   L12 A leader steps down for a follower that has lost acknowledged entries.
 *   D2, L5  At most GUARD_SEND_ENTRIES entries and GUARD_SEND_BYTES bytes a message.
 *
 * Also: what breaks the rules of Raft, on which the library would end the process, is dropped
 * (guard_faults.c). The library giving up (RAFT_UNAVAILABLE) ends the process. Core thread only. */
#ifndef RAFT_GUARD_H_
#define RAFT_GUARD_H_

#include <stdbool.h>
#include <stdint.h>

#include "raft/guard/followers.h"
#include "raft/guard/guard_conf.h"
#include "raft/guard/stalled_leader.h"
#include "raft/log/compat.h"

enum {
    GUARD_HELD = 64, /* servers whose answers can wait; those of more are dropped and come again */
    GUARD_SEND_ENTRIES = 4096,
    GUARD_SEND_BYTES = 4 * 1024 * 1024
};

struct guard {
    struct raft_io io; /* the upper side, for raft_init() */
    /* Read only: */
    bool ready;                 /* leader, and the barrier of this term is applied */
    uint64_t last_leader_ms;    /* io.time() of the last message from a leader; 0: never */
    struct followers followers; /* while this server leads */
    /* Set by the owner while the state that belongs to a snapshot message is on its way (L3). */
    bool fetching;
    /* Set by the owner, or NULL: a message of server @from was dropped, which can only be a lie. */
    void (*refused)(void *arg, uint64_t from, const char *why);
    /* Private. */
    struct raft_io *low;
    struct raft *raft;
    void (*stepped)(void *arg);
    void *arg;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    raft_io_close_cb closed;
    bool closing;
    bool stepping;
    /* S1, S18 */
    struct raft_barrier barrier;
    bool barrier_busy;
    raft_term led_term; /* the barrier is of this term */
    struct raft_message held[GUARD_HELD];
    unsigned n_held;
    /* S2: while a message is handled */
    bool in_recv;
    bool outdated; /* it is of a leader of an earlier term (S17) */
    bool accepted;
    raft_index recv_last; /* prev + n of the message */
    raft_term compared_term;
    raft_index compared; /* equal to the leader's log up to here */
    /* S7 */
    struct guard_confs confs;
    bool truncated;     /* a configuration, while entries are handled */
    raft_term got_term; /* S14: of the snapshot that is about to be sent */
    /* S4, L2, L3 */
    unsigned follower_appends;
    bool putting;
    bool installing;
    /* L11 */
    struct stalled_leader stalled;
    raft_term yielded_term; /* the last term in which it was logged */
};

/* Put @g on top of @low, for @raft. @stepped is called after each event that may have changed the
 * library's state, outside of it. */
void guard_init(struct guard *g,
                struct raft *raft,
                struct raft_io *low,
                void (*stepped)(void *arg),
                void *arg);
/* After raft_start(), and after calls into the library that did not come through the guard. */
void guard_step(struct guard *g);
/* raft_close() is about to be called: the end of the library is now no error. */
void guard_close(struct guard *g);

bool guard_may_snapshot(const struct guard *g);

/* Why @m must not reach the library, nor anything be done for it: no server sends it that keeps to
 * the rules of Raft. NULL: it may. guard_faults.c */
const char *guard_fault(struct raft *r, const struct raft_message *m);

/* Tell the followers what is committed now, without waiting for the next entry or heartbeat: an
 * AppendEntries with nothing in it, behind the entry at which the follower is known to agree.
 * @term_of gives the term of an entry, 0 when it is not known. Does nothing for those who were told
 * already. */
void guard_tell_commit(struct guard *g, uint64_t (*term_of)(void *arg, uint64_t index), void *arg);

/* Let @id, which has our whole log, be elected in our place, although our own disk has not got it
 * all: the later library's transfer would wait for that (S18). @last_term is that of our last
 * entry. */
void guard_call_election(struct guard *g, uint64_t id, uint64_t last_term);

#endif
