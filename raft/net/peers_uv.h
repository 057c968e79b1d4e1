/* The other servers: one port, the connections behind it, who is there and how they are.
 *
 * Owns the listener, all connections, and a table of servers. It keeps one outgoing connection to
 * every server it knows (from the addresses to join, from the configuration, from what others tell)
 * and accepts theirs; it sends its own messages and calls on its outgoing connection, and answers
 * calls on the connection they came by. A connection opens with HELLO and WELCOME or REFUSED;
 * strangers (trust.h) and servers of another datacenter or another cluster are refused, by either
 * side. Status goes both ways every status_ms and is what liveness is judged by.
 *
 * Names are resolved on libuv's pool, which nothing else here uses. Addresses are "host", with the
 * default port, "host:port", "v6", "[v6]:port".
 *
 * Bounds: PEERS_MAX servers; PEERS_INCOMING_MAX connections accepted (a further one takes the place
 * of who has been silent longest about its name), and only some in a turn of the loop;
 * PEERS_QUEUE_MAX bytes waiting for one server (Raft messages beyond fail, calls beyond are
 * refused; a connection that takes nothing for stall_ms is closed); PEERS_CALLS_MAX calls
 * outstanding to one server, and as many from it (beyond, its connection is not read until some are
 * answered).
 *
 * The core loop's thread only, but for what says otherwise. Bytes go through link_uv.h alone. */
#ifndef RAFT_NET_PEERS_UV_H_
#define RAFT_NET_PEERS_UV_H_

#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#include "base/err.h"
#include "base/owner.h"
#include "base/slice.h"
#include "raft/log/transport.h"
#include "raft/net/wire.h"
#include "transport/trust.h"

enum {
    PEERS_MAX = 64,
    PEERS_INCOMING_MAX = 256,
    PEERS_QUEUE_MAX = 16 * 1024 * 1024,
    PEERS_CALLS_MAX = 1024,
    PEER_WHY = 256
};

enum peer_state {
    PEER_UNKNOWN, /* known by address or id only, never spoken to */
    PEER_ALIVE = 1,
    PEER_LEAVING = 2, /* said that it is leaving, and is still there */
    PEER_LEFT = 3,    /* ... and is gone, or was told by peers_forget() */
    PEER_FAILED = 4   /* nothing was heard for fail_ms */
};

/* The result of the repeated handshakes with a connected server (peers_probe()). */
struct peer_probe {
    uint64_t began_ms; /* of the last finished handshake, which can be that of the connection */
    unsigned failures; /* consecutive */
    bool is_rejected;  /* the last failure was a rejection by either side */
    char error[PEER_WHY];
};

/* One other server. Valid until the next call into peers. */
struct peer {
    uint64_t raft_id; /* 0: not known yet, only an address to join */
    char address[WIRE_ADDRESS];
    enum peer_state state;
    uint64_t since_ms;  /* clock_mono_ms() when it got into this state */
    uint64_t heard_ms;  /* ... when anything came from it last; 0: never */
    bool connected;     /* our outgoing connection is open and welcomed */
    char why[PEER_WHY]; /* what the last try to reach it failed of; "" once it was reached */
    bool has_hello;
    struct wire_hello hello;
    bool has_status;
    struct wire_status status; /* n_known is 0: that is used up inside */
    uint64_t stopping_ms;      /* clock_mono_ms() when it began to say that it stops */
    uint64_t answered_ms;      /* ... when a frame last arrived on our outgoing connection */
    bool one_way;              /* it accepts our connection, but opens none to us: reach.h */
    bool indirect;             /* it is alive only through peers_heard_indirectly() */
    bool refuses;              /* it has refused a connection since it was last heard */
    bool dial_failed;          /* the last attempt did not even establish a TCP connection */
    bool knows_unmet;          /* it lists a server that we have not met since our start */
    bool is_rejected;           /* @why is a rejection by either side */
    bool lacks_outbound; /* it has been alive for a while, but we cannot connect: reach.h */
    struct peer_probe probe;
};

