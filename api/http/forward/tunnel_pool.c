/* The most recently used tunnel is reused first, so that the others can expire. */
#include "api/http/forward/tunnel_pool.h"

#include <stdlib.h>

#include "registry/client_agent.h"

enum { TUNNEL_POOL_SURPLUS_MS = 1000, TUNNEL_POOL_RENEW_MS = TUNNEL_POOL_IDLE_MS - 10 * 1000 };

struct tunnel_opening {
    struct reg_tunnel_req request;
    struct tunnel_pool *pool;
    uint64_t generation; /* of the pool when the request was made */
};

void tunnel_pool_init(struct tunnel_pool *pool, struct api_loop *a, struct tunnel_source *source)
{
    *pool = (struct tunnel_pool){.loop = a, .source = source};
    list_init(&pool->waiters);
    list_init(&pool->idle);
}

static void tunnel_pool_discard(struct tunnel_pool *pool, struct tunnel *tunnel)
{
    pool->n_tunnels--;
    tunnel_close(tunnel);
}

static void tunnel_pool_remove_idle(struct tunnel_pool *pool, struct tunnel *tunnel)
{
    list_remove(&tunnel->link);
    pool->n_idle--;
}

/* ---- idle tunnels ---- */

static void on_idle_tunnel_failed(void *owner)
{
    struct tunnel *tunnel = owner;
    tunnel_pool_remove_idle(tunnel->pool, tunnel);
    tunnel_pool_discard(tunnel->pool, tunnel);
}

static void on_idle_tunnel_data(void *owner, struct slice bytes)
{
    (void)bytes; /* no request was sent */
    on_idle_tunnel_failed(owner);
}

static void on_idle_tunnel_drained(void *owner)
{
    (void)owner;
}

static void tunnel_pool_add_idle(struct tunnel_pool *pool, struct tunnel *tunnel)
{
    static const struct tunnel_events events = {.data = on_idle_tunnel_data,
                                                .drained = on_idle_tunnel_drained,
                                                .failed = on_idle_tunnel_failed};
    tunnel_own(tunnel, &events, tunnel);
    tunnel_pause(tunnel, false);
    tunnel->idle_since_ms = uv_now(pool->loop->uv);
    list_push(&pool->idle, &tunnel->link);
    pool->n_idle++;
}

/* A write cannot be repeated, so a tunnel is checked before it is used. */
static struct tunnel *tunnel_pool_take_idle(struct tunnel_pool *pool)
{
    while (!list_empty(&pool->idle)) {
        struct tunnel *tunnel = container_of(pool->idle.prev, struct tunnel, link);
        tunnel_pool_remove_idle(pool, tunnel);
        if (tunnel_is_quiet(tunnel)) {
            return tunnel;
        }
        tunnel_pool_discard(pool, tunnel);
    }
    return NULL;
}

/* ---- opening ---- */

static void tunnel_pool_dispatch(struct tunnel_pool *pool);

static void tunnel_pool_add_opened(struct tunnel_pool *pool, const struct reg_tunnel_req *request)
{
    struct tunnel *tunnel = tunnel_new(pool->loop, request->fd, request->tls);
    if (tunnel == NULL) {
        pool->backing_off = true;
        (void)err_set(&pool->failure, E_NOMEM, "%s", err_text(E_NOMEM));
        return;
    }
    tunnel->pool = pool;
    tunnel->generation = request->generation;
    pool->n_tunnels++;
    pool->failure.text[0] = '\0';
    tunnel_pool_release(pool, tunnel, true);
}

static void on_tunnel_opened(struct reg_reply *reply)
{
    struct tunnel_opening *opening = container_of(reply, struct tunnel_opening, request.reply);
    struct tunnel_pool *pool = opening->pool;
    if (pool->source != NULL && pool->source->on_opened != NULL) {
        pool->source->on_opened(pool->source);
    }
    pool->n_opening--;
    if (opening->request.status == 0) {
        tunnel_pool_add_opened(pool, &opening->request);
    } else if (opening->generation == pool->generation) {
        pool->backing_off = true;
        pool->failure = opening->request.why;
    }
    free(opening);
    tunnel_pool_dispatch(pool);
    loop_release(pool->loop);
}

