/* An authenticated connection to a server, from a client agent or from another datacenter.
 *
 * This module handles the preamble, admission control, TLS, the proof of the encryption key,
 * automatic certificates and the detection of a dead link. Its owner sees only the frames of
 * protocol.h. All functions and events run on the thread of the connection's loop, and no event
 * runs inside a call. */
#ifndef CLUSTER_CONNECTION_H_
#define CLUSTER_CONNECTION_H_

#include <uv.h>

#include "cluster/protocol.h"
#include "transport/trust.h"

struct cluster_conn;
struct cluster_acceptor;
struct certificate_signer;
struct certificate_holder;

enum cluster_purpose {
    CLUSTER_CONTROL = 1,
    CLUSTER_HTTP_TUNNEL,
    CLUSTER_DNS_TUNNEL,
    /* Between servers: */
    CLUSTER_WAN,
    CLUSTER_WAN_HTTP_TUNNEL,
    CLUSTER_WAN_DNS_TUNNEL
};

static inline bool cluster_purpose_is_wan(enum cluster_purpose purpose)
{
    return purpose >= CLUSTER_WAN;
}

/* The credentials of one side. All pointers are borrowed, and each may be NULL. */
struct cluster_trust {
    struct tls_identity *tls;
    struct keyring *keys;
    struct certificate_signer *signer; /* of a server with auto_encrypt.allow_tls */
    struct certificate_holder *holder; /* of a client agent with auto_encrypt.tls */
    const struct peer_filter *filter;  /* of a server */
    const struct cluster_trust *wan;   /* of a server: the credentials for the WAN purposes */
    /* In those, with verify_server_hostname: "consul.". A reload can change it. */
    const char *_Atomic server_domain;
};

struct cluster_conn_error {
    int status;              /* E_EOF, E_CONN, E_TIMEOUT, E_BUSY, E_DENIED, E_PROTO, ... */
    bool silent;             /* the peer stopped responding; it did not close the connection */
    unsigned retry_after_ms; /* with E_BUSY: the delay that the server asked for */
    struct errmsg why;       /* for the operator */
};

#define OLD_SERVER_HINT                                                  \
    "the server's cluster is older than Rollcall " FEATURE_FLOOR_RELEASE \
    "; install that "                                                    \
    "release on its servers, and finalize the upgrade"

/* Each event may close the connection. */
struct cluster_conn_events {
    /* Both sides are authenticated, and frames of up to AGENT_HELLO_MAX bytes may be sent. */
    void (*open)(void *owner);
    /* @payload is valid during the call. */
    void (*frame)(void *owner, uint8_t type, struct slice payload);
    /* All queued frames were passed to the kernel. It may be NULL. */
    void (*drained)(void *owner);
    /* A large frame is advancing in either direction, so the peer is alive although its responses
     * are late. It may be NULL. It must not close the connection. */
    void (*progress)(void *owner);
    /* The connection failed, also before `open`. The owner must still close it. */
    void (*failed)(void *owner, const struct cluster_conn_error *error);
};

/* Connects to a server. Exactly one of `open` and `failed` follows within a few seconds. Returns
 * NULL without memory. */
struct cluster_conn *cluster_conn_dial(uv_loop_t *loop,
                                       const struct cluster_trust *trust,
                                       const struct sockaddr *server,
                                       enum cluster_purpose purpose,
                                       const struct cluster_conn_events *events,
                                       void *owner);

struct cluster_acceptor_options {
    uv_loop_t *loop;
    const struct cluster_trust *trust;
    /* Receives each authenticated connection, for which no `open` event runs. It must call
     * cluster_conn_own() or cluster_conn_close(). */
    void (*accepted)(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose);
    void *arg;
};

struct cluster_acceptor_stats {
    unsigned pending;  /* handshakes that are queued or in progress */
    uint64_t delayed;  /* connections that were told to retry later */
    uint64_t rejected; /* handshakes that failed */
};

/* Creates the server side of handshakes. Returns NULL without memory. */
struct cluster_acceptor *cluster_acceptor_new(const struct cluster_acceptor_options *options);
/* Takes ownership of @fd, whose unread bytes begin with a client agent's preamble. */
void cluster_acceptor_add(struct cluster_acceptor *acceptor, int fd);
struct cluster_acceptor_stats cluster_acceptor_stats(const struct cluster_acceptor *acceptor);
/* Closes the pending handshakes. The memory is freed while the loop runs to its end. */
void cluster_acceptor_close(struct cluster_acceptor *acceptor);

void cluster_conn_own(struct cluster_conn *conn,
                      const struct cluster_conn_events *events,
                      void *owner);
/* Accepts frames of any legal size from now on. */
void cluster_conn_admit(struct cluster_conn *conn);
/* Queues a frame. Returns 0, E_CONN, E_FULL or E_NOMEM. */
int cluster_conn_send(struct cluster_conn *conn, enum agent_frame type, struct slice payload);
/* Returns the number of queued bytes that the kernel has not accepted. */
size_t cluster_conn_backlog(const struct cluster_conn *conn);
/* Returns true if received bytes wait in the kernel, as they do after a pause of this process. */
bool cluster_conn_has_input(const struct cluster_conn *conn);
/* Renews the agent's certificate if that is due. The owner of a control connection calls it with
 * each heartbeat. */
void cluster_conn_maintain(struct cluster_conn *conn);

/* Returns 0 if this server admits the peer, or E_DENIED. @is_member is true if the peer has named
 * the ID of a cluster that this server knows. */
int cluster_conn_check_peer(const struct cluster_conn *conn, bool is_member, struct errmsg *e);
/* Returns the node name in the peer's automatic certificate, or "" if it has none. */
const char *cluster_conn_certified_node(const struct cluster_conn *conn);
/* Returns 0 unless the peer's certificate must be one of a server of @datacenter, and is not. */
int cluster_conn_verify_datacenter(const struct cluster_conn *conn,
                                   const char *datacenter,
                                   struct errmsg *e);
/* Returns the peer's IP address as text. */
const char *cluster_conn_peer(const struct cluster_conn *conn);

/* Detaches a tunnel after its WELCOME. On success the caller owns the non-blocking *@fd and *@tls,
 * which may be NULL, and must still close @conn. Returns E_BUSY until `drained`, or E_IO. */
int cluster_conn_detach(struct cluster_conn *conn, int *fd, struct tls **tls);
/* Closes @conn after a short attempt to send its queued frames. No event follows. The memory is
 * freed while the loop runs. */
void cluster_conn_close(struct cluster_conn *conn);

#endif
