/* A tunnel gets its role when its handshake is complete. The most recently used exclusive tunnel is
 * reused first, so that the others can expire. */
#include "api/http/forward/tunnel_pool.h"

#include <stdlib.h>

#include "base/log/log.h"

enum {
    POOL_READS_MAX = 65536,  /* and as many watches */
    POOL_WRITES_MAX = 16384, /* and as many large writes and transfers */
    POOL_EXCLUSIVE_WATCHES_MAX = 256,
    POOL_EXTERNAL_WATCHES_MAX = 8192, /* the same on a server */
    POOL_OTHER_TUNNELS_MAX = 64,      /* beyond those of the watches */
    POOL_OPENING_MAX = 8,
    POOL_WAN_OPENING_MAX = 128, /* the same to another datacenter, where it takes longer */
    POOL_IDLE_MAX = 4,          /* further ones are closed after a second, except on a WAN */
    POOL_SECOND_MS = 1000,
    POOL_IDLE_MS = 60 * 1000,
    POOL_WARNING_INTERVAL_MS = 10 * 1000,
    /* An older exclusive tunnel is not reused, so that the pool notices when it can share. */
    POOL_EXCLUSIVE_AGE_MS = 5 * 60 * 1000
};

static const enum tunnel_role roles[TUNNEL_KINDS] = {[TUNNEL_WRITE] = TUNNEL_FOR_WRITES,
                                                     [TUNNEL_READ] = TUNNEL_FOR_READS,
                                                     [TUNNEL_LARGE_WRITE] = TUNNEL_FOR_LARGE_WRITES,
                                                     [TUNNEL_TRANSFER] = TUNNEL_EXCLUSIVE,
                                                     [TUNNEL_WATCH] = TUNNEL_FOR_READS};

struct tunnel_opening {
    struct reg_tunnel_req request;
    struct tunnel_pool *pool;
    uint64_t generation; /* of the pool when the request was made */
};

static void tunnel_pool_dispatch(struct tunnel_pool *pool);

void tunnel_pool_init(struct tunnel_pool *pool, struct api_loop *a, struct tunnel_source *source)
{
    *pool = (struct tunnel_pool){.loop = a, .source = source, .can_share = true};
    for (unsigned kind = 0; kind < TUNNEL_KINDS; kind++) {
        list_init(&pool->queues[kind]);
    }
    list_init(&pool->all);
    list_init(&pool->shared);
    list_init(&pool->idle);
}

static bool tunnel_pool_is_wan(const struct tunnel_pool *pool)
{
    return pool->source->federation != NULL;
}

static uint64_t tunnel_pool_age_ms(const struct tunnel_pool *pool, uint64_t since_ms)
{
    return uv_now(pool->loop->uv) - since_ms;
}

static unsigned tunnel_pool_exclusive_watches_max(const struct tunnel_pool *pool)
{
    return pool->source->client == NULL ? POOL_EXTERNAL_WATCHES_MAX : POOL_EXCLUSIVE_WATCHES_MAX;
}

static unsigned tunnel_pool_limit(const struct tunnel_pool *pool, enum tunnel_call_kind kind)
{
    if (kind == TUNNEL_WATCH && !pool->can_share) {
        return tunnel_pool_exclusive_watches_max(pool);
    }
    return roles[kind] == TUNNEL_FOR_READS ? POOL_READS_MAX : POOL_WRITES_MAX;
}

/* Returns the number of calls of @kind that wait and may start. The limit may have fallen since
 * they were admitted. */
static unsigned tunnel_pool_startable(const struct tunnel_pool *pool, enum tunnel_call_kind kind)
{
    return pool->n_running[kind] < tunnel_pool_limit(pool, kind) ? pool->n_waiting[kind] : 0;
}

/* ---- open tunnels ---- */

static void tunnel_pool_count_idle(struct tunnel_pool *pool, int change)
{
    pool->n_idle += (unsigned)change;
    if (pool->source->spare_idle != NULL) {
        atomic_fetch_sub(pool->source->spare_idle, change);
    }
}

static void tunnel_pool_unlink(struct tunnel_pool *pool, struct tunnel *tunnel)
{
    tunnel_pool_count_idle(pool,
                           tunnel->role == TUNNEL_EXCLUSIVE && !list_empty(&tunnel->link) ? -1 : 0);
    list_remove(&tunnel->link);
}