static int tunnel_pool_open(struct tunnel_pool *pool)
{
    struct reg_client *client = pool->loop->server->client;
    struct tunnel_opening *opening = calloc(1, sizeof *opening);
    if (opening == NULL) {
        return err_set(&pool->failure, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    opening->pool = pool;
    opening->generation = pool->generation;
    opening->request.kind = REG_TUNNEL_HTTP;
    opening->request.reply =
        (struct reg_reply){.to = pool->loop->replies, .done = on_tunnel_opened};
    list_init(&opening->request.reply.link);
    const int rc = pool->source != NULL ? pool->source->open(pool->source, &opening->request)
                                        : client->open_tunnel(client, &opening->request);
    if (rc != 0) {
        const char *why = opening->request.why.text;
        (void)err_set(&pool->failure, rc, "%s", why[0] != '\0' ? why : err_text(rc));
        free(opening);
        return rc;
    }
    pool->n_opening++;
    loop_retain(pool->loop);
    return 0;
}

static bool tunnel_pool_is_wan(const struct tunnel_pool *pool)
{
    return pool->source != NULL && pool->source->datacenter != NULL;
}

/* A handshake with another datacenter takes several round trips, so such a pool keeps one tunnel
 * ready, and replaces it before it expires. */
static bool tunnel_pool_lacks_spare(const struct tunnel_pool *pool)
{
    return tunnel_pool_is_wan(pool) &&
           (list_empty(&pool->idle) ||
            uv_now(pool->loop->uv) -
                    container_of(pool->idle.prev, struct tunnel, link)->idle_since_ms >=
                TUNNEL_POOL_RENEW_MS);
}

static bool tunnel_pool_should_open(const struct tunnel_pool *pool)
{
    const unsigned max = pool->source != NULL ? TUNNEL_POOL_EXTERNAL_MAX : TUNNEL_POOL_MAX;
    const unsigned opening_max =
        tunnel_pool_is_wan(pool) ? TUNNEL_POOL_WAN_OPENING_MAX : TUNNEL_POOL_OPENING_MAX;
    const unsigned wanted = pool->n_waiters + (tunnel_pool_lacks_spare(pool) ? 1U : 0U);
    return pool->generation != 0 && !pool->backing_off && pool->n_opening < wanted &&
           pool->n_opening < opening_max && pool->n_tunnels + pool->n_opening < max;
}

/* Gives the idle tunnels to waiters, and opens tunnels for the remaining ones. */
static void tunnel_pool_dispatch(struct tunnel_pool *pool)
{
    struct tunnel *tunnel;
    while (pool->n_waiters > 0 && (tunnel = tunnel_pool_take_idle(pool)) != NULL) {
        struct tunnel_waiter *waiter = container_of(pool->waiters.next, struct tunnel_waiter, link);
        tunnel_pool_cancel(pool, waiter);
        waiter->granted(waiter, tunnel);
    }
    while (tunnel_pool_should_open(pool)) {
        pool->backing_off = tunnel_pool_open(pool) != 0;
    }
}

/* ---- the interface ---- */

void tunnel_pool_acquire(struct tunnel_pool *pool, struct tunnel_waiter *waiter)
{
    list_push(&pool->waiters, &waiter->link);
    pool->n_waiters++;
    tunnel_pool_dispatch(pool);
}

void tunnel_pool_cancel(struct tunnel_pool *pool, struct tunnel_waiter *waiter)
{
    if (!list_empty(&waiter->link)) {
        list_remove(&waiter->link);
        pool->n_waiters--;
    }
}

void tunnel_pool_release(struct tunnel_pool *pool, struct tunnel *tunnel, bool reusable)
{
    if (reusable && tunnel->generation == pool->generation) {
        tunnel_pool_add_idle(pool, tunnel);
    } else {
        tunnel_pool_discard(pool, tunnel);
    }
    tunnel_pool_dispatch(pool);
}

void tunnel_pool_reset(struct tunnel_pool *pool, uint64_t generation)
{
    while (!list_empty(&pool->idle)) {
        on_idle_tunnel_failed(container_of(pool->idle.next, struct tunnel, link));
    }
    pool->generation = generation;
    pool->backing_off = false;
    pool->failure.text[0] = '\0';
    tunnel_pool_dispatch(pool);
}

void tunnel_pool_tick(struct tunnel_pool *pool)
{
    const uint64_t now_ms = uv_now(pool->loop->uv);
    while (!list_empty(&pool->idle)) {
        struct tunnel *oldest = container_of(pool->idle.next, struct tunnel, link);
        const uint64_t keep_ms = pool->n_idle > TUNNEL_POOL_IDLE_MAX && !tunnel_pool_is_wan(pool)
                                     ? TUNNEL_POOL_SURPLUS_MS
                                     : TUNNEL_POOL_IDLE_MS;
        if (now_ms - oldest->idle_since_ms < keep_ms) {
            break;
        }
        on_idle_tunnel_failed(oldest);
    }
    pool->backing_off = false;
    tunnel_pool_dispatch(pool);
}
