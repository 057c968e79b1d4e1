/* One timer serves all connections. The admitted agents are in two lists, one ordered by the last
 * heartbeat sent and one by the last frame received, so a tick touches only the agents that are
 * due.
 *
 * Timeouts use the awake clock, to which a tick adds at most TICK_MAX_MS. A stall of this thread or
 * process therefore does not make an agent appear silent. */
#include "cluster/server/listener_private.h"

#include "base/hash.h"
#include "base/log/log.h"

enum {
    TICK_MS = 250,
    TICK_MAX_MS = 2 * TICK_MS,
    HEARTBEAT_MS = 5000,
    HEARTBEAT_SLOW_MS = 10000,
    SLOW_ABOVE_AGENTS = 3000,
    FAST_BELOW_AGENTS = 2700, /* lower, so that the interval does not flap */
    /* An agent may pause for three intervals, and its last heartbeat can be one interval older. */
    MISSED_HEARTBEATS_MAX = 4
};

static uint32_t heartbeats_interval_ms(const struct agent_listener *listener)
{
    const bool is_slow = listener->status.heartbeat_ms == HEARTBEAT_SLOW_MS;
    const unsigned threshold = is_slow ? FAST_BELOW_AGENTS : SLOW_ABOVE_AGENTS;
    return listener->n_admitted > threshold ? HEARTBEAT_SLOW_MS : HEARTBEAT_MS;
}

/* Hashes the parts of @status that agents must learn at once. */
static uint64_t heartbeats_digest(const struct agent_status *status)
{
    uint64_t digest = hash64_mix(HASH64_INIT + status->heartbeat_ms + status->has_leader);
    digest = hash64_mix(hash64_step(digest, status->feature_version) + status->failure_timeout_ms);
    for (unsigned i = 0; i < status->n_servers; i++) {
        const struct agent_server *server = &status->servers[i];
        digest = hash64(hash64(hash64(digest, server->name), server->node_id), server->address);
        digest = hash64_step(hash64_step(digest, server->status), server->leader);
    }
    return digest;
}

static void heartbeats_read_status(struct agent_listener *listener)
{
    struct reg_read_barrier *barrier = listener->options.read_barrier;
    struct agent_status *status = &listener->status;
    const struct reg_freshness freshness = barrier->freshness(barrier);
    listener->options.cluster->view(listener->options.cluster, &listener->view);
    status->has_leader = freshness.has_leader;
    status->leader_age_ms = (uint32_t)MIN(freshness.age_ms, UINT32_MAX);
    status->heartbeat_ms = heartbeats_interval_ms(listener);
    status->agents = membership_count(listener->membership);
    status->feature_version = reg_feature_version(listener->options.store);
    status->failure_timeout_ms = atomic_load(&listener->failure_timeout_ms);
    status->n_servers = 0;
    for (unsigned i = 0; i < listener->view.n; i++) {
        const struct reg_server *server = &listener->view.servers[i];
        if (server->address[0] == '\0' || reg_server_replaced(&listener->view, server)) {
            continue;
        }
        status->servers[status->n_servers++] = (struct agent_server){
            .name = slice_str(server->name),
            .node_id = slice_str(server->node_id),
            .address = slice_str(server->address),
            .status = (uint8_t)server->status,
            .leader = server->leader,
        };
    }
}

void heartbeats_refresh(struct agent_listener *listener)
{
    heartbeats_read_status(listener);
    const uint64_t digest = heartbeats_digest(&listener->status);
    if (digest == listener->status_digest) {
        return;
    }
    listener->status_digest = digest;
    struct buf payload = BUF_INIT;
    agent_status_encode(&payload, &listener->status);
    struct list *head = &listener->by_heartbeat;
    for (struct list *link = head->next, *next; link != head; link = next) {
        next = link->next; /* a failed send removes the link */
        agent_conn_send(container_of(link, struct agent_conn, link), AGENT_HEARTBEAT, &payload);
    }
    buf_fini(&payload);
}