static void tunnel_pool_warn_stalled(struct tunnel_pool *pool, const struct tunnel *tunnel)
{
    static const char *const purposes[] = {[TUNNEL_FOR_WRITES] = "writes",
                                           [TUNNEL_FOR_READS] = "reads",
                                           [TUNNEL_FOR_LARGE_WRITES] = "large-writes",
                                           [TUNNEL_EXCLUSIVE] = "one-request"};
    if (pool->warned_ms == 0 ||
        tunnel_pool_age_ms(pool, pool->warned_ms) >= POOL_WARNING_INTERVAL_MS) {
        pool->warned_ms = uv_now(pool->loop->uv);
        log_warn("agent.http", TUNNEL_STALLED_WARNING, tunnel->peer, purposes[tunnel->role]);
    }
}

static void tunnel_pool_discard(struct tunnel_pool *pool, struct tunnel *tunnel)
{
    if (tunnel->is_stalled) {
        tunnel_pool_warn_stalled(pool, tunnel);
    }
    tunnel_pool_unlink(pool, tunnel);
    list_remove(&tunnel->all_link);
    pool->n_tunnels--;
    tunnel_close(tunnel);
}

static bool tunnel_pool_can_use(const struct tunnel_pool *pool, const struct tunnel *tunnel)
{
    return tunnel->generation == pool->generation && tunnel_is_usable(tunnel) &&
           (tunnel->role != TUNNEL_EXCLUSIVE ||
            tunnel_pool_age_ms(pool, tunnel->opened_ms) < POOL_EXCLUSIVE_AGE_MS);
}

/* Closes or keeps a tunnel that may have become unused, and serves the calls that wait. */
static void on_tunnel_changed(struct tunnel *tunnel)
{
    struct tunnel_pool *pool = tunnel->pool;
    if (tunnel->has_received && tunnel->opened_ms > pool->newest_ms) {
        pool->newest_ms = tunnel->opened_ms;
    }
    if (list_empty(&tunnel->calls) && !tunnel_pool_can_use(pool, tunnel)) {
        /* A server that closes each new tunnel must not cause a loop of handshakes. */
        if (tunnel->role != TUNNEL_EXCLUSIVE && tunnel->generation == pool->generation &&
            tunnel_pool_age_ms(pool, tunnel->opened_ms) < POOL_SECOND_MS) {
            pool->backing_off = true;
        }
        tunnel_pool_discard(pool, tunnel);
    } else if (list_empty(&tunnel->calls) && list_empty(&tunnel->link)) {
        list_push(tunnel->role == TUNNEL_EXCLUSIVE ? &pool->idle : &pool->shared, &tunnel->link);
        tunnel_pool_count_idle(pool, tunnel->role == TUNNEL_EXCLUSIVE ? 1 : 0);
    }
    tunnel_pool_dispatch(pool);
    if (pool->n_idle > 0 && pool->source->spare_idle != NULL &&
        atomic_load(pool->source->spare_idle) < 0) {
        tunnel_pool_discard(pool, container_of(pool->idle.next, struct tunnel, link));
    }
}

/* Returns the oldest usable tunnel of the shared @role, or NULL. */
static struct tunnel *tunnel_pool_find_shared(const struct tunnel_pool *pool,
                                              enum tunnel_role role,
                                              bool must_be_ready)
{
    for (struct list *link = pool->shared.next; link != &pool->shared; link = link->next) {
        struct tunnel *tunnel = container_of(link, struct tunnel, link);
        if (tunnel->role == role && tunnel_pool_can_use(pool, tunnel) &&
            (!must_be_ready || tunnel_is_ready(tunnel))) {
            return tunnel;
        }
    }
    return NULL;
}

/* Returns a tunnel on which a call of @kind can start, or NULL. */
static struct tunnel *tunnel_pool_take(struct tunnel_pool *pool, enum tunnel_call_kind kind)
{
    if (pool->can_share && roles[kind] != TUNNEL_EXCLUSIVE) {
        struct tunnel *ready = tunnel_pool_find_shared(pool, roles[kind], true);
        /* A read can be repeated, so it does not wait for the replacement of a late tunnel. */
        return ready == NULL && roles[kind] == TUNNEL_FOR_READS
                   ? tunnel_pool_find_shared(pool, roles[kind], false)
                   : ready;
    }
    while (!list_empty(&pool->idle)) {
        struct tunnel *tunnel = container_of(pool->idle.prev, struct tunnel, link);
        if (tunnel_is_ready(tunnel)) {
            tunnel_pool_unlink(pool, tunnel);
            return tunnel;
        }
        tunnel_pool_discard(pool, tunnel);
    }
    return NULL;
}

/* A handshake takes several round trips. A pool therefore keeps the tunnels for reads and writes
 * open while it is in use, and to another datacenter at all times. */
static bool tunnel_pool_keeps_shared(const struct tunnel_pool *pool)
{
    return tunnel_pool_is_wan(pool) ||
           (!list_empty(&pool->shared) && tunnel_pool_age_ms(pool, pool->used_ms) < POOL_IDLE_MS);
}

