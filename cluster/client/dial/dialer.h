/* Opens control connections: it dials servers as retry.h prescribes, and exchanges HELLO and
 * WELCOME.
 *
 * Several handshakes may run at once, but only one connection at a time sends HELLO, so that two
 * servers never compete for the agent. All functions run on the connection thread. */
#ifndef CLUSTER_CLIENT_DIAL_DIALER_H_
#define CLUSTER_CLIENT_DIAL_DIALER_H_

#include "cluster/client/dial/server_list.h"
#include "cluster/connection.h"

struct dialer;

struct dial_failure {
    const char *address;
    int status;
    uint8_t refusal; /* enum agent_refusal_reason; 0: the server did not send REFUSED */
    enum dial_result result;
    const char *why;
};

struct dialer_events {
    /* Appends the HELLO for the server at @address to @out. @flags is an enum agent_hello_flag. */
    void (*hello)(void *arg, const char *address, uint8_t flags, struct buf *out);
    /* Offers a connection. Returns true after it has called cluster_conn_own(). All other attempts
     * then end. */
    bool (*welcomed)(void *arg,
                     struct cluster_conn *conn,
                     const char *address,
                     const struct agent_welcome *welcome);
    void (*failed)(void *arg, const struct dial_failure *failure);
};

/* All pointers are borrowed until dialer_close(). */
struct dialer_options {
    uv_loop_t *loop;
    const struct cluster_trust *trust;
    struct server_list *servers;
    struct rng *rng;
    const struct dialer_events *events;
    void *arg;
};

/* What the agent needs at the moment. */
struct dialer_goal {
    bool any_server;        /* false: only servers with `dial_once` are dialed */
    const char *avoid;      /* the name of the server that the agent is connected to, or NULL */
    uint64_t not_before_ms; /* in the time of uv_now() */
    uint32_t agents;        /* in the datacenter */
};

/* Returns NULL without memory. */
struct dialer *dialer_new(const struct dialer_options *options);
/* Starts the attempt that is due, ends those that @goal does not need, and makes the loop wake up
 * for the next one. Call it before each wait of the loop. */
void dialer_update(struct dialer *dialer, const struct dialer_goal *goal);
/* Ends all attempts without events. */
void dialer_cancel(struct dialer *dialer);
/* The memory is freed while the loop runs. NULL is allowed. */
void dialer_close(struct dialer *dialer);

#endif
