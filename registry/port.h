/* The doors through which folders that do not know each other ask for work.
 *
 * - A *proposer* takes commands to the log (raft/ implements it; api/ and healthcheck/ use it).
 * - A *gate* tells when this server's store may answer a read (raft/ implements it; api/ uses it).
 * - A *prober* owns the live side of this node's checks (TTL timers, the newest outputs) and the
 *   leases of sessions (healthcheck/ implements it; api/ uses it).
 *
 * All take an embedded request, own it until they are done, then push it to the `reply` queue that
 * the asker named. The asker's thread takes it from there and calls `done`. Exactly one reply for
 * each accepted request; a refused one (the call returned an error) is not touched. */
#ifndef REGISTRY_PORT_H_
#define REGISTRY_PORT_H_

#include <stdatomic.h>

#include "base/buf.h"
#include "base/list.h"
#include "base/queue.h"
#include "registry/author.h"
#include "registry/command.h"

/* What comes back through a reply queue. */
struct reg_reply {
    struct list link;
    struct queue *to;
    /* On the asker's thread, by whoever drains @to. May free the request that embeds this. */
    void (*done)(struct reg_reply *reply);
};

/* Sends @reply to its queue. Without a queue, it calls done() on this thread. */
static inline void reg_reply_send(struct reg_reply *reply)
{
    if (reply->to == NULL) {
        reply->done(reply);
    } else {
        (void)queue_push_reply(reply->to, &reply->link); /* closed: the asker is gone */
    }
}

/* Drain @q: calls done() of each reply. Returns how many. */
size_t reg_replies_run(struct queue *q);

/* A server that makes no progress for this long is stalled. */
enum { REG_STALL_MS = 1000 };

/* Returns how long a request may wait in a server that has a leader, given rpc_hold_timeout. A very
 * short timeout must not fail a write that only waits for the previous log entry. */
static inline uint64_t reg_hold_limit_ms(uint64_t hold_ms)
{
    return hold_ms > REG_STALL_MS ? hold_ms : REG_STALL_MS;
}

/* One command on its way through the log. A command that has waited for the hold timeout is refused
 * with E_NOTLEADER. */
struct reg_proposal {
    struct reg_reply reply;
    struct buf cmd; /* one encoded command; owned by whoever made the proposal, freed by them */
    /* 0: committed, applied and visible to readers; see result. E_NOTLEADER, E_TIMEOUT (no leader
     * in time): surely not applied. E_UNKNOWN: it may be applied yet. E_CANCELED: shutting down. */
    int status;
    struct reg_result result;
    /* The Raft term in which a server decided on this command; 0 for a client's command. Only the
     * leader of that term accepts it. Otherwise it is refused with E_NOTLEADER. */
    uint64_t term;
    /* True: the command is also refused after a stall of REG_STALL_MS. The sender may set this
     * while the proposal is pending, when a newer decision replaces it. */
    atomic_bool perishable;
    /* The sender sets this while the proposal is pending. The command is then refused with
     * E_NOTLEADER, unless it has been appended or forwarded. */
    atomic_bool is_withdrawn;
    /* If not 0, a follower has authorized the command with the ACLs of this registry index. It is
     * refused with E_NOTLEADER unless another server leads, and confirms that they are current. */
    uint64_t acl_index;
    uint64_t submitted_ms; /* set by the proposer */
    /* On a client agent, the secret with which the servers authorize the command. It is borrowed
     * until the reply. Empty: the agent's own token. Servers ignore it. */
    struct slice token;
};

/* The stalls of this server, in the time of clock_mono_ms(). */
struct reg_stalls {
    uint64_t total_ms; /* sum of all stalls; never decreases */
    uint64_t began_ms; /* the latest stall; both are 0 if there was none */
    uint64_t ended_ms; /* the current time while it lasts */
};

/* Whether this server may acknowledge heartbeats: TTL check updates and session renewals. The rules
 * are in raft/contact.h. */
enum reg_contact_state {
    REG_CONTACT_OK,      /* a leader has just confirmed this server, and the store is current */
    REG_CONTACT_WAITING, /* an election is probably in progress: heartbeats wait for its end */
    REG_CONTACT_LOST     /* heartbeats fail immediately */
};

enum reg_contact_cause {
    REG_CAUSE_NO_LEADER,
    REG_CAUSE_LEADER_SILENT,
    REG_CAUSE_LOG_BEHIND,
    REG_CAUSE_STORE_BEHIND,
    REG_CAUSE_STALLED
};

/* Times are those of clock_mono_ms(); 0 means never. */
struct reg_contact {
    enum reg_contact_state state;
    enum reg_contact_cause cause; /* applies if the state is not REG_CONTACT_OK */
    uint64_t interrupted_ms;      /* the latest time at which the state was not REG_CONTACT_OK */
    uint64_t lost_ms;             /* the latest time at which it was REG_CONTACT_LOST */
};

/* Returns the error message for @cause, as a static string. */
const char *reg_contact_text(enum reg_contact_cause cause);

