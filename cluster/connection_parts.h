/* The inside of connection.h, for the cluster/connection_*.c files only.
 *
 *   connection_uv.c           a connection in either role: frames, failure, closing
 *   connection_dial.c         the agent's side of the handshake
 *   connection_accept.c       the server's side of the handshake
 *   connection_acceptor_uv.c  the server's queue of handshakes, and the distribution of keys
 *   connection_silence_uv.c   the detection of a dead link */
#ifndef CLUSTER_CONNECTION_PARTS_H_
#define CLUSTER_CONNECTION_PARTS_H_

#include <netinet/in.h>

#include "base/list.h"
#include "cluster/certificates/signer.h"
#include "cluster/connection.h"
#include "cluster/handshake.h"
#include "transport/link_uv.h"

enum { CLUSTER_HANDSHAKE_MS = 5000 };

#define CLUSTER_KEYS_DIFFER                                                                     \
    "cluster encryption keys differ; the server may be the outdated side, as after a restore; " \
    "if it is not, set encrypt on the client agent to the servers' key"

#define CLUSTER_WAN_KEYS_DIFFER \
    "cluster encryption keys differ; set the same encrypt and encrypt_servers in all datacenters"

/* A connection passes through the states in this order, and skips those that do not apply. */
enum cluster_conn_state {
    CLUSTER_CONN_CONNECTING,
    CLUSTER_CONN_PREAMBLE,   /* it awaits the preamble or the reply */
    CLUSTER_CONN_TLS,        /* the handshake with certificates */
    CLUSTER_CONN_PROVING,    /* it awaits the CHALLENGE or the PROOF */
    CLUSTER_CONN_ENCRYPTING, /* the agent awaits the handshake that follows from the proofs */
    CLUSTER_CONN_GREETING,   /* it awaits the HELLO or the WELCOME */
    CLUSTER_CONN_OPEN,
    CLUSTER_CONN_FINISHED, /* it has failed or was detached; the owner must close it */
    CLUSTER_CONN_LINGERING,
    CLUSTER_CONN_CLOSED
};

/* The behavior that differs between an agent and a server. A function that returns an error has
 * described it in @e, and the connection fails. */
struct cluster_role {
    /* TCP is connected, or a TLS handshake has ended. */
    int (*link_open)(struct cluster_conn *conn, struct errmsg *e);
    int (*preamble)(struct cluster_conn *conn, struct slice bytes, struct errmsg *e);
    /* Receives all frames of the handshake, and later those below AGENT_HELLO. */
    int (*frame)(struct cluster_conn *conn, uint8_t type, struct slice payload, struct errmsg *e);
    /* Optional: adds advice to the error of a link. */
    void (*explain)(const struct cluster_conn *conn, struct cluster_conn_error *error);
    /* Optional: implements cluster_conn_maintain(). */
    void (*maintain)(struct cluster_conn *conn);
};

struct cluster_conn {
    struct link link;
    uv_timer_t timer; /* the deadline of the handshake, of silence or of lingering */
    const struct cluster_role *role;
    const struct cluster_trust *trust;
    const struct cluster_conn_events *events;
    void *owner;
    enum cluster_conn_state state;
    enum cluster_purpose purpose;
    unsigned flags; /* enum handshake_flag: the features that this connection uses */
    struct keyring_talk talk;
    bool owner_sent; /* `drained` is due when the queue is empty */
    unsigned retry_after_ms;
    uint64_t next_receiving_ms; /* the earliest time for the next HANDSHAKE_RECEIVING */
    char peer[INET6_ADDRSTRLEN];
    /* Only on an agent: */
    uint32_t segments; /* received until the last poll */
    uint32_t quiet_ms; /* since a poll found a new packet */
    /* Only on a server: */
    bool accepted;
    struct cluster_acceptor *acceptor; /* NULL after the handshake */
    struct list node;                  /* in a list of the acceptor */
    uint64_t started_ms;               /* of the handshake */
    uint64_t renew_after_ms;
    unsigned keyring_corrections; /* keyring_corrections() at the start of the handshake */
    char certified_node[CERTIFICATE_NODE_SIZE];
};

/* ---- connection_uv.c ---- */

/* Creates a connection whose link the caller must start with @link_options. */
struct cluster_conn *cluster_conn_new(uv_loop_t *loop,
                                      const struct cluster_role *role,
                                      const struct cluster_trust *trust,
                                      struct link_options *link_options);
/* Makes the connection fail after @ms, unless it is open by then. */
void cluster_conn_set_deadline(struct cluster_conn *conn, unsigned ms);
/* Fails the connection with the error @status of its link. */
void cluster_conn_link_failed(struct cluster_conn *conn, int status);
/* Returns true if the peer of the accepted @conn may have proven a key that the cluster had already
 * removed. It must not receive the current keys. */
bool cluster_conn_key_is_outdated(const struct cluster_conn *conn);
/* Ends the handshake. The caller informs the owner. */
void cluster_conn_set_open(struct cluster_conn *conn);
/* Returns the HANDSHAKE_KEY flags of @trust for connections in one direction. */
unsigned cluster_key_flags(const struct cluster_trust *trust, bool incoming);
/* Queues a frame of the connection layer, and then erases and frees @payload. */
int cluster_conn_send_buf(struct cluster_conn *conn, unsigned type, struct buf *payload);
/* Queues @bytes without a frame, and frees them. */
int cluster_conn_send_raw(struct cluster_conn *conn, struct buf *bytes);

/* ---- connection_silence_uv.c ---- */

/* Starts to watch a connection that has just opened. */
void cluster_silence_start(struct cluster_conn *conn);
void cluster_silence_on_write(struct cluster_conn *conn);

/* ---- connection_accept.c ---- */

extern const struct cluster_role cluster_server_role;
/* Sends the keyring if the agent has proven that it has one of the keys. */
void cluster_conn_send_keys(struct cluster_conn *conn);

/* ---- connection_acceptor_uv.c ---- */

/* Passes an authenticated connection to the owner of its acceptor. */
void cluster_acceptor_finish(struct cluster_conn *conn);

#endif
