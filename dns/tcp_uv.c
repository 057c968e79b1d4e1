/* Each event of a connection ends in connection_advance(), which answers the complete queries in
 * its stream and sends the responses in one write. While the kernel has not accepted all of them,
 * the connection is *choked*: nothing is read from it, and further queries wait in the stream.
 *
 * A connection is closed after an error or a malformed query, or when it is idle or replaced. After
 * the end of its input, it is closed when all responses have been sent.
 *
 * Connections are listed by their last activity, the longest idle first. Once a second a timer
 * closes those at the head of the list that have been idle too long. */
#include "dns/tcp_uv.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/log/log.h"
#include "dns/forward/dns_frame.h"
#include "dns/forward/wan_query.h"

enum {
    QUERY_MAX = 4096, /* bytes; a longer one ends the connection */
    BACKLOG = 1024,
    ACCEPTS_MAX = 64, /* connections in a millisecond */
    SWEEP_MS = 1000
};

struct dns_tcp {
    uv_tcp_t listener;
    uv_timer_t sweep;
    uv_timer_t accepts;
    unsigned accepted; /* connections since `accepts` fired last */
    bool one_waits;    /* a connection is to be accepted when it fires */
    struct dns_responder *responder;
    struct dns_relay *relay;
    struct tls_identity *tls; /* NULL: in the clear */
    struct list connections;  /* longest idle first */
    unsigned n_connections;   /* in the list */
    unsigned n_handles;       /* not yet closed, the listener and the timers included */
    void (*on_stopped)(void *arg);
    void *arg;
    uint8_t response[DNS_MESSAGE_MAX]; /* of the query that is being answered */
};

struct connection {
    struct stream stream;
    struct dns_tcp *owner;
    struct list link;
    uint64_t active_ms;
    struct sockaddr_storage from;
    struct list waiting;
    unsigned n_waiting;
    bool paused;               /* not read until one of its deferred queries has a response */
    bool is_established;       /* it has no TLS handshake to complete */
    struct reg_tunnel *tunnel; /* NULL unless the client is a client agent */
    bool has_token;            /* the first message of the tunnel has arrived */
};

/* A query that waits for a recursor. */
struct tcp_waiting {
    struct dns_asker asker;
    struct connection *owner;
    struct list link;
    uint8_t query[];
};

static void tcp_waiting_free(struct tcp_waiting *waiting)
{
    waiting->owner->n_waiting--;
    list_remove(&waiting->link);
    free(waiting);
}

/* ---- ends ---- */

static void tcp_handle_closed(struct dns_tcp *tcp)
{
    assert(tcp->n_handles > 0);
    if (--tcp->n_handles == 0) {
        void (*cb)(void *) = tcp->on_stopped;
        void *arg = tcp->arg;
        free(tcp);
        if (cb != NULL) {
            cb(arg);
        }
    }
}

static void on_connection_closed(struct stream *stream)
{
    struct connection *c = container_of(stream, struct connection, stream);
    struct dns_tcp *tcp = c->owner;
    if (c->tunnel != NULL) {
        explicit_bzero(c->tunnel->dns_token, sizeof c->tunnel->dns_token);
        free(c->tunnel);
    }
    free(c);
    tcp_handle_closed(tcp);
}

static void connection_close(struct connection *c)
{
    if (c->stream.state == STREAM_CLOSING) {
        return;
    }
    list_remove(&c->link);
    c->owner->n_connections--;
    if (c->owner->n_connections == 0) {
        (void)uv_timer_stop(&c->owner->sweep); /* fails only for a handle never initialised */
    }
    while (!list_empty(&c->waiting)) {
        struct tcp_waiting *waiting = container_of(c->waiting.next, struct tcp_waiting, link);
        dns_asker_cancel(&waiting->asker);
        tcp_waiting_free(waiting);
    }
    stream_close(&c->stream);
}

static void connection_touch(struct connection *c)
{
    c->active_ms = uv_now(c->owner->listener.loop);
    list_remove(&c->link);
    list_push(&c->owner->connections, &c->link);
}