/* A quiet pool leaves a shared number of idle tunnels to the busy ones. */
static bool tunnel_pool_has_surplus(const struct tunnel_pool *pool)
{
    atomic_int *spare = pool->source->spare_idle;
    return (pool->n_idle > POOL_IDLE_MAX && !tunnel_pool_is_wan(pool)) ||
           (spare != NULL && atomic_load(spare) < 2 * POOL_IDLE_MAX);
}

/* Closes the tunnels without calls that are outdated or not needed. */
static void tunnel_pool_trim(struct tunnel_pool *pool)
{
    for (struct list *link = pool->shared.next; link != &pool->shared;) {
        struct tunnel *tunnel = container_of(link, struct tunnel, link);
        link = link->next;
        const struct tunnel *preferred = tunnel_pool_find_shared(pool, tunnel->role, true);
        if (list_empty(&tunnel->calls) &&
            (!tunnel_pool_keeps_shared(pool) || !tunnel_pool_can_use(pool, tunnel) ||
             (preferred != NULL && preferred != tunnel))) {
            tunnel_pool_discard(pool, tunnel);
        }
    }
    while (!list_empty(&pool->idle)) {
        struct tunnel *oldest = container_of(pool->idle.next, struct tunnel, link);
        const bool is_surplus = tunnel_pool_has_surplus(pool);
        if (oldest->generation == pool->generation &&
            tunnel_pool_age_ms(pool, oldest->active_ms) <
                (is_surplus ? POOL_SECOND_MS : POOL_IDLE_MS)) {
            break;
        }
        tunnel_pool_discard(pool, oldest);
    }
}

/* Failing a call may close or use other tunnels, so each is taken from a separate list. */
static void tunnel_pool_tick_tunnels(struct tunnel_pool *pool)
{
    struct list unchecked;
    list_init(&unchecked);
    list_splice(&unchecked, &pool->all);
    for (struct list *link; (link = list_pop(&unchecked)) != NULL;) {
        list_push(&pool->all, link);
        tunnel_tick(container_of(link, struct tunnel, all_link), pool->newest_ms);
    }
}

/* ---- opening ---- */

/* Returns true if the pool needs another tunnel of the shared @role. */
static bool tunnel_pool_lacks(const struct tunnel_pool *pool, enum tunnel_role role)
{
    for (enum tunnel_call_kind kind = 0; kind < TUNNEL_KINDS; kind++) {
        if (roles[kind] == role && tunnel_pool_startable(pool, kind) > 0) {
            return true;
        }
    }
    return tunnel_pool_keeps_shared(pool) &&
           tunnel_pool_find_shared(pool, role, role == TUNNEL_FOR_READS) == NULL;
}

/* Returns the number of tunnels that the pool lacks. */
static unsigned tunnel_pool_demand(const struct tunnel_pool *pool)
{
    if (pool->can_share) {
        return (unsigned)tunnel_pool_lacks(pool, TUNNEL_FOR_WRITES) +
               (unsigned)tunnel_pool_lacks(pool, TUNNEL_FOR_READS) +
               (pool->n_waiting[TUNNEL_LARGE_WRITE] > 0 ? 1U : 0U) +
               tunnel_pool_startable(pool, TUNNEL_TRANSFER);
    }
    unsigned demand = tunnel_pool_is_wan(pool) && list_empty(&pool->idle) ? 1 : 0;
    for (enum tunnel_call_kind kind = 0; kind < TUNNEL_KINDS; kind++) {
        demand += tunnel_pool_startable(pool, kind);
    }
    return demand;
}

static enum tunnel_role tunnel_pool_next_role(const struct tunnel_pool *pool)
{
    if (!pool->can_share) {
        return TUNNEL_EXCLUSIVE;
    }
    for (enum tunnel_call_kind kind = 0; kind < TUNNEL_KINDS; kind++) {
        if (pool->n_waiting[kind] > 0 && roles[kind] != TUNNEL_EXCLUSIVE) {
            return roles[kind];
        }
    }
    if (tunnel_pool_lacks(pool, TUNNEL_FOR_WRITES)) {
        return TUNNEL_FOR_WRITES;
    }
    return tunnel_pool_lacks(pool, TUNNEL_FOR_READS) ? TUNNEL_FOR_READS : TUNNEL_EXCLUSIVE;
}

