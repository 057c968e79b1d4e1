/* The read barrier of a client agent. Requests of one consistency mode share a call to the server
 * (registry/shared_barrier.h). */
#ifndef CLUSTER_CLIENT_BARRIER_H_
#define CLUSTER_CLIENT_BARRIER_H_

#include "cluster/client/client_state.h"
#include "cluster/client/server_link.h"
#include "registry/shared_barrier.h"

struct barrier_mode {
    struct client_state *state;
    struct shared_barrier shared;
    uint64_t called_ms; /* when the call in flight began; 0: there is none */
};

struct client_barrier {
    struct reg_read_barrier port; /* for any thread */
    /* Private. */
    struct reg_read_barrier server; /* the port of both modes, which calls the server */
    struct client_state *state;
    struct server_link *link;
    struct queue requests;
    struct barrier_mode modes[2]; /* default and consistent */
};

enum barrier_action {
    BARRIER_CALL, /* the agent is connected */
    BARRIER_HOLD, /* it is moving to another server */
    BARRIER_FAIL  /* it is disconnected */
};

/* @wake runs on the thread of a new request. */
void client_barrier_init(struct client_barrier *barrier,
                         struct client_state *state,
                         struct server_link *link,
                         void (*wake)(void *),
                         void *wake_arg);
/* Acts on all requests. Call it before each wait of the loop. */
void client_barrier_update(struct client_barrier *barrier, enum barrier_action action);
/* Returns when the oldest call in flight began, in the time of clock_mono_ms(), or 0. */
uint64_t client_barrier_called_ms(const struct client_barrier *barrier);
/* Cancels all requests, and refuses further ones. */
void client_barrier_stop(struct client_barrier *barrier);
void client_barrier_fini(struct client_barrier *barrier);

#endif
