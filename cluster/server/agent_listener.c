/* The thread of the agent listener, and its event loop.
 *
 * Other threads reach the loop through two queues and the store's reader, which share one wakeup.
 * To stop, the loop closes all connections, waits for the replies that are still outstanding, and
 * then closes its own handles. */
#include "cluster/server/listener_private.h"

#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "registry/machine/commands.h"

enum {
    SOCKETS_WAITING_MAX = 16384,
    LOG_WINDOW_MS = 10000,
    LOG_LINES_MAX = 20 /* in one window */
};

struct waiting_socket {
    struct list link;
    int fd;
};

bool listener_may_log(struct agent_listener *listener)
{
    const uint64_t now_ms = uv_now(&listener->thread.loop);
    if (now_ms - listener->log_window_ms >= LOG_WINDOW_MS) {
        listener->log_window_ms = now_ms;
        listener->log_lines = 0;
    }
    if (listener->log_lines == LOG_LINES_MAX) {
        log_warn("agent.listener",
                 "Further warnings about client agents are suppressed for up to %d seconds",
                 LOG_WINDOW_MS / 1000);
    }
    return listener->log_lines++ < LOG_LINES_MAX;
}

void listener_erase(struct buf *secret)
{
    if (secret->len > 0) {
        explicit_bzero(secret->p, secret->len);
    }
    buf_fini(secret);
}

struct vet_context listener_vet_context(const struct agent_conn *agent)
{
    const struct agent_listener *listener = agent->listener;
    reg_reader_sync(listener->reader);
    return (struct vet_context){.store = listener->options.store,
                                .reader = listener->reader,
                                .tokens = listener->tokens,
                                .decoded = listener->decoded,
                                .node = agent->hello.node.name,
                                .now_ns = clock_wall_ns()};
}

/* ---- metrics ---- */

static unsigned listener_declare(enum metric_kind kind, const char *name, const char *help)
{
    return metrics_declare(&(struct metric_spec){.kind = kind, .name = name, .help = help});
}

static struct listener_metrics listener_declare_metrics(void)
{
    return (struct listener_metrics){
        .connected = listener_declare(METRIC_GAUGE, "rollcall.agent_listener.connected",
                                      "Client agents that are connected to this server."),
        .pending = listener_declare(METRIC_GAUGE, "rollcall.agent_listener.pending",
                                    "Connections of client agents that wait for admission."),
        .rejected = listener_declare(METRIC_COUNTER, "rollcall.agent_listener.rejected_total",
                                     "Connections of client agents that were rejected or delayed."),
        .update_bytes =
            listener_declare(METRIC_COUNTER, "rollcall.agent_listener.update_bytes_total",
                             "Bytes of cache updates sent to client agents."),
        .loop_time = listener_declare(
            METRIC_SUMMARY, "rollcall.agent_listener.loop_time",
            "Busy time of one iteration of the agent listener's event loop, in milliseconds."),
    };
}

static void listener_record_metrics(struct agent_listener *listener)
{
    const struct listener_metrics *metrics = &listener->metrics;
    const struct cluster_acceptor_stats handshakes = cluster_acceptor_stats(listener->acceptor);
    const uint64_t rejected = handshakes.rejected + handshakes.delayed;
    metrics_gauge_set(metrics->connected, listener->n_admitted);
    metrics_gauge_set(metrics->pending,
                      handshakes.pending + listener->n_connections - listener->n_admitted);
    if (rejected > listener->handshakes_rejected) {
        metrics_count(metrics->rejected, rejected - listener->handshakes_rejected);
        listener->handshakes_rejected = rejected;
    }
    const uint64_t busy_total_ns = uv_hrtime() - uv_metrics_idle_time(&listener->thread.loop);
    if (listener->busy_total_ns != 0 && busy_total_ns > listener->busy_total_ns) {
        metrics_observe_ns(metrics->loop_time, busy_total_ns - listener->busy_total_ns);
    }
    listener->busy_total_ns = busy_total_ns;
}

/* ---- the loop ---- */

static void listener_take_sockets(struct agent_listener *listener)
{
    struct list sockets;
    list_init(&sockets);
    (void)queue_take(&listener->sockets, &sockets); /* the loop below counts them */
    for (struct list *link = sockets.next, *next; link != &sockets; link = next) {
        struct waiting_socket *socket = container_of(link, struct waiting_socket, link);
        next = link->next;
        if (listener->stopping) {
            (void)close(socket->fd); /* nothing was written */
        } else {
            cluster_acceptor_add(listener->acceptor, socket->fd);
        }
        free(socket);
    }
}

