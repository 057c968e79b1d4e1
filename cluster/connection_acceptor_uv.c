/* A socket waits in a queue until its handshake starts. At most ADMISSION_BATCH handshakes start in
 * one loop iteration, and at most ACTIVE_MAX run at once. The rate therefore follows the available
 * CPU time, and the frames of connected agents are read in between. The cost of a handshake is only
 * an estimate, so a socket that has waited too long also gets a retry delay. */
#include <assert.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/problems.h"
#include "base/mailbox.h"
#include "base/net/ip.h"
#include "cluster/admission.h"
#include "cluster/connection_parts.h"

enum {
    ACTIVE_MAX = 64,  /* handshakes in progress that began within SLOW_MS */
    SLOW_MS = 1000,   /* after this time a silent peer no longer blocks other agents */
    BLOCKED_MS = 100, /* the interval of checks while ACTIVE_MAX is reached */
    LOG_PERIOD_MS = 60000,
    LOG_MAX = 20 /* rejections that are logged in one period */
};

struct queued_socket {
    struct list node;
    int fd;
    uint64_t since_ms;
};

struct cluster_acceptor {
    struct cluster_acceptor_options options;
    struct admission admission;
    struct list queue;  /* struct queued_socket */
    struct list active; /* handshakes in progress, the oldest first */
    struct list open;   /* authenticated connections, which their owners close */
    unsigned n_active;
    uv_timer_t starter;
    struct mailbox keys_changed;
    uint64_t delayed;
    uint64_t rejected;
    uint64_t log_period_end_ms;
    unsigned n_logged;
};

static void acceptor_start_batch(uv_timer_t *starter);

/* Starts queued handshakes after @ms. A delay of 0 would not let the loop read in between. */
static void acceptor_schedule(struct cluster_acceptor *acceptor, unsigned ms)
{
    uv_timer_t *starter = &acceptor->starter;
    if (!list_empty(&acceptor->queue) &&
        (!uv_is_active((uv_handle_t *)starter) || uv_timer_get_due_in(starter) > ms)) {
        (void)uv_timer_start(starter, acceptor_start_batch, ms, 0); /* it has a callback */
    }
}

/* ---- handshakes in progress ---- */

static void acceptor_log_rejection(const struct cluster_conn *conn, const char *why)
{
    struct cluster_acceptor *acceptor = conn->acceptor;
    const uint64_t now_ms = clock_mono_ms();
    if (now_ms >= acceptor->log_period_end_ms) {
        acceptor->log_period_end_ms = now_ms + LOG_PERIOD_MS;
        acceptor->n_logged = 0;
    }
    if (acceptor->n_logged < LOG_MAX) {
        acceptor->n_logged++;
        log_warn("agent.server", "%s connection rejected: address=%s error=\"%s\"",
                 cluster_purpose_is_wan(conn->purpose) ? "WAN" : "Client agent", conn->peer, why);
    }
}

static void acceptor_drop(struct cluster_conn *conn)
{
    conn->acceptor->n_active--;
    acceptor_schedule(conn->acceptor, 1);
    conn->acceptor = NULL;
    cluster_conn_close(conn);
}

static void acceptor_on_failed(void *owner, const struct cluster_conn_error *error)
{
    struct cluster_conn *conn = owner;
    /* A server also dials its own cluster at its start, even while a key is being rolled out. */
    const bool is_agent = !cluster_purpose_is_wan(conn->purpose);
    conn->acceptor->rejected += is_agent;
    if (error->status != E_EOF && error->status != E_CONN) { /* not: the agent has gone */
        acceptor_log_rejection(conn, error->why.text);
    }
    if (error->status == E_DENIED && is_agent) {
        problem_report(FROM_EVENT, CONDITION_AGENT_REJECTED, slice_str(conn->peer),
                       "This server rejects connections from %s: %s", conn->peer, error->why.text);
    }
    acceptor_drop(conn);
}

static const struct cluster_conn_events acceptor_events = {.failed = acceptor_on_failed};

void cluster_acceptor_finish(struct cluster_conn *conn)
{
    struct cluster_acceptor *acceptor = conn->acceptor;
    conn->acceptor = NULL;
    acceptor->n_active--;
    acceptor_schedule(acceptor, 1);
    list_remove(&conn->node);
    list_push(&acceptor->open, &conn->node);
    acceptor->options.accepted(acceptor->options.arg, conn, conn->purpose);
}

