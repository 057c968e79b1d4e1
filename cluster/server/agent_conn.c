/* One connection of a client agent, from its authentication to its end.
 *
 * A HELLO first passes the read barrier, if there is a leader. The store then has every
 * committed write, and knows whether its token still exists. Without a leader the agent is admitted
 * all the same, so that it can serve stale reads, but its token grants nothing. */
#include "cluster/server/listener_private.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "registry/lookups/agent_lookups.h"
#include "transport/frame.h"

enum {
    AGENTS_MAX = 50000,
    SYNC_TIMEOUT_MS = 1000,
    PENDING_TIMEOUT_MS = 10000 /* in each other state before CONN_ADMITTED */
};

static void agent_conn_enter(struct agent_conn *agent, enum agent_conn_state state)
{
    agent->state = state;
    agent->since_ms = agent->listener->awake_ms;
}

void agent_conn_close(struct agent_conn *agent, enum member_loss loss)
{
    if (agent->state == CONN_CLOSED) {
        return;
    }
    if (agent->state == CONN_ADMITTED) {
        agent->listener->n_admitted--;
    }
    agent->state = CONN_CLOSED;
    agent->loss = loss;
    agent_ticket_revoke(agent);
    list_remove(&agent->sync.link);
    list_remove(&agent->heard_link);
    list_remove(&agent->link);
    list_push(&agent->listener->closed, &agent->link);
}

static void agent_conn_send_bytes(struct agent_conn *agent,
                                  enum agent_frame type,
                                  struct slice payload)
{
    if (agent->state != CONN_CLOSED && cluster_conn_send(agent->conn, type, payload) != 0) {
        agent_conn_close(agent, MEMBER_CLOSED);
    }
}

void agent_conn_send(struct agent_conn *agent, enum agent_frame type, const struct buf *payload)
{
    if (!buf_ok(payload)) {
        agent_conn_close(agent, MEMBER_CLOSED);
        return;
    }
    agent_conn_send_bytes(agent, type, buf_slice(payload));
}

/* ---- refusals ---- */

static void agent_conn_send_refusal(struct agent_conn *agent, struct agent_refusal refusal)
{
    struct buf payload = BUF_INIT;
    if (refusal.reason == AGENT_REFUSED_BUSY && refusal.other_server.len == 0) {
        refusal.other_server = heartbeats_other_server(agent->listener);
    }
    agent_refusal_encode(&payload, &refusal);
    if (buf_ok(&payload)) {
        /* The connection is closed in any case. */
        (void)cluster_conn_send(agent->conn, AGENT_REFUSED, buf_slice(&payload));
    }
    buf_fini(&payload);
}

static void agent_conn_on_refused(void *owner, const struct agent_refusal *refusal)
{
    struct agent_conn *agent = owner;
    if (agent->state == CONN_CLOSED) {
        return;
    }
    metrics_count(agent->listener->metrics.rejected, 1);
    if (listener_may_log(agent->listener)) {
        log_warn("agent.listener", "Rejected a client agent: node=%.*s address=%s reason=%.*s",
                 SLICE_ARGS(agent->hello.node.name), cluster_conn_peer(agent->conn),
                 SLICE_ARGS(refusal->text));
    }
    if (refusal->reason != AGENT_REFUSED_BUSY && agent->purpose == CLUSTER_CONTROL) {
        const char *address = cluster_conn_peer(agent->conn);
        problem_report(FROM_EVENT, CONDITION_AGENT_REJECTED, slice_str(address),
                       "This server rejects the client agent at %s: %.*s", address,
                       SLICE_ARGS(refusal->text));
    }
    agent_conn_send_refusal(agent, *refusal);
    agent_conn_close(agent, MEMBER_CLOSED);
}

void agent_conn_refuse(struct agent_conn *agent,
                       enum agent_refusal_reason reason,
                       const char *format,
                       ...)
{
    char text[ERRMSG_SIZE];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments); /* a long text is truncated */
    va_end(arguments);
    agent_conn_on_refused(
        agent, &(struct agent_refusal){.reason = (uint8_t)reason, .text = slice_str(text)});
}

static void agent_conn_refuse_for_memory(struct agent_conn *agent)
{
    agent_conn_refuse(agent, AGENT_REFUSED_BUSY, "the server is out of memory");
}

/* ---- admission ---- */

static void agent_conn_send_update(void *owner, struct slice payload)
{
    struct agent_conn *agent = owner;
    metrics_count(agent->listener->metrics.update_bytes, payload.len);
    for (; payload.len > FRAME_MAX; payload = slice_from(payload, FRAME_MAX)) {
        agent_conn_send_bytes(agent, AGENT_UPDATE_PART, slice_of(payload.p, FRAME_MAX));
    }
    agent_conn_send_bytes(agent, AGENT_UPDATE, payload);
}