/* Closes the parts that exist, so it also serves a listener whose creation has failed. */
static void listener_begin_stop(struct agent_listener *listener)
{
    listener->stopping = true;
    queue_close(&listener->sockets);
    listener_take_sockets(listener);
    if (listener->acceptor != NULL) {
        cluster_acceptor_close(listener->acceptor);
    }
    if (listener->federation != NULL) {
        federation_stop(listener->federation);
    }
    agent_conn_close_all(listener);
    agent_conn_free_closed(listener);
    if (listener->publisher != NULL) {
        publisher_close(listener->publisher);
    }
    server_coordinates_stop(&listener->coordinates);
    if (listener->membership != NULL) {
        membership_stop(listener->membership);
    }
}

static bool listener_is_idle(const struct agent_listener *listener)
{
    return listener->proposals_in_flight == 0 &&
           (listener->federation == NULL || federation_is_idle(listener->federation)) &&
           server_coordinates_is_idle(&listener->coordinates) &&
           shared_barrier_is_idle(&listener->default_barrier) &&
           shared_barrier_is_idle(&listener->consistent_barrier) &&
           (listener->membership == NULL || membership_is_idle(listener->membership));
}

static void listener_on_wakeup(uv_async_t *handle)
{
    struct agent_listener *listener =
        container_of(handle, struct agent_listener, thread.mailbox.handle);
    if (listener->reader != NULL) {
        reg_reader_sync(listener->reader);
    }
    (void)reg_replies_run(&listener->replies); /* the number is not needed */
    listener_take_sockets(listener);
    if (!listener->stopping && atomic_load(&listener->stop_requested)) {
        listener_begin_stop(listener);
    }
}

static void listener_on_iteration_end(uv_prepare_t *handle)
{
    struct agent_listener *listener = container_of(handle, struct agent_listener, iteration_end);
    agent_conn_free_closed(listener);
    if (!listener->stopping && listener->thread.started) {
        if (listener->federation != NULL) {
            federation_update(listener->federation);
        }
        listener_record_metrics(listener);
    } else if (listener->stopping && listener_is_idle(listener)) {
        uv_close((uv_handle_t *)&listener->timer, NULL);
        uv_close((uv_handle_t *)&listener->iteration_end, NULL);
        mailbox_close(&listener->thread.mailbox, NULL);
    }
}

/* ---- creation and destruction ---- */

static int listener_open_loop(struct agent_listener *listener)
{
    if (!loop_thread_init(&listener->thread, listener_on_wakeup)) {
        return E_FULL;
    }
    /* These calls cannot fail. */
    (void)uv_loop_configure(&listener->thread.loop, UV_METRICS_IDLE_TIME);
    (void)uv_timer_init(&listener->thread.loop, &listener->timer);
    (void)uv_prepare_init(&listener->thread.loop, &listener->iteration_end);
    (void)uv_prepare_start(&listener->iteration_end, listener_on_iteration_end);
    return 0;
}

static void listener_init_state(struct agent_listener *listener)
{
    struct reg_read_barrier *barrier = listener->options.read_barrier;
    queue_init(&listener->sockets, SOCKETS_WAITING_MAX, mailbox_wake, &listener->thread.mailbox);
    /* The requests limit the number of replies. */
    queue_init(&listener->replies, SIZE_MAX, mailbox_wake, &listener->thread.mailbox);
    shared_barrier_init(&listener->default_barrier, barrier, &listener->replies, false, NULL);
    shared_barrier_init(&listener->consistent_barrier, barrier, &listener->replies, true, NULL);
    list_init(&listener->pending);
    list_init(&listener->by_heartbeat);
    list_init(&listener->by_last_heard);
    list_init(&listener->closed);
    list_init(&listener->throttled);
    listener->metrics = listener_declare_metrics();
}

static int listener_start_coordinates(struct agent_listener *listener)
{
    const struct agent_listener_options *options = &listener->options;
    if (options->disable_coordinates) {
        return 0;
    }
    const struct server_coordinates_options coordinates = {
        .loop = &listener->thread.loop,
        .node = options->node,
        .reader = listener->reader,
        .replies = &listener->replies,
        .proposer = options->proposer,
        .read_barrier = options->read_barrier,
        .cluster = options->cluster,
        .members = membership_interface(listener->membership),
    };
    return server_coordinates_start(&listener->coordinates, &coordinates);
}

static void listener_on_accepted(void *arg, struct cluster_conn *conn, enum cluster_purpose purpose)
{
    struct agent_listener *listener = arg;
    if (cluster_purpose_is_wan(purpose)) {
        federation_accept(listener->federation, conn, purpose);
    } else {
        agent_conn_accept(listener, conn, purpose);
    }
}

static bool listener_create_federation(struct agent_listener *listener)
{
    const struct agent_listener_options *options = &listener->options;
    if (options->trust->wan == NULL) {
        return true;
    }
    listener->federation = federation_new(&(struct federation_options){
        .settings = options->federation,
        .state = {.acl = options->acl,
                  .tokens = listener->tokens,
                  .store = options->store,
                  .reader = listener->reader,
                  .proposer = options->proposer,
                  .read_barrier = options->read_barrier,
                  .barrier = &listener->default_barrier,
                  .replies = &listener->replies},
        .loop = &listener->thread.loop,
        .trust = options->trust->wan,
        .cluster = options->cluster,
        .adopt_tunnel = options->adopt_tunnel,
        .adopt_arg = options->arg,
        .wake = mailbox_wake,
        .wake_arg = &listener->thread.mailbox,
    });
    return listener->federation != NULL;
}