static void on_sweep(uv_timer_t *timer)
{
    struct dns_tcp *tcp = container_of(timer, struct dns_tcp, sweep);
    uint64_t now = uv_now(timer->loop);
    while (!list_empty(&tcp->connections)) {
        struct connection *c = container_of(tcp->connections.next, struct connection, link);
        if (now - c->active_ms < DNS_TCP_IDLE_MS) {
            break;
        }
        connection_close(c);
    }
}

/* ---- answers ---- */

static void connection_advance(struct connection *c);

static bool connection_is_choked(const struct connection *c)
{
    return c->paused || c->stream.writing;
}

static void connection_add_response(struct connection *c, const uint8_t *response, size_t n)
{
    if (n != 0) {
        dns_frame_add(&c->stream, slice_of((const char *)response, n), slice_of(NULL, 0));
    }
}

static void on_relayed(struct dns_asker *asker, const uint8_t *answer, size_t n)
{
    struct tcp_waiting *waiting = container_of(asker, struct tcp_waiting, asker);
    struct connection *c = waiting->owner;
    tcp_waiting_free(waiting);
    connection_touch(c);
    connection_add_response(c, answer, n);
    c->paused = false;
    connection_advance(c);
}

/* A tunnel carries the queries of many clients. */
static unsigned connection_waiting_max(const struct connection *c)
{
    return c->tunnel != NULL ? DNS_FORWARD_PENDING_MAX : DNS_TCP_WAITING_MAX;
}

/* Copies @bytes to *@to, and advances that pointer. */
static struct slice connection_keep(char **to, struct slice bytes)
{
    const struct slice copy = slice_of(*to, bytes.len);
    if (bytes.len > 0) {
        *to = mempcpy(*to, bytes.p, bytes.len);
    }
    return copy;
}

/* Let a query wait for a recursor. Returns 0; if that is not possible, the length of the answer in
 * @out. */
static size_t connection_relay_frame(struct connection *c,
                                     const struct dns_request *request,
                                     uint8_t *out)
{
    const size_t n = request->n;
    struct dns_tcp *tcp = c->owner;
    const size_t size = sizeof(struct tcp_waiting) + n + request->token.len +
                        request->definition.len + request->settings.len;
    struct tcp_waiting *waiting =
        c->n_waiting == connection_waiting_max(c) ? NULL : calloc(1, size);
    if (waiting == NULL) {
        return dns_respond_error(tcp->responder, request, DNS_RCODE_SERVFAIL, out);
    }
    waiting->owner = c;
    memcpy(waiting->query, request->msg, n);
    waiting->asker = (struct dns_asker){.responder = tcp->responder,
                                        .relay = tcp->relay,
                                        .request = *request,
                                        .from = c->from,
                                        .done = on_relayed};
    waiting->asker.request.msg = waiting->query;
    char *kept = (char *)waiting->query + n;
    waiting->asker.request.token = connection_keep(&kept, request->token);
    waiting->asker.request.definition = connection_keep(&kept, request->definition);
    waiting->asker.request.settings = connection_keep(&kept, request->settings);
    list_push(&c->waiting, &waiting->link);
    c->n_waiting++;
    size_t len = dns_asker_begin(&waiting->asker, out);
    if (len != 0) {
        tcp_waiting_free(waiting);
    }
    /* In a healthy cluster, pipelined queries must not fail for the limit on waiting ones. */
    const struct dns_upstream *up = &tcp->responder->upstream;
    c->paused = c->n_waiting == connection_waiting_max(c) &&
                (up->leader || up->gap != DNS_GAP_NONE || up->remote != DNS_REMOTE_NONE);
    return len;
}

/* Stores the first message of a tunnel, which is the agent's token. Returns false if it is too long. */
static bool connection_store_token(struct connection *c, const uint8_t *msg, size_t n)
{
    if (n > ACL_SECRET_MAX) {
        return false;
    }
    memcpy(c->tunnel->dns_token, msg, n);
    c->tunnel->dns_token[n] = '\0';
    c->has_token = true;
    return true;
}

