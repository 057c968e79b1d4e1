/* The state that the files of the agent listener share. Only its thread uses this state, except for
 * the queues and the atomic fields.
 *
 * A connection is never freed inside an event. agent_conn_close() only marks it, and the listener
 * frees it at the end of the loop iteration. */
#ifndef CLUSTER_SERVER_LISTENER_PRIVATE_H_
#define CLUSTER_SERVER_LISTENER_PRIVATE_H_

#include <pthread.h>
#include <sys/types.h>

#include "base/mailbox.h"
#include "base/vector.h"
#include "cluster/server/agent_listener.h"
#include "cluster/server/membership.h"
#include "cluster/server/publisher.h"
#include "cluster/server/server_coordinates.h"
#include "cluster/server/vetting.h"
#include "registry/machine/admission.h"
#include "registry/shared_barrier.h"

/*     NEW ─► SYNCING ─► JOINING ─► ADMITTED     a control connection
 *      └───► DETACHING                          a tunnel
 * Every state can change to CLOSED. */
enum agent_conn_state {
    CONN_NEW,       /* waits for HELLO */
    CONN_SYNCING,   /* waits until this server's store is current enough for the agent */
    CONN_JOINING,   /* waits for the decision of the membership */
    CONN_ADMITTED,  /* has received WELCOME */
    CONN_DETACHING, /* waits until the tunnel's WELCOME is sent */
    CONN_CLOSED
};

/* Identifies a tunnel's socket after a serving thread has taken it. */
struct tunnel_socket {
    int fd;
    ino_t inode;
};

/* The calls of one agent that have no response yet. */
struct agent_calls {
    struct list all;       /* struct pending_call, by link */
    struct list proposals; /* by queue_link; only the first one is in progress */
    struct list finished;  /* by queue_link; they wait for updates that are held back */
    struct pending_call *leave;
    unsigned count;
    size_t bytes;
};

struct agent_conn {
    uint8_t ticket[AGENT_TICKET]; /* first, so that a ticket is a key of the search tree */
    struct agent_listener *listener;
    struct cluster_conn *conn;
    enum cluster_purpose purpose;
    enum agent_conn_state state;
    enum member_loss loss;      /* why it is closed */
    struct list link;           /* in `pending`, `by_heartbeat` or `closed` of the listener */
    struct list heard_link;     /* in `by_last_heard` */
    uint64_t since_ms;          /* awake time of the state change or of the last heartbeat sent */
    uint64_t heard_ms;          /* awake time of the last frame */
    struct buf hello_bytes;     /* the last HELLO */
    struct agent_hello hello;   /* points into hello_bytes */
    struct barrier_waiter sync; /* precedes the authorization of a HELLO */
    bool store_is_current;      /* the read barrier has passed since the last HELLO */
    bool has_ticket;
    uint8_t feature_version; /* of the cluster when the agent joined */
    struct buf problems;     /* the last AGENT_PROBLEMS */
    struct member *member;
    struct subscriber *subscriber;
    struct agent_calls calls;
    VECTOR(struct tunnel_socket) tunnels; /* of a control connection; includes closed tunnels */
};

struct pending_call {
    struct agent_listener *listener;
    struct agent_conn *agent; /* NULL after the connection was freed */
    struct list link;
    struct list queue_link;
    struct barrier_waiter barrier;
    uint64_t id;
    int status;
    struct buf response;
    struct proposal_batch *batch; /* of AGENT_CALL_PROPOSE */
};

struct listener_metrics {
    unsigned connected, pending, rejected, update_bytes, loop_time;
};

struct agent_listener {
    struct agent_listener_options options;
    struct loop_thread thread;
    bool stopping;
    atomic_bool stop_requested;
    _Atomic uint32_t failure_timeout_ms;
    _Atomic uint64_t state_max;
    _Atomic uint64_t live_max;

    uv_prepare_t iteration_end;
    uv_timer_t timer; /* runs only while there are connections */
    struct queue sockets;
    struct queue replies;
    struct reg_reader *reader;
    struct acl_book *tokens;
    struct cluster_acceptor *acceptor;
    struct membership *membership;
    struct publisher *publisher;
    struct federation *federation; /* NULL: disabled */
    struct server_coordinates coordinates;
    struct shared_barrier default_barrier;
    struct shared_barrier consistent_barrier;

    struct list pending;       /* connections before CONN_ADMITTED */
    struct list by_heartbeat;  /* admitted agents, by the last heartbeat sent to them */
    struct list by_last_heard; /* admitted agents, by their last frame */
    struct list closed;
    void *tickets;          /* admitted agents, as a tsearch() tree */
    unsigned n_connections; /* in all states */
    unsigned n_members;     /* control connections that the membership knows */
    unsigned n_admitted;

