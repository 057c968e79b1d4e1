/* The HTTP tunnels of one serving loop: it opens them on demand and reuses them.
 *
 * Reads, writes and large writes each share one tunnel, so that no bulk data delays a session
 * renewal. Consul needs an exclusive tunnel for each call.
 *
 * A call waits until it gets a tunnel or its owner releases it. The pool replaces a tunnel that
 * stops making progress, and fails its calls. */
#ifndef API_HTTP_FORWARD_TUNNEL_POOL_H_
#define API_HTTP_FORWARD_TUNNEL_POOL_H_

#include "api/http/forward/tunnel_uv.h"
#include "transport/tunnel_source.h"

struct tunnel_pool {
    uint64_t generation;   /* of the agent's control connection; 0: there is none */
    struct errmsg failure; /* why the last attempt to open a tunnel failed; empty after a success */
    bool can_share;        /* false if the server of the latest tunnel did not accept HTTP/2 */
    /* Private. */
    struct api_loop *loop;
    struct tunnel_source *source;
    struct list queues[TUNNEL_KINDS];
    unsigned n_waiting[TUNNEL_KINDS];
    unsigned n_running[TUNNEL_KINDS];
    struct list all;
    struct list shared;
    struct list idle; /* exclusive tunnels; the most recently used one is last */
    unsigned n_idle;
    unsigned n_tunnels;
    unsigned n_opening;
    uint64_t used_ms;   /* when the pool was last known to have a call */
    uint64_t newest_ms; /* when the newest tunnel that has received bytes was opened */
    uint64_t warned_ms;
    bool backing_off; /* no tunnel is opened until the next tick or generation */
};

/* @source is borrowed. */
void tunnel_pool_init(struct tunnel_pool *pool, struct api_loop *a, struct tunnel_source *source);
/* Closes the idle tunnels, because their server may be gone, and uses @generation from now on. With
 * 0, no tunnel is opened or kept. */
void tunnel_pool_reset(struct tunnel_pool *pool, uint64_t generation);
/* Resets the pool if @generation is new, unless the loop is stopping. */
void tunnel_pool_follow(struct tunnel_pool *pool, uint64_t generation);
/* Closes stalled and surplus tunnels, and retries failed attempts. Call it once a second. The
 * `failed` event runs inside this function. */
void tunnel_pool_tick(struct tunnel_pool *pool);

/* Returns true if the pool has reached its limit for calls of @kind. */
bool tunnel_pool_is_full(const struct tunnel_pool *pool, enum tunnel_call_kind kind);
/* Queues @call. If a tunnel is available, `granted` runs inside this function. */
void tunnel_pool_acquire(struct tunnel_pool *pool, struct tunnel_call *call);
/* Removes @call from its queue or its tunnel, if it has one. */
void tunnel_pool_release(struct tunnel_pool *pool, struct tunnel_call *call);

#endif