static size_t agent_conn_backlog(void *owner)
{
    const struct agent_conn *agent = owner;
    return cluster_conn_backlog(agent->conn);
}

static void agent_conn_send_welcome(struct agent_conn *agent)
{
    const struct agent_listener *listener = agent->listener;
    struct buf payload = BUF_INIT;
    struct agent_welcome welcome = {.server = slice_str(listener->options.node),
                                    .status = listener->status,
                                    .zone_subnets = listener->options.zone_subnets};
    welcome.status.feature_version = agent->feature_version;
    memcpy(welcome.cluster, listener->view.cluster_id, sizeof welcome.cluster);
    memcpy(welcome.ticket, agent->ticket, sizeof welcome.ticket);
    agent_welcome_encode(&payload, &welcome);
    agent_conn_send(agent, AGENT_WELCOME, &payload);
    buf_fini(&payload);
}

static void agent_conn_on_admitted(void *owner)
{
    static const struct subscriber_output output = {.send = agent_conn_send_update,
                                                    .backlog = agent_conn_backlog};
    struct agent_conn *agent = owner;
    struct agent_listener *listener = agent->listener;
    if (agent->state != CONN_JOINING) {
        return;
    }
    agent->subscriber = subscriber_new(listener->publisher, &agent->hello, &output, agent);
    if (agent->subscriber == NULL || !agent_ticket_issue(agent)) {
        agent_conn_refuse_for_memory(agent);
        return;
    }
    heartbeats_refresh(listener);
    agent_conn_enter(agent, CONN_ADMITTED);
    listener->n_admitted++;
    heartbeats_add(agent);
    problem_clear(CONDITION_AGENT_REJECTED, slice_str(cluster_conn_peer(agent->conn)));
    cluster_conn_admit(agent->conn);
    agent_conn_send_welcome(agent);
    log_debug("agent.listener", "A client agent connected: node=%.*s address=%s",
              SLICE_ARGS(agent->hello.node.name), cluster_conn_peer(agent->conn));
    if (listener->options.insecure != NULL && !listener->logged_insecure) {
        listener->logged_insecure = true;
        log_warn("agent.listener", "%s", listener->options.insecure);
    }
}

static bool agent_conn_may_write_node(const struct agent_conn *agent)
{
    const struct agent_tokens *tokens = &agent->hello.tokens;
    const struct vet_context context = listener_vet_context(agent);
    if (!agent->store_is_current && vet_has_acls(&context)) {
        return false;
    }
    return vet_may_write_node(&context, tokens->agent.len > 0 ? tokens->agent : tokens->fallback,
                              agent->hello.node.id);
}

static void agent_conn_join(struct agent_conn *agent)
{
    static const struct member_events events = {.admitted = agent_conn_on_admitted,
                                                .refused = agent_conn_on_refused,
                                                .left = agent_calls_on_left};
    struct agent_listener *listener = agent->listener;
    const unsigned agents_max = MIN(AGENTS_MAX, listener->options.files_max / 4 * 3);
    if (listener->n_members >= agents_max) {
        agent_conn_refuse(agent, AGENT_REFUSED_BUSY,
                          "the server has reached its limit of %u client agents: raise its limit "
                          "of open files or add a server",
                          agents_max);
        return;
    }
    agent_conn_enter(agent, CONN_JOINING);
    agent->member = member_connect(listener->membership, &agent->hello,
                                   agent_conn_may_write_node(agent), &events, agent);
    if (agent->member == NULL) {
        agent_conn_refuse_for_memory(agent);
        return;
    }
    listener->n_members++;
}

/* Returns true if the store is not older than the data that the agent has already served. A
 * current store can have a lower index, because a recovery can lose writes. */
static bool agent_conn_store_is_ready(const struct agent_conn *agent)
{
    static const uint8_t no_cluster[AGENT_CLUSTER_ID];
    const struct agent_listener *listener = agent->listener;
    struct reg_read_barrier *barrier = listener->options.read_barrier;
    const uint8_t *cluster = listener->view.cluster_id;
    if (memcmp(cluster, no_cluster, sizeof no_cluster) == 0 || !barrier->filled(barrier)) {
        return false;
    }
    return agent->store_is_current ||
           memcmp(cluster, agent->hello.cluster, AGENT_CLUSTER_ID) != 0 ||
           reg_published_index(listener->options.store) >= agent->hello.highest_index;
}