/* An IPv4 peer of a dual-stack socket is shown as IPv4. */
static void acceptor_peer_text(int fd, char out[INET6_ADDRSTRLEN])
{
    struct sockaddr_in6 address = {.sin6_family = AF_UNSPEC};
    socklen_t size = sizeof address;
    if (getpeername(fd, (struct sockaddr *)&address, &size) == 0) {
        (void)ip_format(ip_unmap(sockaddr_ip(&address)), out);
    }
}

static void acceptor_start_handshake(struct cluster_acceptor *acceptor, int fd)
{
    struct link_options options;
    struct cluster_conn *conn = cluster_conn_new(acceptor->options.loop, &cluster_server_role,
                                                 acceptor->options.trust, &options);
    if (conn == NULL) {
        close(fd);
        return;
    }
    conn->started_ms = clock_mono_ms();
    conn->accepted = true;
    conn->acceptor = acceptor;
    conn->state = CLUSTER_CONN_PREAMBLE;
    cluster_conn_own(conn, &acceptor_events, conn);
    list_push(&acceptor->active, &conn->node);
    acceptor->n_active++;
    acceptor_peer_text(fd, conn->peer);
    if (link_adopt(&conn->link, &options, fd) != 0) {
        acceptor_drop(conn);
        return;
    }
    link_read_preamble(&conn->link, HANDSHAKE_PREAMBLE_SIZE);
    cluster_conn_set_deadline(conn, CLUSTER_HANDSHAKE_MS);
}

/* ---- the queue ---- */

/* Removes and returns the first socket. The queue must not be empty. */
static int acceptor_dequeue(struct cluster_acceptor *acceptor)
{
    struct list *first = list_pop(&acceptor->queue);
    assert(first != NULL);
    struct queued_socket *queued = container_of(first, struct queued_socket, node);
    const int fd = queued->fd;
    free(queued);
    admission_dequeue(&acceptor->admission);
    return fd;
}

static bool acceptor_is_tunnel(int fd)
{
    char bytes[HANDSHAKE_PREAMBLE_SIZE];
    struct handshake_preamble preamble;
    const ssize_t n = recv(fd, bytes, sizeof bytes, MSG_PEEK | MSG_DONTWAIT);
    return n > 0 && handshake_preamble_decode(slice_of(bytes, (size_t)n), &preamble) == 0 &&
           preamble.purpose != CLUSTER_CONTROL;
}