/* Adds the sender's token and options to a forwarded @request. Returns false if it is malformed. */
static bool connection_read_sender(const struct connection *c, struct dns_request *request)
{
    struct wan_query message;
    if (c->tunnel->node[0] != '\0') {
        request->token = slice_str(c->tunnel->dns_token);
        request->translates =
            request->n > 0 && (request->msg[0] << 8 & DNS_FORWARD_ID_TRANSLATE) != 0;
        return true;
    }
    if (!wan_query_decode(slice_of((const char *)request->msg, request->n), &message)) {
        return false;
    }
    request->n = message.query.len;
    request->token = message.token;
    request->definition = message.definition;
    request->settings = message.settings;
    request->translates = message.translates;
    return true;
}

/* Answer one message into the stream, or let it wait for a recursor. False: it is not a query, and
 * the connection is to be closed. */
static bool connection_answer_frame(struct connection *c,
                                    const uint8_t *msg,
                                    size_t n,
                                    uint32_t now)
{
    if (c->tunnel != NULL && !c->has_token) {
        return connection_store_token(c, msg, n);
    }
    if (c->tunnel != NULL && n == 0) {
        return true; /* a heartbeat */
    }
    struct dns_tcp *tcp = c->owner;
    const bool was_udp = c->tunnel != NULL && n > 0 && (msg[0] << 8 & DNS_FORWARD_ID_UDP) != 0;
    struct dns_request request = {.msg = msg,
                                  .n = n,
                                  .transport = was_udp ? DNS_UDP : DNS_TCP,
                                  .now = now,
                                  .from = &c->from,
                                  .tunnel = c->tunnel};
    if (c->tunnel != NULL && !connection_read_sender(c, &request)) {
        return false;
    }
    size_t len = 0;
    switch (dns_respond(tcp->responder, &request, tcp->response, &len)) {
        case DNS_SILENT:
            return false;
        case DNS_ANSWERED:
            break;
        case DNS_RELAYED:
            len = connection_relay_frame(c, &request, tcp->response);
            break;
    }
    connection_add_response(c, tcp->response, len);
    return true;
}

/* Answers the complete queries until @c is choked. Returns false if one is malformed. */
static bool connection_answer_queries(struct connection *c)
{
    const uint32_t now = (uint32_t)(clock_wall_ns() / 1000000000);
    dns_responder_sync(c->owner->responder);
    while (!connection_is_choked(c) && c->stream.failure == 0) {
        struct slice query;
        const int rc = dns_frame_take(&c->stream, QUERY_MAX, &query);
        if (rc != 0) {
            c->owner->responder->stats.malformed += rc == E_TOOBIG;
            return rc == E_AGAIN;
        }
        if (!connection_answer_frame(c, (const uint8_t *)query.p, query.len, now)) {
            return false;
        }
        if (c->stream.out.len > DNS_MESSAGE_MAX) {
            stream_flush(&c->stream, STREAM_NOTIFY_IF_DELAYED);
        }
    }
    return true;
}

/* Serves the buffered queries, sends the responses, and then reads, pauses or closes. */
static void connection_advance(struct connection *c)
{
    struct stream *stream = &c->stream;
    const bool is_valid = stream_input(stream).len == 0 || connection_answer_queries(c);
    stream_flush(stream, STREAM_NOTIFY_IF_DELAYED);
    const bool is_finished =
        stream->state == STREAM_ENDED && !connection_is_choked(c) && c->n_waiting == 0;
    if (!is_valid || is_finished || stream->failure != 0) {
        connection_close(c);
    } else {
        stream_pause(stream, connection_is_choked(c));
    }
}

/* ---- connections ---- */

static void connection_on_data(struct stream *stream)
{
    struct connection *c = container_of(stream, struct connection, stream);
    /* The bytes of a handshake do not count as activity: it has DNS_TCP_IDLE_MS in all. */
    if (c->is_established) {
        connection_touch(c);
    } else {
        c->is_established = tls_ready(stream->tls);
    }
    connection_advance(c);
}

