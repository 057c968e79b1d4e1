/* The HTTP tunnels of one serving loop: it opens them on demand and reuses them.
 *
 * Waiters get tunnels in the order of their arrival. The pool has no deadlines: a waiter stays
 * until it gets a tunnel or its owner removes it. */
#ifndef API_HTTP_FORWARD_TUNNEL_POOL_H_
#define API_HTTP_FORWARD_TUNNEL_POOL_H_

#include "api/http/forward/tunnel_uv.h"

enum {
    TUNNEL_POOL_MAX = 320,           /* tunnels that are idle, in use or being opened */
    TUNNEL_POOL_EXTERNAL_MAX = 8448, /* the same with a tunnel_source */
    TUNNEL_POOL_OPENING_MAX = 8,
    TUNNEL_POOL_WAN_OPENING_MAX = 128, /* the same to another datacenter, where it takes longer */
    TUNNEL_POOL_IDLE_MAX = 4,          /* further ones are closed after a second, except on a WAN */
    TUNNEL_POOL_IDLE_MS = 60 * 1000
};

struct reg_datacenter;
struct reg_tunnel_req;

/* Opens the connections of a pool that does not belong to a client agent. */
struct tunnel_source {
    /* Works like reg_client.open_tunnel. After an error, request->why may give the reason. */
    int (*open)(struct tunnel_source *source, struct reg_tunnel_req *request);
    /* Optional: runs before the pool examines the result of `open`. It may reset the pool. */
    void (*on_opened)(struct tunnel_source *source);
    const struct reg_datacenter *datacenter; /* to which the tunnels lead; NULL: to Consul */
};

struct tunnel_waiter {
    struct list link; /* initialized by the owner */
    /* Receives the tunnel, and must call tunnel_own(). It must not call the pool. */
    void (*granted)(struct tunnel_waiter *waiter, struct tunnel *tunnel);
};

struct tunnel_pool {
    uint64_t generation;   /* of the agent's control connection; 0: there is none */
    struct errmsg failure; /* why the last attempt to open a tunnel failed; empty after a success */
    unsigned n_waiters;
    /* Private. */
    struct api_loop *loop;
    struct tunnel_source *source;
    struct list waiters;
    struct list idle; /* the most recently used tunnel is last */
    unsigned n_idle;
    unsigned n_tunnels; /* idle or in use */
    unsigned n_opening;
    bool backing_off; /* no tunnel is opened until the next tick or generation */
};

/* Without a @source, the tunnels lead to the server of this client agent. */
void tunnel_pool_init(struct tunnel_pool *pool, struct api_loop *a, struct tunnel_source *source);
/* Closes the idle tunnels, because their server may be gone, and uses @generation from now on. With
 * 0, no tunnel is opened or kept. */
void tunnel_pool_reset(struct tunnel_pool *pool, uint64_t generation);
/* Closes surplus idle tunnels and retries failed attempts. Call it once a second. */
void tunnel_pool_tick(struct tunnel_pool *pool);

/* Queues @waiter. If a tunnel is idle, `granted` runs inside this call. */
void tunnel_pool_acquire(struct tunnel_pool *pool, struct tunnel_waiter *waiter);
/* Removes @waiter from the queue, if it is there. */
void tunnel_pool_cancel(struct tunnel_pool *pool, struct tunnel_waiter *waiter);
/* Takes a granted tunnel back. It is closed unless it is @reusable. */
void tunnel_pool_release(struct tunnel_pool *pool, struct tunnel *tunnel, bool reusable);

#endif
