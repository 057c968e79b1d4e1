/* A connection is a link, a timer and a role. This file passes the link's events to the role until
 * the handshake has ended, and to the owner afterwards. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/tls/callers.h"
#include "base/tls/tls_expiry.h"
#include "cluster/connection_parts.h"

enum { QUEUE_MAX = 2 * FRAME_MAX, LINGER_MS = 1000, RECEIVING_INTERVAL_MS = 500 };

/* ---- failure ---- */

static void cluster_conn_fail(struct cluster_conn *conn, const struct cluster_conn_error *error)
{
    if (conn->state > CLUSTER_CONN_OPEN) {
        return;
    }
    conn->state = CLUSTER_CONN_FINISHED;
    (void)uv_timer_stop(&conn->timer); /* always succeeds */
    conn->events->failed(conn->owner, error);
}

/* Fails the connection if a function of its role has returned the error @status. */
static void cluster_conn_check(struct cluster_conn *conn, int status, const struct errmsg *why)
{
    if (status == 0) {
        return;
    }
    struct cluster_conn_error error = {.status = status, .retry_after_ms = conn->retry_after_ms};
    if (why->text[0] != '\0') {
        error.why = *why;
    } else {
        link_end_text(&conn->link, status, error.why.text, sizeof error.why.text);
    }
    cluster_conn_fail(conn, &error);
}

void cluster_conn_link_failed(struct cluster_conn *conn, int status)
{
    const int sys = conn->link.stream.sys;
    const bool silent = status == E_TIMEOUT || sys == ETIMEDOUT || sys == EHOSTUNREACH ||
                        sys == ENETUNREACH || sys == EHOSTDOWN;
    struct cluster_conn_error error = {.status = status, .silent = silent};
    if (silent && status == E_EOF) {
        error.status = E_CONN;
    }
    link_end_text(&conn->link, error.status, error.why.text, sizeof error.why.text);
    if (conn->role->explain != NULL) {
        conn->role->explain(conn, &error);
    }
    cluster_conn_fail(conn, &error);
}

/* ---- closing ---- */

static void cluster_conn_free(uv_handle_t *timer)
{
    struct cluster_conn *conn = container_of(timer, struct cluster_conn, timer);
    explicit_bzero(&conn->talk, sizeof conn->talk);
    free(conn);
}

static void cluster_conn_on_link_closed(struct link *link)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    uv_close((uv_handle_t *)&conn->timer, cluster_conn_free);
}

static void cluster_conn_close_now(struct cluster_conn *conn)
{
    conn->state = CLUSTER_CONN_CLOSED;
    (void)uv_timer_stop(&conn->timer); /* always succeeds */
    link_close(&conn->link, cluster_conn_on_link_closed);
}

void cluster_conn_close(struct cluster_conn *conn)
{
    assert(conn->state < CLUSTER_CONN_LINGERING);
    list_remove(&conn->node);
    if (conn->link.stream.state != STREAM_OPEN || cluster_conn_backlog(conn) == 0) {
        cluster_conn_close_now(conn);
        return;
    }
    conn->state = CLUSTER_CONN_LINGERING;
    cluster_conn_set_deadline(conn, LINGER_MS);
}

/* ---- events ---- */

static void cluster_conn_on_deadline(uv_timer_t *timer)
{
    struct cluster_conn *conn = container_of(timer, struct cluster_conn, timer);
    if (conn->state == CLUSTER_CONN_LINGERING) {
        cluster_conn_close_now(conn);
        return;
    }
    /* A link that could not start has ended without an event. */
    cluster_conn_link_failed(conn, conn->link.stream.state == STREAM_ENDED ? E_CONN : E_TIMEOUT);
}

static void cluster_conn_on_open(struct link *link)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    struct errmsg why = {""};
    if (conn->state < CLUSTER_CONN_OPEN) {
        cluster_conn_check(conn, conn->role->link_open(conn, &why), &why);
    }
}

static void cluster_conn_on_preamble(struct link *link, struct slice bytes)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    struct errmsg why = {""};
    if (conn->state == CLUSTER_CONN_PREAMBLE) {
        link_limit(link, HANDSHAKE_FRAME_MAX);
        cluster_conn_check(conn, conn->role->preamble(conn, bytes, &why), &why);
    }
}

/* Excludes tunnels, whose bytes after the WELCOME belong to another protocol. */
static bool cluster_conn_reports_progress(const struct cluster_conn *conn)
{
    return conn->state == CLUSTER_CONN_OPEN && conn->events->progress != NULL &&
           (conn->purpose == CLUSTER_CONTROL || conn->purpose == CLUSTER_WAN);
}