static void agent_conn_poll_sync(struct agent_conn *agent)
{
    const struct agent_listener *listener = agent->listener;
    const bool expired = listener->awake_ms - agent->since_ms >= SYNC_TIMEOUT_MS;
    const bool at_barrier = !list_empty(&agent->sync.link);
    const uint8_t version = reg_feature_version(listener->options.store);
    const bool ready = agent_conn_store_is_ready(agent);
    const bool is_member =
        memcmp(listener->view.cluster_id, agent->hello.cluster, AGENT_CLUSTER_ID) == 0;
    struct errmsg why;
    if (ready && (agent->hello.flags & AGENT_HELLO_SAME_CLUSTER) != 0 && !is_member) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER_CLUSTER,
                          "the agent belongs to another cluster");
    } else if (ready && cluster_conn_check_peer(agent->conn, is_member, &why) != 0) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "%s", why.text);
    } else if (ready && version != 0 && (!at_barrier || expired)) {
        agent->feature_version = version;
        agent_conn_join(agent);
    } else if (expired) {
        agent_conn_refuse(agent, AGENT_REFUSED_BUSY,
                          "the server has not caught up with the cluster, or has not joined one");
    }
}

void agent_conn_poll(struct agent_conn *agent)
{
    if (agent->state == CONN_SYNCING) {
        agent_conn_poll_sync(agent);
    } else if (agent->listener->awake_ms - agent->since_ms >= PENDING_TIMEOUT_MS) {
        agent_conn_refuse(agent, AGENT_REFUSED_BUSY, "%s",
                          agent->state == CONN_JOINING
                              ? "the leader did not admit the agent in time"
                              : "the agent did not complete its connection in time");
    }
}

static void agent_conn_on_barrier(struct barrier_waiter *waiter, int status)
{
    struct agent_conn *agent = container_of(waiter, struct agent_conn, sync);
    agent->store_is_current = status == 0;
    if (agent->member != NULL) {
        member_update(agent->member, &agent->hello, agent_conn_may_write_node(agent));
    } else {
        agent_conn_poll_sync(agent);
    }
}

/* Validates and stores a HELLO. Returns false after it has refused the agent. */
static bool agent_conn_take_hello(struct agent_conn *agent, struct slice payload)
{
    struct agent_hello hello;
    struct errmsg why;
    if (payload.len > AGENT_HELLO_MAX || agent_hello_decode(payload, &hello) != 0) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "the agent's HELLO is malformed");
        return false;
    }
    if (agent->listener->options.refusal != NULL) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "%s", agent->listener->options.refusal);
        return false;
    }
    if (vet_hello(&hello, agent->listener->options.datacenter,
                  cluster_conn_certified_node(agent->conn), &why) != 0) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "%s", why.text);
        return false;
    }
    if (agent->state != CONN_NEW && (!slice_eq(hello.node.name, agent->hello.node.name) ||
                                     !slice_eq(hello.node.id, agent->hello.node.id))) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER,
                          "an agent cannot change its name or ID while it is connected");
        return false;
    }
    struct buf copy = BUF_INIT;
    buf_add_slice(&copy, payload);
    if (!buf_ok(&copy)) {
        agent_conn_refuse_for_memory(agent);
        return false;
    }
    listener_erase(&agent->hello_bytes);
    agent->hello_bytes = copy;
    (void)agent_hello_decode(buf_slice(&copy), &agent->hello); /* it was decoded above */
    agent->hello.node.create_index = agent->hello.node.modify_index = 0;
    return true;
}

static void agent_conn_on_hello(struct agent_conn *agent, struct slice payload)
{
    struct agent_listener *listener = agent->listener;
    if (!agent_conn_take_hello(agent, payload)) {
        return;
    }
    if (agent->subscriber != NULL) {
        reg_reader_sync(listener->reader);
        subscriber_set_tokens(agent->subscriber, &agent->hello.tokens);
    }
    if (agent->state == CONN_CLOSED) {
        return;
    }
    if (agent->state == CONN_NEW) {
        agent_conn_enter(agent, CONN_SYNCING);
    }
    agent->store_is_current = false;
    list_remove(&agent->sync.link);
    if (listener->status.has_leader) {
        shared_barrier_wait(&listener->default_barrier, &agent->sync);
    } else {
        agent_conn_on_barrier(&agent->sync, E_NOTLEADER);
    }
}

/* ---- events of the connection ---- */

static void agent_conn_on_subscription(struct agent_conn *agent, uint8_t type, struct slice payload)
{
    reg_reader_sync(agent->listener->reader);
    const int rc = subscriber_on_frame(agent->subscriber, type, payload);
    if (rc == E_NOMEM) {
        agent_conn_refuse_for_memory(agent);
    } else if (rc != 0) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "the agent's subscription is malformed");
    }
}