static void connection_on_written(struct stream *stream, int status)
{
    struct connection *c = container_of(stream, struct connection, stream);
    (void)status; /* stream->failure has it */
    connection_touch(c);
    connection_advance(c);
}

static void connection_on_ended(struct stream *stream, int status)
{
    struct connection *c = container_of(stream, struct connection, stream);
    if (status == E_EOF) {
        connection_advance(c);
    } else {
        connection_close(c);
    }
}

/* Is its descriptor one of the last, which are kept for the log, the state and probes? */
static bool connection_is_one_too_many(const struct connection *c)
{
    const unsigned max = c->owner->responder->zone.options.files_max;
    return max != 0 && (unsigned)stream_fd(&c->stream) >= max;
}

/* Initializes the zeroed @c, and takes ownership of @tls, which may be NULL. */
static void connection_enlist(struct dns_tcp *tcp, struct connection *c, struct tls *tls)
{
    static const struct stream_type type = {.read_size = QUERY_MAX,
                                            .keep_max = QUERY_MAX,
                                            .data = connection_on_data,
                                            .written = connection_on_written,
                                            .ended = connection_on_ended,
                                            .closed = on_connection_closed};
    stream_init(&c->stream, tcp->listener.loop, tls, &type);
    c->is_established = tls == NULL || tls_ready(tls);
    c->owner = tcp;
    list_init(&c->waiting);
    tcp->n_handles++;
    if (tcp->n_connections == 0) {
        /* With a callback it cannot fail. */
        (void)uv_timer_start(&tcp->sweep, on_sweep, SWEEP_MS, SWEEP_MS);
    }
    tcp->n_connections++;
    tcp->responder->stats.tcp_connections++;
    c->active_ms = uv_now(tcp->listener.loop);
    list_push(&tcp->connections, &c->link);
}

static void connection_find_peer(struct connection *c)
{
    int size = sizeof(c->from);
    if (uv_tcp_getpeername(&c->stream.tcp, (struct sockaddr *)&c->from, &size) != 0) {
        c->from.ss_family = AF_INET; /* it has closed already: any address will do */
    }
}

int dns_tcp_adopt(struct dns_tcp *tcp, struct reg_tunnel *tunnel)
{
    if (tcp->n_connections == DNS_TCP_TUNNELS_MAX) {
        return E_FULL;
    }
    struct connection *c = calloc(1, sizeof(*c));
    if (c == NULL) {
        return E_NOMEM;
    }
    connection_enlist(tcp, c, tunnel->tls);
    c->tunnel = tunnel;
    if (stream_open(&c->stream, tunnel->fd) == 0) {
        connection_find_peer(c);
    } else {
        connection_close(c);
    }
    return 0;
}

static void connection_accept(struct dns_tcp *tcp)
{
    struct connection *c = calloc(1, sizeof(*c));
    struct tls *tls = NULL;
    if (c == NULL || (tcp->tls != NULL && tls_new(&tls, tcp->tls, TLS_SERVER, NULL) != 0)) {
        free(c);
        log_warn("dns", "Cannot accept a TCP connection: error=out of memory");
        tcp->one_waits = true;
        return;
    }
    if (tcp->n_connections == DNS_TCP_CONNECTIONS_MAX) {
        connection_close(container_of(tcp->connections.next, struct connection, link));
    }
    connection_enlist(tcp, c, tls);
    if (stream_accept(&c->stream, (uv_stream_t *)&tcp->listener) != 0) {
        connection_close(c);
        return;
    }
    if (connection_is_one_too_many(c)) {
        connection_close(container_of(tcp->connections.next, struct connection, link));
        if (c->stream.state == STREAM_CLOSING) {
            return;
        }
    }
    (void)uv_tcp_nodelay(&c->stream.tcp, 1); /* only slower without */
    connection_find_peer(c);
}

static void on_connection(uv_stream_t *listener, int status);