/* An agent that misses the reply retries after a delay of its own. */
static void acceptor_send_delay(int fd, unsigned delay_ms)
{
    char preamble[HANDSHAKE_PREAMBLE_SIZE];
    struct buf reply = BUF_INIT;
    handshake_reply_encode(&reply, &(struct handshake_reply){HANDSHAKE_WAIT, delay_ms});
    /* Closing a socket with unread bytes would reset the connection. */
    if (buf_ok(&reply) && recv(fd, preamble, sizeof preamble, MSG_DONTWAIT) > 0) {
        (void)send(fd, reply.p, reply.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    }
    buf_fini(&reply);
}

static bool acceptor_has_room(const struct cluster_acceptor *acceptor, uint64_t now_ms)
{
    if (acceptor->n_active < ACTIVE_MAX) {
        return true;
    }
    struct list *l = acceptor->active.prev;
    for (unsigned i = 1; i < ACTIVE_MAX; i++) {
        l = l->prev;
    }
    return container_of(l, struct cluster_conn, node)->started_ms + SLOW_MS <= now_ms;
}

/* Sends a retry delay to the agents at the head of the queue that have waited too long. */
static void acceptor_expire_queue(struct cluster_acceptor *acceptor, uint64_t now_ms)
{
    while (!list_empty(&acceptor->queue)) {
        const struct queued_socket *first =
            container_of(acceptor->queue.next, struct queued_socket, node);
        if (now_ms <= first->since_ms + ADMISSION_QUEUE_MS) {
            return;
        }
        const int fd = acceptor_dequeue(acceptor);
        acceptor->delayed++;
        acceptor_send_delay(fd, admission_delay_ms(&acceptor->admission, now_ms));
        close(fd);
    }
}

static void acceptor_start_batch(uv_timer_t *starter)
{
    struct cluster_acceptor *acceptor = container_of(starter, struct cluster_acceptor, starter);
    const uint64_t now_ms = clock_mono_ms();
    for (unsigned i = 0; i < ADMISSION_BATCH; i++) {
        acceptor_expire_queue(acceptor, now_ms);
        if (list_empty(&acceptor->queue) || !acceptor_has_room(acceptor, now_ms)) {
            acceptor_schedule(acceptor, BLOCKED_MS);
            return;
        }
        acceptor_start_handshake(acceptor, acceptor_dequeue(acceptor));
    }
    acceptor_schedule(acceptor, 1);
}

static unsigned acceptor_cost_us(const struct cluster_trust *trust)
{
    if (trust->tls != NULL && tls_identity_rules(trust->tls).accepts) {
        return ADMISSION_CERTIFICATE_US;
    }
    return keyring_is_empty(trust->keys) ? ADMISSION_PLAIN_US : ADMISSION_KEY_US;
}

void cluster_acceptor_add(struct cluster_acceptor *acceptor, int fd)
{
    struct queued_socket *queued = malloc(sizeof *queued);
    if (queued == NULL) {
        close(fd);
        return;
    }
    const bool tunnel = acceptor_is_tunnel(fd);
    acceptor->admission.cost_us = acceptor_cost_us(acceptor->options.trust);
    const unsigned delay_ms = admission_request(&acceptor->admission, tunnel, clock_mono_ms());
    if (delay_ms > 0) {
        acceptor->delayed++;
        acceptor_send_delay(fd, delay_ms);
        close(fd);
        free(queued);
        return;
    }
    queued->fd = fd;
    queued->since_ms = clock_mono_ms();
    /* A request waits for each tunnel, so tunnels go to the front. */
    list_push(tunnel ? acceptor->queue.next : &acceptor->queue, &queued->node);
    acceptor_schedule(acceptor, 1);
}

/* ---- key changes ---- */

static void acceptor_distribute_keys(uv_async_t *handle)
{
    struct cluster_acceptor *acceptor =
        container_of(handle, struct cluster_acceptor, keys_changed.handle);
    struct list pending; /* the owner of a failed connection may close other ones */
    list_init(&pending);
    list_splice(&pending, &acceptor->open);
    for (struct list *l; (l = list_pop(&pending)) != NULL;) {
        struct cluster_conn *conn = container_of(l, struct cluster_conn, node);
        list_push(&acceptor->open, l);
        if (conn->state == CLUSTER_CONN_OPEN && cluster_conn_key_is_outdated(conn)) {
            cluster_conn_link_failed(conn, E_CONN);
        } else {
            cluster_conn_send_keys(conn);
        }
    }
}

/* ---- the acceptor ---- */

struct cluster_acceptor *cluster_acceptor_new(const struct cluster_acceptor_options *options)
{
    struct cluster_acceptor *acceptor = calloc(1, sizeof *acceptor);
    if (acceptor == NULL) {
        return NULL;
    }
    mailbox_open(&acceptor->keys_changed, options->loop, acceptor_distribute_keys);
    (void)uv_timer_init(options->loop, &acceptor->starter); /* always succeeds */
    acceptor->options = *options;
    list_init(&acceptor->queue);
    list_init(&acceptor->active);
    list_init(&acceptor->open);
    if (options->trust->keys != NULL) {
        keyring_watch(options->trust->keys, mailbox_wake, &acceptor->keys_changed);
    }
    return acceptor;
}

struct cluster_acceptor_stats cluster_acceptor_stats(const struct cluster_acceptor *acceptor)
{
    return (struct cluster_acceptor_stats){
        .pending = acceptor->admission.queued + acceptor->n_active,
        .delayed = acceptor->delayed,
        .rejected = acceptor->rejected,
    };
}

static void acceptor_free(uv_handle_t *handle)
{
    free(container_of(handle, struct cluster_acceptor, keys_changed.handle));
}

static void acceptor_on_starter_closed(uv_handle_t *handle)
{
    struct cluster_acceptor *acceptor = container_of(handle, struct cluster_acceptor, starter);
    mailbox_close(&acceptor->keys_changed, acceptor_free);
}

void cluster_acceptor_close(struct cluster_acceptor *acceptor)
{
    if (acceptor->options.trust->keys != NULL) {
        keyring_watch(acceptor->options.trust->keys, NULL, NULL);
    }
    while (!list_empty(&acceptor->queue)) {
        close(acceptor_dequeue(acceptor));
    }
    while (!list_empty(&acceptor->active)) {
        acceptor_drop(container_of(acceptor->active.next, struct cluster_conn, node));
    }
    list_remove(&acceptor->open); /* the open connections outlive the head of their list */
    uv_close((uv_handle_t *)&acceptor->starter, acceptor_on_starter_closed);
}
