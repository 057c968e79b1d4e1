/* Opens tunnels, and passes their sockets to the serving threads. A client agent opens them to its
 * server, and a server to other datacenters. All functions run on the thread of the loop, except
 * tunnel_opener_submit(). */
#ifndef CLUSTER_TUNNEL_OPENER_H_
#define CLUSTER_TUNNEL_OPENER_H_

#include "cluster/connection.h"
#include "registry/client_agent.h"

/* The server to which tunnels lead at the moment. */
struct tunnel_target {
    uint64_t generation;
    struct sockaddr_storage server;
};

/* All pointers are borrowed until tunnel_opener_fini(). */
struct tunnel_opener_options {
    uv_loop_t *loop;
    const struct cluster_trust *trust;
    size_t opening_max; /* handshakes at a time */
    /* Returns false, with the reason in @why, if no server is reachable for @req. */
    bool (*find_target)(void *arg,
                        const struct reg_tunnel_req *req,
                        struct tunnel_target *out,
                        struct errmsg *why);
    /* Appends the payload of a tunnel's HELLO. */
    void (*encode_hello)(void *arg, struct buf *out);
    void *arg;
    /* Runs on the thread of a new request. */
    void (*wake)(void *wake_arg);
    void *wake_arg;
};

struct tunnel_opener {
    /* Private. */
    struct tunnel_opener_options options;
    struct queue requests;
    struct list waiting; /* requests that exceed the limit of handshakes */
    struct list opening;
    size_t n_opening;
};

void tunnel_opener_init(struct tunnel_opener *opener, const struct tunnel_opener_options *options);
/* Implements open_tunnel of struct reg_client and struct reg_federation. */
int tunnel_opener_submit(struct tunnel_opener *opener, struct reg_tunnel_req *req);
/* Acts on all requests. Call it before each wait of the loop. Returns the time of uv_now() at which
 * it must be called again, or UINT64_MAX. */
uint64_t tunnel_opener_update(struct tunnel_opener *opener);
/* Cancels all requests, and refuses further ones. */
void tunnel_opener_stop(struct tunnel_opener *opener);
void tunnel_opener_fini(struct tunnel_opener *opener);

/* Returns the payload of the WELCOME with which a server accepts a tunnel. */
struct slice tunnel_welcome(void);

#endif
