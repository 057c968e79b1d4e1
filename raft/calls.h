/* Calls between servers, and the queues through which other threads request them. For raft/ only.
 * Core thread only, except where stated.
 *
 * One table in calls.c gives each kind of call its handler, timeout, route and stall rule. A call
 * is sent once; its sender decides whether to repeat it. */
#ifndef RAFT_CALLS_H_
#define RAFT_CALLS_H_

#include "raft/net/peers_uv.h"
#include "registry/cluster.h"
#include "registry/leader_call.h"
#include "registry/remote_probe.h"

struct repl;

/* Each comment shows "request => response". All numbers are little-endian. */
enum call_kind {
    /* u32 n, n x bytes command, optional u64 ACL index => u64 raft index, n x result */
    CALL_PROPOSE = 1,
    CALL_READ = 2,        /* u8 consistent => u64 raft index: wait for it, then read */
    CALL_TERM = 3,        /* => u64 term: does the caller still lead? (readindex.h) */
    CALL_RENEW = 4,       /* session id => i32 code */
    CALL_FORM = 5,        /* cluster id, configuration: bootstrap with it */
    CALL_ADMIN = 6,       /* u8 op, u8 prune, target => error text */
    CALL_FORGET = 7,      /* u64 raft id, u8 prune: this server has left */
    CALL_KEYS = 9,        /* sealed: u8 op, key => sealed: keys; or an error text */
    CALL_OWN_KEYS = 10,   /* keys => the leader's keys (own_keys.c) */
    CALL_REPORT = 11,     /* struct report of renew.c => i32 code */
    CALL_PROBE = 16,      /* query => result, both as in healthcheck/remote.h */
    CALL_RELAY = 20,      /* u64 raft id, u8 kind, u32 timeout in ms, body => its response */
    CALL_PEER = 21,       /* u64 raft id => u32 ms since it was heard, bytes hello, status */
    CALL_LOOKUPS = 24,    /* => report, as in registry/lookups/lookup_report.h */
    CALL_CLOCK = 26,      /* => u64 Unix time in ns */
    CALL_PROBLEMS = 27,   /* => u8 it has a snapshot schedule, problems as in base/log/problems.h */
    CALL_MEMBERSHIP = 28, /* request => response, as in cluster/server/membership_protocol.h */
    CALL_KEYRING = 40, /* u64 digest => struct keyring_summary, sealed keys if the digests differ */
    CALL_VERIFY = 41   /* => success if the server could reconnect now (link_checks.h) */
};

enum call_queue { QUEUE_RENEWALS, QUEUE_PROBES, QUEUE_LEADER_CALLS, QUEUE_ADMIN, N_CALL_QUEUES };

struct calls {
    struct queue queues[N_CALL_QUEUES]; /* struct reg_reply, from any thread */
    unsigned n_relayed;                 /* calls in flight through the leader */
};

void calls_init(struct repl *repl);
/* Starts the queued requests and repeats calls. If the server is stopping, it cancels them. */
void calls_step(struct repl *repl);
/* Refuses further requests. Any thread. */
void calls_close(struct repl *repl);
/* Cancels the remaining requests after the core thread has ended. */
void calls_fini(struct repl *repl);
/* Queues the request that contains @reply. Returns 0, E_FULL or E_CANCELED. Any thread. */
int calls_submit(struct repl *repl, enum call_queue queue, struct reg_reply *reply);
/* Returns a request to its sender. If reply->to is NULL, it runs reply->done immediately. */
void calls_reply(struct reg_reply *reply);

/* ---- Calls to other servers ---- */

struct outgoing_call {
    enum call_kind kind;
    uint64_t to;         /* a Raft ID */
    unsigned timeout_ms; /* 0: the timeout in the table */
    /* Runs once, as described for peers_call(). NULL discards the response. */
    void (*done)(const struct outgoing_call *call, int status, struct slice body);
    void *arg; /* these two are for `done` */
    uint64_t tag;
    /* Set by call_send(). */
    struct repl *repl;
    struct list link; /* the sender may put it on a list, which it leaves before `done` runs */
    bool is_relayed;
};

/* Sends a call, and returns a copy of @call that is valid until `done` has returned. If the kind
 * may be relayed and the link to the target is cut, the target sees the leader as the caller. */
struct outgoing_call *call_send(struct repl *repl, struct outgoing_call call, struct slice body);

/* ---- Calls from other servers ---- */

/* A handler returns the status of its response, or CALL_DEFERRED if it uses call_respond(). */
enum { CALL_DEFERRED = 1 };

struct incoming_call {
    uint8_t kind; /* enum call_kind */
    uint64_t from;
    struct slice request; /* valid until the handler returns; see call_prepare_reply() */
    struct buf response;
    union { /* for a handler that passes the call to a port; each member begins with its reply */
        struct reg_reply reply;
        struct reg_probe_req renewal;
        struct reg_remote_probe probe;
        struct reg_leader_call leader;
        struct reg_cluster_req admin;
    } op;
    struct buf request_copy; /* made by call_prepare_reply() */
    struct peer_call *peer;  /* private */
};

/* Implements peers_events.call. @arg is the struct repl. */
void calls_receive(void *arg,
                   struct peer_call *peer,
                   uint64_t from,
                   uint8_t kind,
                   struct slice body);
/* Directs call->op.reply to @done on the core thread, and keeps call->request valid until the
 * response. Returns false without memory. */
bool call_prepare_reply(struct repl *repl,
                        struct incoming_call *call,
                        void (*done)(struct reg_reply *reply));
/* Sends @status and call->response, and frees @call. */
void call_respond(struct incoming_call *call, int status);

#endif