struct reg_proposer_status {
    uint64_t term;    /* term of the current leader; 0: no leader is known */
    bool leads;       /* this server is that leader */
    bool lags;        /* the store is more than REG_STALL_MS behind the leader's commit index */
    uint64_t hold_ms; /* rpc_hold_timeout */
    struct reg_stalls stalls;
    struct reg_contact contact;
};

struct reg_proposer {
    /* Any thread. 0: accepted. E_FULL: too many wait; answer "try again". E_TOOBIG: the command is
     * above REG_COMMAND_SIZE_MAX. E_CANCELED: shutting down. */
    int (*propose)(struct reg_proposer *self, struct reg_proposal *p);
    /* Any thread: bytes of log that this server keeps, also in memory, until its next checkpoint is
     * made. Who proposes very much waits while that is a lot. NULL in tests. */
    uint64_t (*backlog)(struct reg_proposer *self);
    /* Any thread. May be NULL; call it through reg_proposer_status(). */
    void (*status)(struct reg_proposer *self, struct reg_proposer_status *out);
};

/* Returns the status of @proposer. A proposer without one always leads and never stalls. */
static inline struct reg_proposer_status reg_proposer_status(struct reg_proposer *proposer)
{
    struct reg_proposer_status status = {.term = 1, .leads = true};
    if (proposer->status != NULL) {
        proposer->status(proposer, &status);
    }
    return status;
}

/* A read that may not be stale asks first. Any number of reads may share one request. */
struct reg_read_barrier_req {
    struct reg_reply reply;
    bool consistent; /* false: as fresh as what the leader believes (Consul's default mode) */
    /* 0: readers of this server's store now see at least all that was committed when the request
     * was submitted. E_NOTLEADER: no leader could be asked in time. E_CANCELED: shutting down. */
    int status;
};

/* The age of a store that no leader has confirmed since the server started. It equals Consul's
 * default of dns_config.max_stale (87600h), so it exceeds every shorter limit. */
#define REG_AGE_UNKNOWN_MS (UINT64_C(87600) * 3600 * 1000)

struct reg_freshness {
    uint64_t age_ms; /* since the store last held every committed entry; 0 under a leader's lease */
    bool has_leader;
};

struct reg_read_barrier {
    /* True: this store may answer at once, no request is needed. Any thread; no lock is taken. */
    bool (*open)(struct reg_read_barrier *self, bool consistent);
    /* True: this store may answer whoever takes an old state. False after the start, until it has
     * caught up with a leader or none has come: it would deny what exists, and tell what has long
     * gone. As open(). */
    bool (*filled)(struct reg_read_barrier *self);
    /* Any thread. 0: accepted. E_FULL, E_CANCELED. */
    int (*submit)(struct reg_read_barrier *self, struct reg_read_barrier_req *q);
    /* Returns how stale the store may be. Any thread; no lock is taken. */
    struct reg_freshness (*freshness)(struct reg_read_barrier *self);
};

/* The newest output of one check, which may be ahead of the store (outputs alone are written only
 * now and then). */
struct reg_live_check {
    struct slice check_id;
    struct slice status;
    struct slice output;
};

struct reg_probe_req {
    struct reg_reply reply;
    enum { REG_PROBE_REQ_TTL, REG_PROBE_REQ_LIVE, REG_PROBE_REQ_RENEW, REG_PROBE_REQ_OWNER } op;
    /* TTL: set this check of this node (empty: of the server that is asked; another one is asked in
     * turn). Borrowed from the asker until the reply. OWNER: the process with the stamp in @output
     * confirms the check's instance. It has no @status, and its reply needs no queue. */
    struct slice node;
    struct slice check_id;
    struct slice status; /* "passing", "warning", "critical" */
    struct slice output;
    struct reg_author by; /* who reports it */
    /* Conditions. The result is E_NOTFOUND if the check does not meet one that is set. */
    bool has_owner; /* its service name is @owner */
    struct slice owner;
    uint64_t create_index; /* 0: any */
    bool same_status;      /* it already has @status */
    bool delayed;          /* wait briefly before forwarding it, because the other server lags */
    struct slice
        session; /* RENEW: the id of the session whose TTL begins anew; borrowed likewise */
    /* Answer. RENEW: 0; E_NOTFOUND: it is gone, or just runs out. TTL: 0 once the change, if there
     * was one, is committed; E_NOTFOUND: no such check on this node; E_INVAL: it is no TTL check;
     * E_TIMEOUT: the server that has it could not be asked; else as reg_proposal.status. */
    int code;
    /* LIVE: the checks of this node whose newest status or output the store does not have yet, in
     * no order; none when too many ask at once. The slices point into @text; the asker frees @live
     * and the buffer. */
    struct reg_live_check *live;
    size_t n_live;
    struct buf text;
    uint64_t submitted_ms; /* set by raft/ */
};

struct reg_prober {
    /* Any thread. 0: accepted. E_FULL, E_CANCELED. */
    int (*submit)(struct reg_prober *self, struct reg_probe_req *req);
};

#endif