    /* heartbeats.c */
    uint64_t awake_ms; /* a clock that does not advance while this thread is stalled */
    uint64_t tick_ms;  /* the loop time of the last tick */
    struct reg_cluster_view view;
    struct agent_status status; /* points into view */
    uint64_t status_digest;     /* of the status that all agents have */
    unsigned next_alternative;  /* the server to suggest next */

    uint64_t problems_due_ms; /* agent_problems.c */

    /* agent_proposals.c */
    struct reg_decoded *decoded; /* NULL until the first proposal */
    struct capacity capacity;
    uint64_t capacity_due_ms;
    struct list throttled; /* batches that wait for fewer proposals in flight */
    unsigned proposals_in_flight;
    size_t call_bytes; /* in the calls of all agents */

    struct listener_metrics metrics;
    uint64_t handshakes_rejected; /* as far as the metric includes them */
    uint64_t busy_total_ns;
    uint64_t log_window_ms;
    unsigned log_lines; /* in the window */
    bool logged_insecure;
};

/* ---- agent_listener.c ---- */

/* Returns true if a warning about an agent may be logged now. */
bool listener_may_log(struct agent_listener *listener);
/* Overwrites and frees a buffer that holds tokens. */
void listener_erase(struct buf *secret);
/* Returns the context in which the messages of @agent are vetted, with a current token cache. */
struct vet_context listener_vet_context(const struct agent_conn *agent);

/* ---- agent_conn.c ---- */

/* Takes ownership of an authenticated connection. @arg is the listener. */
void agent_conn_accept(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose);
/* Queues a frame. Closes the connection if @payload has failed or cannot be queued. */
void agent_conn_send(struct agent_conn *agent, enum agent_frame type, const struct buf *payload);
/* Sends REFUSED with the formatted text, logs it, and closes the connection. */
void agent_conn_refuse(struct agent_conn *agent,
                       enum agent_refusal_reason reason,
                       const char *format,
                       ...) __attribute__((format(printf, 3, 4)));
/* Marks the connection as closed. A second call does nothing. */
void agent_conn_close(struct agent_conn *agent, enum member_loss loss);
/* Advances a connection in `pending`, or refuses it after its timeout. */
void agent_conn_poll(struct agent_conn *agent);
/* Tells all agents that this server stops, and closes their connections. */
void agent_conn_close_all(struct agent_listener *listener);
/* Frees the closed connections. */
void agent_conn_free_closed(struct agent_listener *listener);

/* ---- agent_tunnels.c ---- */

/* Gives @agent a new ticket. Returns false without memory. */
bool agent_ticket_issue(struct agent_conn *agent);
void agent_ticket_revoke(struct agent_conn *agent);
void agent_tunnel_on_hello(struct agent_conn *tunnel, struct slice payload);
/* Passes a tunnel in CONN_DETACHING to a serving thread, if its WELCOME has been sent. */
void agent_tunnel_detach(struct agent_conn *tunnel);

/* ---- agent_calls.c ---- */

void agent_calls_init(struct agent_calls *calls);
void agent_calls_on_frame(struct agent_conn *agent, struct slice payload);
/* Sends the response to @call after the updates that it covers, and then frees @call. */
void agent_call_finish(struct pending_call *call, int status);
/* Sends the responses that waited for the connection to drain. */
void agent_calls_resume(struct agent_conn *agent);
/* Responds to AGENT_CALL_LEAVE. @owner is the connection. */
void agent_calls_on_left(void *owner, int status);
/* Drops the calls of a closed connection. A call with commands in flight is freed later. */
void agent_calls_cancel(struct agent_conn *agent);
void agent_call_free(struct pending_call *call);

/* ---- agent_proposals.c ---- */

/* Queues the commands in @body, which is copied. After 0, agent_call_finish() follows. Returns
 * E_PROTO, E_FULL or E_NOMEM otherwise. */
int agent_proposals_add(struct pending_call *call, struct slice body);
/* Withdraws the commands of @batch, which may be NULL. Returns true if the proposer holds one. */
bool agent_proposals_withdraw(struct proposal_batch *batch);
/* Frees the batch of @call, if it has one. */
void agent_proposals_free(struct pending_call *call);

/* ---- agent_problems.c ---- */

void agent_problems_on_frame(struct agent_conn *agent, struct slice payload);
/* Reports the problems of all admitted agents again, if that is due. */
void agent_problems_renew(struct agent_listener *listener);

/* ---- heartbeats.c ---- */

/* Starts or stops the timer, after the number of connections has changed. */
void heartbeats_update_timer(struct agent_listener *listener);
/* Reads the cluster's state into `view` and `status`, and sends a change to all agents. */
void heartbeats_refresh(struct agent_listener *listener);
/* Starts the heartbeats of an agent that was just welcomed. */
void heartbeats_add(struct agent_conn *agent);
/* Records that an admitted agent is alive. */
void heartbeats_on_frame(struct agent_conn *agent);
/* Returns the address of another live server, or an empty slice. */
struct slice heartbeats_other_server(struct agent_listener *listener);

#endif
