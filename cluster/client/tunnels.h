/* Opens tunnels to the server of the control connection, and passes their sockets to the serving
 * threads. All functions run on the connection thread, except tunnel_opener_submit(). */
#ifndef CLUSTER_CLIENT_TUNNELS_H_
#define CLUSTER_CLIENT_TUNNELS_H_

#include "cluster/client/client_state.h"
#include "cluster/connection.h"

/* The control connection that tunnels belong to. */
struct tunnel_target {
    uint64_t generation;
    struct sockaddr_storage server;
    struct agent_tunnel_hello hello;
};

struct tunnel_opener {
    /* Private. */
    uv_loop_t *loop;
    const struct cluster_trust *trust;
    struct client_state *state;
    struct queue requests;
    struct list waiting; /* requests that exceed the limit of handshakes */
    struct list opening;
    size_t n_opening;
};

/* @wake runs on the thread of a new request. */
void tunnel_opener_init(struct tunnel_opener *opener,
                        uv_loop_t *loop,
                        const struct cluster_trust *trust,
                        struct client_state *state,
                        void (*wake)(void *),
                        void *wake_arg);
/* Implements reg_client.open_tunnel. */
int tunnel_opener_submit(struct tunnel_opener *opener, struct reg_tunnel_req *req);
/* Acts on all requests. @target is NULL without a control connection. Call it before each wait of
 * the loop. Returns the time of uv_now() at which it must be called again, or UINT64_MAX. */
uint64_t tunnel_opener_update(struct tunnel_opener *opener, const struct tunnel_target *target);
/* Cancels all requests, and refuses further ones. */
void tunnel_opener_stop(struct tunnel_opener *opener);
void tunnel_opener_fini(struct tunnel_opener *opener);

#endif