static void agent_conn_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct agent_conn *agent = owner;
    const bool admitted = agent->state == CONN_ADMITTED;
    if (agent->state == CONN_CLOSED) {
        return;
    }
    if (admitted) {
        heartbeats_on_frame(agent);
    }
    if (type == AGENT_HELLO && agent->purpose == CLUSTER_CONTROL) {
        agent_conn_on_hello(agent, payload);
    } else if (type == AGENT_HELLO && agent->state == CONN_NEW) {
        agent_tunnel_on_hello(agent, payload);
    } else if (admitted && type == AGENT_CALL) {
        agent_calls_on_frame(agent, payload);
    } else if (admitted && (type == AGENT_SUBSCRIBE || type == AGENT_UNSUBSCRIBE)) {
        agent_conn_on_subscription(agent, type, payload);
    } else if (admitted && type == AGENT_HEARTBEAT && payload.len > 0) {
        agent_lookups_count(agent->listener->reader, payload, agent->hello.node.address,
                            clock_wall_ns() / 1000000000);
    } else if (admitted && type == AGENT_PROBLEMS && payload.len <= AGENT_PROBLEMS_MAX) {
        agent_problems_on_frame(agent, payload);
    } else if (type != AGENT_HEARTBEAT) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER,
                          "the agent sent an unexpected message of type %u", type);
    }
}

static void agent_conn_on_progress(void *owner)
{
    struct agent_conn *agent = owner;
    if (agent->state == CONN_ADMITTED) {
        heartbeats_on_frame(agent);
    }
}

static void agent_conn_on_drained(void *owner)
{
    struct agent_conn *agent = owner;
    if (agent->state == CONN_DETACHING) {
        agent_tunnel_detach(agent);
    } else if (agent->state == CONN_ADMITTED) {
        subscriber_resume(agent->subscriber);
        agent_calls_resume(agent);
    }
}

static void agent_conn_on_failed(void *owner, const struct cluster_conn_error *error)
{
    struct agent_conn *agent = owner;
    log_debug("agent.listener", "A client agent disconnected: node=%.*s address=%s reason=%s",
              SLICE_ARGS(agent->hello.node.name), cluster_conn_peer(agent->conn), error->why.text);
    agent_conn_close(agent, error->silent ? MEMBER_SILENT : MEMBER_CLOSED);
}

void agent_conn_accept(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose)
{
    static const struct cluster_conn_events events = {.frame = agent_conn_on_frame,
                                                      .drained = agent_conn_on_drained,
                                                      .progress = agent_conn_on_progress,
                                                      .failed = agent_conn_on_failed};
    struct agent_listener *listener = arg;
    struct agent_conn *agent = malloc(sizeof *agent);
    if (agent == NULL) {
        cluster_conn_close(conn);
        return;
    }
    *agent = (struct agent_conn){.listener = listener,
                                 .conn = conn,
                                 .purpose = purpose,
                                 .sync = {.done = agent_conn_on_barrier}};
    list_init(&agent->sync.link);
    list_init(&agent->heard_link);
    list_push(&listener->pending, &agent->link);
    agent_calls_init(&agent->calls);
    agent_conn_enter(agent, CONN_NEW);
    cluster_conn_own(conn, &events, agent);
    listener->n_connections++;
    heartbeats_update_timer(listener);
}

/* ---- closing ---- */

static void agent_conn_close_list(struct list *agents)
{
    while (!list_empty(agents)) {
        struct agent_conn *agent = container_of(agents->next, struct agent_conn, link);
        if (agent->state != CONN_DETACHING) {
            agent_conn_send_refusal(
                agent, (struct agent_refusal){.reason = AGENT_REFUSED_BUSY,
                                              .text = SLICE_LIT("the server is stopping")});
        }
        agent_conn_close(agent, MEMBER_SERVER_STOPPING);
    }
}

void agent_conn_close_all(struct agent_listener *listener)
{
    agent_conn_close_list(&listener->pending);
    agent_conn_close_list(&listener->by_heartbeat);
}

static void agent_conn_free(struct agent_conn *agent)
{
    struct agent_listener *listener = agent->listener;
    agent_calls_cancel(agent);
    if (agent->subscriber != NULL) {
        subscriber_free(agent->subscriber);
    }
    if (agent->member != NULL) {
        member_disconnect(agent->member, agent->loss);
        listener->n_members--;
    }
    cluster_conn_close(agent->conn);
    listener_erase(&agent->hello_bytes);
    buf_fini(&agent->problems);
    vector_fini(&agent->tunnels);
    free(agent);
    listener->n_connections--;
    heartbeats_update_timer(listener);
}

void agent_conn_free_closed(struct agent_listener *listener)
{
    /* Freeing a connection can close others. */
    while (!list_empty(&listener->closed)) {
        struct list closed;
        list_init(&closed);
        list_splice(&closed, &listener->closed);
        for (struct list *link = closed.next, *next; link != &closed; link = next) {
            next = link->next;
            agent_conn_free(container_of(link, struct agent_conn, link));
        }
    }
}