/* The sender needs a message, because buffers and proxies hide the progress from it. */
static void cluster_conn_on_partial(struct link *link)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    const uint64_t now_ms = uv_now(conn->timer.loop);
    if (!cluster_conn_reports_progress(conn)) {
        return;
    }
    conn->events->progress(conn->owner);
    if (now_ms >= conn->next_receiving_ms) {
        struct buf empty = BUF_INIT;
        conn->next_receiving_ms = now_ms + RECEIVING_INTERVAL_MS;
        (void)cluster_conn_send_buf(conn, HANDSHAKE_RECEIVING, &empty); /* it is repeated */
    }
}

/* Records the certificate of another datacenter's server. A client agent reports the expiry of its
 * own certificate, and its rejection is CONDITION_AGENT_REJECTED. */
static void cluster_conn_observe_caller(const struct cluster_conn *conn)
{
    struct tls_caller caller;
    if (conn->accepted && cluster_purpose_is_wan(conn->purpose) &&
        (conn->flags & HANDSHAKE_TLS_REQUIRED) != 0 && conn->link.stream.tls != NULL &&
        tls_caller_describe(conn->link.stream.tls, &caller)) {
        const uint64_t now_ms = clock_mono_ms();
        /* Servers keep their connections after a renewal, so an open one is no evidence. */
        callers_release(callers_observe(&caller, conn->peer, now_ms), now_ms);
    }
}

static void cluster_conn_on_frame(struct link *link, uint8_t type, struct slice payload)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    if (conn->state == CLUSTER_CONN_OPEN && type >= AGENT_HELLO) {
        conn->events->frame(conn->owner, type, payload);
    } else if (type == HANDSHAKE_RECEIVING && cluster_conn_reports_progress(conn)) {
        conn->events->progress(conn->owner); /* this frame gets no response */
    } else if (conn->state <= CLUSTER_CONN_OPEN) {
        struct errmsg why = {""};
        if (conn->state < CLUSTER_CONN_OPEN) {
            cluster_conn_observe_caller(conn);
        }
        cluster_conn_check(conn, conn->role->frame(conn, type, payload, &why), &why);
    }
}

static void cluster_conn_on_written(struct link *link)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    if (cluster_conn_backlog(conn) > 0) {
        return;
    }
    if (conn->state == CLUSTER_CONN_LINGERING) {
        cluster_conn_close_now(conn);
    } else if (conn->state == CLUSTER_CONN_OPEN && conn->owner_sent &&
               conn->events->drained != NULL) {
        conn->events->drained(conn->owner);
    }
}

static void cluster_conn_on_end(struct link *link, int status)
{
    struct cluster_conn *conn = container_of(link, struct cluster_conn, link);
    if (conn->state == CLUSTER_CONN_LINGERING) {
        cluster_conn_close_now(conn);
    } else {
        cluster_conn_link_failed(conn, status);
    }
}

static const struct link_events cluster_link_events = {
    .open = cluster_conn_on_open,
    .preamble = cluster_conn_on_preamble,
    .frame = cluster_conn_on_frame,
    .partial = cluster_conn_on_partial,
    .written = cluster_conn_on_written,
    .end = cluster_conn_on_end,
};

/* ---- for the roles ---- */

struct cluster_conn *cluster_conn_new(uv_loop_t *loop,
                                      const struct cluster_role *role,
                                      const struct cluster_trust *trust,
                                      struct link_options *link_options)
{
    struct cluster_conn *conn = calloc(1, sizeof *conn);
    if (conn == NULL) {
        return NULL;
    }
    conn->role = role;
    conn->trust = trust;
    conn->talk.agent = true;
    list_init(&conn->node);
    (void)uv_timer_init(loop, &conn->timer); /* always succeeds */
    *link_options = (struct link_options){
        .loop = loop, .on = &cluster_link_events, .queue_max = QUEUE_MAX, .lean = true};
    return conn;
}

void cluster_conn_set_deadline(struct cluster_conn *conn, unsigned ms)
{
    uv_update_time(conn->timer.loop); /* handshakes may have delayed this iteration */
    (void)uv_timer_start(&conn->timer, cluster_conn_on_deadline, ms, 0); /* it has a callback */
}

void cluster_conn_set_open(struct cluster_conn *conn)
{
    conn->state = CLUSTER_CONN_OPEN;
    (void)uv_timer_stop(&conn->timer); /* always succeeds */
    explicit_bzero(&conn->talk, sizeof conn->talk);
    link_limit(&conn->link, AGENT_HELLO_MAX);
    cluster_silence_start(conn);
}

unsigned cluster_key_flags(const struct cluster_trust *trust, bool incoming)
{
    if (keyring_is_empty(trust->keys)) {
        return 0;
    }
    return keyring_asks(trust->keys, incoming) ? HANDSHAKE_KEY | HANDSHAKE_KEY_REQUIRED
                                               : HANDSHAKE_KEY;
}