static void on_accepts(uv_timer_t *timer)
{
    struct dns_tcp *tcp = container_of(timer, struct dns_tcp, accepts);
    bool one_waits = tcp->one_waits;
    tcp->accepted = 0;
    tcp->one_waits = false;
    if (one_waits) {
        on_connection((uv_stream_t *)&tcp->listener, 0);
    }
}

/* libuv accepts until no connection waits, which in a flood never happens. But it stops when we
 * leave one unaccepted: so after ACCEPTS_MAX in a millisecond the next one waits for the timer. */
static void on_connection(uv_stream_t *listener, int status)
{
    struct dns_tcp *tcp = container_of((uv_tcp_t *)listener, struct dns_tcp, listener);
    if (status < 0) {
        log_warn("dns", "Cannot accept a TCP connection: error=%s", uv_strerror(status));
        return;
    }
    if (tcp->accepted++ == 0) {
        (void)uv_timer_start(&tcp->accepts, on_accepts, 1, 0); /* has a callback: no error */
    }
    if (tcp->accepted > ACCEPTS_MAX) {
        tcp->one_waits = true;
    } else {
        connection_accept(tcp);
    }
}

/* ---- start and stop ---- */

static void on_accepts_closed(uv_handle_t *handle)
{
    tcp_handle_closed(container_of((uv_timer_t *)handle, struct dns_tcp, accepts));
}

static void on_listener_closed(uv_handle_t *handle)
{
    tcp_handle_closed(container_of((uv_tcp_t *)handle, struct dns_tcp, listener));
}

static void on_sweep_closed(uv_handle_t *handle)
{
    tcp_handle_closed(container_of((uv_timer_t *)handle, struct dns_tcp, sweep));
}

/* Returns an instance whose listener has no socket, or NULL without memory. */
static struct dns_tcp *dns_tcp_new(uv_loop_t *loop,
                                   struct dns_responder *responder,
                                   struct dns_relay *relay)
{
    struct dns_tcp *tcp = calloc(1, sizeof(*tcp));
    if (tcp == NULL || uv_tcp_init(loop, &tcp->listener) != 0) {
        free(tcp);
        return NULL;
    }
    (void)uv_timer_init(loop, &tcp->sweep); /* these never fail */
    (void)uv_timer_init(loop, &tcp->accepts);
    list_init(&tcp->connections);
    tcp->n_handles = 3;
    tcp->responder = responder;
    tcp->relay = relay;
    return tcp;
}

int dns_tcp_start_for_tunnels(struct dns_tcp **out,
                              uv_loop_t *loop,
                              struct dns_responder *responder,
                              struct dns_relay *relay)
{
    *out = dns_tcp_new(loop, responder, relay);
    return *out != NULL ? 0 : E_NOMEM;
}

int dns_tcp_start(struct dns_tcp **out,
                  uv_loop_t *loop,
                  int fd,
                  struct tls_identity *tls,
                  struct dns_responder *responder,
                  struct dns_relay *relay)
{
    struct dns_tcp *tcp = dns_tcp_new(loop, responder, relay);
    if (tcp == NULL) {
        (void)close(fd); /* nothing was sent through it */
        return E_NOMEM;
    }
    tcp->tls = tls;
    int rc = uv_tcp_open(&tcp->listener, fd);
    if (rc != 0) {
        (void)close(fd); /* nothing was sent through it */
    } else {
        rc = uv_listen((uv_stream_t *)&tcp->listener, BACKLOG, on_connection);
    }
    if (rc != 0) {
        dns_tcp_stop(tcp, NULL, NULL);
        return err_from_errno(-rc);
    }
    *out = tcp;
    return 0;
}

void dns_tcp_stop(struct dns_tcp *tcp, void (*cb)(void *arg), void *arg)
{
    tcp->on_stopped = cb;
    tcp->arg = arg;
    while (!list_empty(&tcp->connections)) {
        connection_close(container_of(tcp->connections.next, struct connection, link));
    }
    uv_close((uv_handle_t *)&tcp->listener, on_listener_closed);
    uv_close((uv_handle_t *)&tcp->sweep, on_sweep_closed);
    uv_close((uv_handle_t *)&tcp->accepts, on_accepts_closed);
}