static void tunnel_pool_add_opened(struct tunnel_pool *pool, const struct reg_tunnel_req *request)
{
    if (request->generation == pool->generation) {
        pool->can_share = request->is_shared;
    }
    struct tunnel *tunnel =
        tunnel_new(pool->loop, request->fd, request->tls, tunnel_pool_next_role(pool));
    if (tunnel == NULL) {
        pool->backing_off = true;
        (void)err_set(&pool->failure, E_NOMEM, "%s", err_text(E_NOMEM));
        return;
    }
    tunnel->pool = pool;
    tunnel->changed = on_tunnel_changed;
    tunnel->generation = request->generation;
    list_push(&pool->all, &tunnel->all_link);
    pool->n_tunnels++;
    pool->failure.text[0] = '\0';
    on_tunnel_changed(tunnel);
}

static void on_tunnel_opened(struct reg_reply *reply)
{
    struct tunnel_opening *opening = container_of(reply, struct tunnel_opening, request.reply);
    struct tunnel_pool *pool = opening->pool;
    if (tunnel_pool_is_wan(pool)) { /* the tunnel may lead to a newer server */
        tunnel_pool_follow(pool, tunnel_source_generation(pool->source));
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
    struct tunnel_opening *opening = calloc(1, sizeof *opening);
    if (opening == NULL) {
        return err_set(&pool->failure, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    opening->pool = pool;
    opening->generation = pool->generation;
    const struct reg_reply reply = {.to = pool->loop->replies, .done = on_tunnel_opened};
    const int rc = tunnel_source_open(pool->source, &opening->request, REG_TUNNEL_HTTP, reply);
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

static bool tunnel_pool_should_open(const struct tunnel_pool *pool)
{
    const unsigned max = tunnel_pool_exclusive_watches_max(pool) + POOL_OTHER_TUNNELS_MAX;
    const unsigned opening_max = tunnel_pool_is_wan(pool) ? POOL_WAN_OPENING_MAX : POOL_OPENING_MAX;
    return pool->generation != 0 && !pool->backing_off && pool->n_opening < opening_max &&
           pool->n_tunnels + pool->n_opening < max && pool->n_opening < tunnel_pool_demand(pool);
}

/* Starts the calls for which a tunnel is available, and opens tunnels for the others. */
static void tunnel_pool_dispatch(struct tunnel_pool *pool)
{
    for (enum tunnel_call_kind kind = 0; kind < TUNNEL_KINDS; kind++) {
        struct tunnel *tunnel;
        while (tunnel_pool_startable(pool, kind) > 0 &&
               (tunnel = tunnel_pool_take(pool, kind)) != NULL) {
            struct list *link = list_pop(&pool->queues[kind]);
            pool->n_waiting[kind]--;
            pool->n_running[kind]++;
            tunnel_attach(tunnel, container_of(link, struct tunnel_call, link));
        }
    }
    while (tunnel_pool_should_open(pool)) {
        pool->backing_off = tunnel_pool_open(pool) != 0;
    }
}

/* ---- the interface ---- */

bool tunnel_pool_is_full(const struct tunnel_pool *pool, enum tunnel_call_kind kind)
{
    return pool->n_waiting[kind] + pool->n_running[kind] >= tunnel_pool_limit(pool, kind);
}

void tunnel_pool_acquire(struct tunnel_pool *pool, struct tunnel_call *call)
{
    list_push(&pool->queues[call->kind], &call->link);
    pool->n_waiting[call->kind]++;
    pool->used_ms = uv_now(pool->loop->uv);
    tunnel_pool_dispatch(pool);
}

void tunnel_pool_release(struct tunnel_pool *pool, struct tunnel_call *call)
{
    struct tunnel *tunnel = call->tunnel;
    if (tunnel != NULL) {
        pool->n_running[call->kind]--;
        tunnel_detach(call);
        on_tunnel_changed(tunnel);
    } else if (!list_empty(&call->link)) {
        pool->n_waiting[call->kind]--;
        list_remove(&call->link);
    }
}

static void tunnel_pool_adjust(struct tunnel_pool *pool)
{
    if (pool->n_running[TUNNEL_WATCH] + pool->n_running[TUNNEL_READ] > 0) {
        pool->used_ms = uv_now(pool->loop->uv);
    }
    tunnel_pool_trim(pool);
    pool->backing_off = false;
    tunnel_pool_dispatch(pool);
}

void tunnel_pool_reset(struct tunnel_pool *pool, uint64_t generation)
{
    pool->generation = generation;
    pool->can_share = true;
    pool->failure.text[0] = '\0';
    tunnel_pool_adjust(pool);
}

void tunnel_pool_follow(struct tunnel_pool *pool, uint64_t generation)
{
    if (!pool->loop->stopping && generation != pool->generation) {
        tunnel_pool_reset(pool, generation);
    }
}

void tunnel_pool_tick(struct tunnel_pool *pool)
{
    tunnel_pool_tick_tunnels(pool);
    tunnel_pool_adjust(pool);
}