static int cluster_conn_queue(struct cluster_conn *conn, unsigned type, struct slice payload)
{
    size_t at;
    if (payload.len > FRAME_MAX) {
        return E_FULL;
    }
    cluster_silence_on_write(conn);
    /* A frame has any 8-bit type; enum frame_type names only those of servers. */
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange) */
    buf_add_slice(link_frame_begin(&conn->link, (enum frame_type)type, &at), payload);
    const int rc = link_frame_end(&conn->link, at);
    return rc == E_TOOBIG ? E_NOMEM : rc;
}

int cluster_conn_send_buf(struct cluster_conn *conn, unsigned type, struct buf *payload)
{
    const int rc = buf_ok(payload) ? cluster_conn_queue(conn, type, buf_slice(payload)) : E_NOMEM;
    if (payload->p != NULL) {
        explicit_bzero(payload->p, payload->len);
    }
    buf_fini(payload);
    return rc;
}

int cluster_conn_send_raw(struct cluster_conn *conn, struct buf *bytes)
{
    const int rc = buf_ok(bytes) ? link_send(&conn->link, buf_slice(bytes)) : E_NOMEM;
    buf_fini(bytes);
    return rc;
}

/* ---- for the owner ---- */

void cluster_conn_own(struct cluster_conn *conn,
                      const struct cluster_conn_events *events,
                      void *owner)
{
    conn->events = events;
    conn->owner = owner;
}

void cluster_conn_admit(struct cluster_conn *conn)
{
    link_limit(&conn->link, FRAME_MAX);
}

int cluster_conn_send(struct cluster_conn *conn, enum agent_frame type, struct slice payload)
{
    if (conn->state != CLUSTER_CONN_OPEN) {
        return E_CONN;
    }
    const bool is_tunnel = conn->purpose != CLUSTER_CONTROL && conn->purpose != CLUSTER_WAN;
    if (conn->accepted && is_tunnel && type == AGENT_WELCOME) {
        stream_pause(&conn->link.stream, true); /* the next bytes are for the tunnel's new owner */
    }
    conn->owner_sent = true;
    return cluster_conn_queue(conn, type, payload);
}

size_t cluster_conn_backlog(const struct cluster_conn *conn)
{
    return (size_t)(conn->link.queued - conn->link.stream.written);
}

bool cluster_conn_has_input(const struct cluster_conn *conn)
{
    int bytes = 0;
    return ioctl(stream_fd(&conn->link.stream), FIONREAD, &bytes) == 0 && bytes > 0;
}

void cluster_conn_maintain(struct cluster_conn *conn)
{
    if (conn->state == CLUSTER_CONN_OPEN && conn->role->maintain != NULL) {
        conn->role->maintain(conn);
    }
}

int cluster_conn_check_peer(const struct cluster_conn *conn, bool is_member, struct errmsg *e)
{
    const bool is_known =
        is_member || (conn->flags & HANDSHAKE_KEY) != 0 || conn->certified_node[0] != '\0';
    return peer_filter_check(conn->trust->filter, stream_fd(&conn->link.stream), is_known, e);
}

const char *cluster_conn_certified_node(const struct cluster_conn *conn)
{
    return conn->certified_node;
}

int cluster_conn_verify_datacenter(const struct cluster_conn *conn,
                                   const char *datacenter,
                                   struct errmsg *e)
{
    const char *domain = conn->trust->server_domain;
    char name[ERRMSG_SIZE];
    if (domain == NULL || (conn->accepted && (conn->flags & HANDSHAKE_TLS_REQUIRED) == 0)) {
        return 0;
    }
    /* The domain ends with a dot. A truncated name matches no certificate. */
    (void)snprintf(name, sizeof name, "server.%s.%.*s", datacenter, (int)strlen(domain) - 1,
                   domain);
    if ((conn->flags & HANDSHAKE_TLS) == 0 || !tls_peer_has_name(conn->link.stream.tls, name)) {
        return err_set(e, E_DENIED,
                       "a server of the datacenter %s needs a certificate for the name %.150s",
                       datacenter, name);
    }
    return 0;
}

const char *cluster_conn_peer(const struct cluster_conn *conn)
{
    return conn->peer;
}

int cluster_conn_detach(struct cluster_conn *conn, int *fd, struct tls **tls)
{
    if (conn->state != CLUSTER_CONN_OPEN) {
        return E_IO;
    }
    const int rc = link_take(&conn->link, fd, tls);
    if (rc != 0) {
        /* Unread bytes are a protocol error, and no `drained` would follow. */
        return cluster_conn_backlog(conn) > 0 ? rc : E_IO;
    }
    stream_pause(&conn->link.stream, true);
    conn->state = CLUSTER_CONN_FINISHED;
    if (fcntl(*fd, F_SETFL, O_NONBLOCK) != 0) {
        close(*fd);
        tls_conn_free(*tls);
        return E_IO;
    }
    return 0;
}