static int listener_create_parts(struct agent_listener *listener)
{
    const struct agent_listener_options *options = &listener->options;
    const int rc =
        reg_reader_open(options->store, mailbox_wake, &listener->thread.mailbox, &listener->reader);
    if (rc != 0) {
        return rc;
    }
    if (options->acl != NULL) {
        listener->tokens = acl_book_new(listener->reader, options->acl);
        if (listener->tokens == NULL) {
            return E_NOMEM;
        }
    }
    listener->acceptor = cluster_acceptor_new(&(struct cluster_acceptor_options){
        .loop = &listener->thread.loop,
        .trust = options->trust,
        .accepted = listener_on_accepted,
        .arg = listener,
    });
    listener->publisher = publisher_new(&(struct publisher_options){
        .loop = &listener->thread.loop,
        .store = options->store,
        .reader = listener->reader,
        .tokens = listener->tokens,
    });
    listener->membership = membership_new(&(struct membership_options){
        .loop = &listener->thread.loop,
        .node = options->node,
        .store = options->store,
        .reader = listener->reader,
        .replies = &listener->replies,
        .proposer = options->proposer,
        .cluster = options->cluster,
        .leader_calls = options->leader_calls,
        .reconnect_timeout_ms = options->reconnect_timeout_ms,
        .failure_timeout_ms = &listener->failure_timeout_ms,
    });
    const bool complete = listener->acceptor != NULL && listener->publisher != NULL &&
                          listener->membership != NULL && listener_create_federation(listener);
    return complete ? listener_start_coordinates(listener) : E_NOMEM;
}

int agent_listener_new(struct agent_listener **out,
                       const struct agent_listener_options *options,
                       struct errmsg *e)
{
    struct agent_listener *listener = calloc(1, sizeof *listener);
    int rc = listener == NULL ? E_NOMEM : listener_open_loop(listener);
    if (rc != 0) {
        free(listener);
        return err_set(e, rc, "cannot create the agent listener: out of memory or open files");
    }
    listener->options = *options;
    listener_init_state(listener);
    rc = listener_create_parts(listener);
    if (rc != 0) {
        agent_listener_free(listener);
        return err_set(e, rc, "cannot create the agent listener: %s", err_text(rc));
    }
    *out = listener;
    return 0;
}

int agent_listener_start(struct agent_listener *listener, struct errmsg *e)
{
    if (!loop_thread_start(&listener->thread, "agent-listener")) {
        return err_set(e, E_NOMEM, "cannot start the thread of the agent listener");
    }
    return 0;
}

void agent_listener_stop(struct agent_listener *listener)
{
    if (listener == NULL || atomic_exchange(&listener->stop_requested, true)) {
        return;
    }
    mailbox_wake(&listener->thread.mailbox);
    loop_thread_join(&listener->thread);
}

void agent_listener_free(struct agent_listener *listener)
{
    if (listener == NULL) {
        return;
    }
    agent_listener_stop(listener);
    if (listener->membership != NULL) {
        membership_free(listener->membership);
    }
    federation_free(listener->federation);
    acl_book_free(listener->tokens);
    reg_reader_close(listener->reader);        /* it may wake the loop until here */
    (void)loop_thread_fini(&listener->thread); /* all handles are closed */
    queue_fini(&listener->replies);
    queue_fini(&listener->sockets);
    reg_decoded_free(listener->decoded);
    free(listener);
}

void agent_listener_add(struct agent_listener *listener, int fd)
{
    struct waiting_socket *socket = malloc(sizeof *socket);
    if (socket != NULL) {
        socket->fd = fd;
        if (queue_push(&listener->sockets, &socket->link) == 0) {
            return;
        }
    }
    metrics_count(listener->metrics.rejected, 1);
    (void)close(fd); /* the agent retries */
    free(socket);
}

void agent_listener_set_limits(struct agent_listener *listener,
                               uint64_t state_max,
                               uint64_t live_max)
{
    atomic_store(&listener->state_max, state_max);
    atomic_store(&listener->live_max, live_max);
}

void agent_listener_set_failure_timeout(struct agent_listener *listener, uint32_t timeout_ms)
{
    atomic_store(&listener->failure_timeout_ms, timeout_ms);
}

struct reg_members *agent_listener_members(struct agent_listener *listener)
{
    return membership_interface(listener->membership);
}

struct reg_federation *agent_listener_federation(struct agent_listener *listener)
{
    return listener->federation != NULL ? federation_port(listener->federation) : NULL;
}