struct peers;
struct peer_call; /* a call from another server that waits for our answer */

struct peers_events {
    /* A Raft message, with server_id and server_address (valid during the call) set. What it
     * carries goes over: hand it to the library or wire_message_free(). */
    void (*message)(void *arg, struct raft_message *m);
    /* Answer by peers_answer() exactly once, now or later. @body is valid during the call. */
    void (*call)(void *arg, struct peer_call *call, uint64_t from, uint8_t kind, struct slice body);
    /* Some server is new, changed its state, or said something new. */
    void (*changed)(void *arg);
    /* The process of server @id is gone: its connections broke and a new one was refused at once.
     * Comes before it is PEER_FAILED, which takes fail_ms. */
    void (*died)(void *arg, uint64_t id);
    /* Somebody who was welcomed wants state (WIRE_STREAM): the blocking socket @fd, past HELLO and
     * WELCOME, and the session on it (NULL: in the clear) are the callee's to use on another thread
     * and to close. */
    void (*stream)(void *arg, int fd, struct tls *tls, const struct wire_hello *from);
    /* A client agent has connected. The callee owns @fd, from which nothing was read. If this is
     * NULL, such connections are closed. */
    void (*agent)(void *arg, int fd);
    /* Appends this server's report, which precedes the messages and calls on each connection. */
    void (*put_report)(void *arg, struct buf *out);
    /* Receives a report. An error closes the connection. Tests may leave both functions NULL. */
    int (*report)(void *arg, uint64_t from, struct slice payload);
};

struct peers_options {
    uv_loop_t *loop;
    const char *bind;        /* IP to listen on; "0.0.0.0" and "::" for all */
    uint16_t port;           /* 0 only in tests: any; see peers_port() */
    uint16_t default_port;   /* for addresses without one; 0: same as port */
    uint16_t serf_port;      /* an address to join with this port means default_port: what
                              * configurations for Consul say */
    uint16_t side_port;      /* listened on as well, if it is free; 0: none */
    uint16_t wan_port; /* likewise, for other datacenters */
    struct wire_hello self;  /* what we say of ourselves; purpose is ignored */
    const char *const *join; /* addresses to go on trying until each was reached once */
    unsigned n_join;
    unsigned status_ms; /* 0 = 250 */
    unsigned fail_ms;   /* 0 = 2000 */
    unsigned stall_ms;  /* 0 = 5000 */
    uint64_t seed;      /* for jitter */
    struct trust trust; /* whom we believe to be a server */
    struct peers_events on;
    void *arg;
};

/* Listen and begin to connect. E_ADDRINUSE, E_DENIED, E_INVAL: @e names the address; E_NOMEM.
 * Everything in @o is copied but the loop. */
int peers_start(struct peers **out, const struct peers_options *o, struct errmsg *e);
/* Close everything: outstanding calls of ours are done with E_CANCELED, calls of others need no
 * answer any more (peers_answer() is still allowed). @closed runs when @p has been freed. */
void peers_close(struct peers *p, void (*closed)(void *arg), void *arg);
/* The loop's thread takes this when it begins. */
struct owner *peers_owner(struct peers *p);
/* The port listened on. */
uint16_t peers_port(const struct peers *p);

/* For the library, by way of io_uv.h. Sends fail, a turn later, when there is no connection. */
struct repl_transport *peers_transport(struct peers *p);

/* Server @raft_id of the configuration is to be found at @address, unless it has told otherwise. */
void peers_know(struct peers *p, uint64_t raft_id, const char *address);
/* Try to reach @address now; @done runs once, with 0 when a server there welcomed us (it is in the
 * table then), else the code and text of what went wrong. */
void peers_join(struct peers *p,
                const char *address,
                void (*done)(void *arg, int status, const char *text),
                void *arg);
/* Returns the time (clock_mono_ms()) since which every join address has led to this server, or to
 * one that accepts it. Returns 0 if one has not. The addresses are asked in rounds, which calls of
 * this function start. */