/* A heartbeat leaves in the last tick before it is due, because agents expect it on time. */
static void heartbeats_send_due(struct agent_listener *listener)
{
    struct buf payload = BUF_INIT;
    struct agent_status brief = listener->status;
    brief.n_servers = 0;
    agent_status_encode(&payload, &brief);
    while (!list_empty(&listener->by_heartbeat)) {
        struct agent_conn *agent =
            container_of(listener->by_heartbeat.next, struct agent_conn, link);
        if (listener->awake_ms + TICK_MS < agent->since_ms + brief.heartbeat_ms) {
            break;
        }
        agent->since_ms = listener->awake_ms;
        list_remove(&agent->link);
        list_push(&listener->by_heartbeat, &agent->link);
        cluster_conn_maintain(agent->conn);
        agent_conn_send(agent, AGENT_HEARTBEAT, &payload);
    }
    buf_fini(&payload);
}

static void heartbeats_close_silent(struct agent_listener *listener)
{
    const uint64_t timeout_ms = (uint64_t)listener->status.heartbeat_ms * MISSED_HEARTBEATS_MAX;
    while (!list_empty(&listener->by_last_heard)) {
        struct agent_conn *agent =
            container_of(listener->by_last_heard.next, struct agent_conn, heard_link);
        if (listener->awake_ms - agent->heard_ms <= timeout_ms) {
            break;
        }
        if (listener_may_log(listener)) {
            log_warn("agent.listener", "A client agent stopped sending heartbeats: node=%.*s",
                     SLICE_ARGS(agent->hello.node.name));
        }
        agent_conn_close(agent, MEMBER_NO_HEARTBEAT);
    }
}

static void heartbeats_poll_pending(struct agent_listener *listener)
{
    struct list waiting;
    list_init(&waiting);
    list_splice(&waiting, &listener->pending);
    for (struct list *link; (link = list_pop(&waiting)) != NULL;) {
        list_push(&listener->pending, link);
        agent_conn_poll(container_of(link, struct agent_conn, link));
    }
}

static void heartbeats_on_tick(uv_timer_t *timer)
{
    struct agent_listener *listener = container_of(timer, struct agent_listener, timer);
    const uint64_t now_ms = uv_now(&listener->thread.loop);
    listener->awake_ms += MIN(now_ms - listener->tick_ms, TICK_MAX_MS);
    listener->tick_ms = now_ms;
    heartbeats_refresh(listener);
    heartbeats_close_silent(listener);
    heartbeats_send_due(listener);
    heartbeats_poll_pending(listener);
    agent_problems_renew(listener);
}

void heartbeats_update_timer(struct agent_listener *listener)
{
    if (listener->n_connections == 0) {
        (void)uv_timer_stop(&listener->timer); /* cannot fail */
    } else if (!uv_is_active((uv_handle_t *)&listener->timer)) {
        listener->tick_ms = uv_now(&listener->thread.loop);
        heartbeats_refresh(listener);
        /* It fails only without a callback. */
        (void)uv_timer_start(&listener->timer, heartbeats_on_tick, TICK_MS, TICK_MS);
    }
}

void heartbeats_add(struct agent_conn *agent)
{
    agent->since_ms = agent->listener->awake_ms;
    list_remove(&agent->link);
    list_push(&agent->listener->by_heartbeat, &agent->link);
    heartbeats_on_frame(agent);
}

void heartbeats_on_frame(struct agent_conn *agent)
{
    agent->heard_ms = agent->listener->awake_ms;
    list_remove(&agent->heard_link);
    list_push(&agent->listener->by_last_heard, &agent->heard_link);
}

struct slice heartbeats_other_server(struct agent_listener *listener)
{
    const struct reg_cluster_view *view = &listener->view;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[listener->next_alternative++ % view->n];
        if (!server->self && server->status == REG_SERVER_ALIVE) {
            return slice_str(server->address);
        }
    }
    return slice_of(NULL, 0);
}