uint64_t peers_asked_all(struct peers *p);
/* Returns true if every join address was asked at or after @since_ms, whatever the outcome.
 * Otherwise it starts such a round. */
bool peers_asked_since(struct peers *p, uint64_t since_ms);

struct refusal {
    char address[WIRE_ADDRESS];
    char cause[PEER_WHY];
    uint64_t round; /* private: the last round that asked the address */
};
/* Returns a join address that has refused this server and not accepted it since, or NULL. */
const struct refusal *peers_refusal(const struct peers *p);

/* Repeats the handshake with the connected server @raft_id on a separate connection, and stores the
 * result in peer.probe. Does nothing while such a handshake is in progress. */
void peers_probe(struct peers *p, uint64_t raft_id);

/* Connections that this server or another one rejects again and again. */
struct peer_rejection {
    bool is_incoming;
    bool is_clone; /* it has valid credentials, and the node ID of a running server */
    char address[WIRE_ADDRESS]; /* of the other server; without a port if @is_incoming */
    char name[WIRE_NAME];       /* "" if it is unknown */
    char cause[PEER_WHY];
    uint64_t first_ms, last_ms;
};
/* Returns the current rejection number @i, or NULL. It is valid until the next event. */
const struct peer_rejection *peers_rejection_at(const struct peers *p, unsigned i);

/* Adds the server @raft_id, which the catalog lists, as having left, unless it is known. */
void peers_add_left(struct peers *p, uint64_t raft_id);
/* It has left for good: PEER_LEFT if it is not alive; @prune: out of the table, too. False: no such
 * server, or it is alive. If it is never heard again, that only seemed so: then this counts as soon
 * as it has failed, as servers do not notice a death at the same time. */
bool peers_forget(struct peers *p, uint64_t raft_id, bool prune);

/* Records that another server heard from the server of @hello at @heard_ms, so that it stays
 * PEER_ALIVE. Does nothing if that server is unknown, has left or was heard later. */
void peers_heard_indirectly(struct peers *p,
                            const struct wire_hello *hello,
                            const struct wire_status *status,
                            uint64_t heard_ms);

/* Returns true if server @raft_id is connected and has proven the server key (trust.h). */
bool peers_has_server_key(const struct peers *p, uint64_t raft_id);
/* Closes the connections that lack the server key, once that is required. */
void peers_enforce_server_key(struct peers *p);

/* We are a member of this cluster now: servers of others are refused from here on. */
void peers_set_cluster(struct peers *p, const uint8_t cluster[WIRE_CLUSTER_ID]);
/* Refuses servers with a lower feature version than @version from now on. */
void peers_require_version(struct peers *p, uint8_t version);
/* What the next statuses say; n_known is filled in here. Sent at once when `leader`, `forming` or a
 * truth value changed. */
void peers_set_status(struct peers *p, const struct wire_status *s);

/* Sends a new report to all servers, before any further message or call. */
void peers_resend_report(struct peers *p);
/* Returns true once a minute for each server. */
bool peers_may_log_divergence(struct peers *p, const struct peer *peer);

/* The servers known, without ourselves; NULL at the end. */
const struct peer *peers_at(const struct peers *p, unsigned i);
const struct peer *peers_find(const struct peers *p, uint64_t raft_id);

/* Ask server @raft_id. @done runs exactly once, never inside this call: with the answer's status
 * and body (valid during the call), or E_CONN: surely not delivered; E_UNKNOWN: delivered perhaps,
 * but no answer came within @timeout_ms or before the connection broke; E_CANCELED. */
void peers_call(struct peers *p,
                uint64_t raft_id,
                uint8_t kind,
                struct slice body,
                unsigned timeout_ms,
                void (*done)(void *arg, int status, struct slice body),
                void *arg);
/* Answer and free @call. */
void peers_answer(struct peer_call *call, int status, struct slice body);

#endif
