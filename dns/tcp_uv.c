/* on_read() ─► connection_answer_queries() ─► connection_answer_frame() for each ─► arena_flush()
 *
 * A frame is a query with its length in front. Each connection has one buffer for frames. Complete
 * frames are answered one by one into an arena, which all connections share and which is written
 * out at once. What the kernel does not take is copied and queued in libuv. Until that is written,
 * the connection is *choked*: we read nothing from it, and frames wait in its buffer.
 *
 *     open ── EOF, nothing queued; error; idle; replaced; malformed ──► closing ──► freed
 *       │                                                                   ▲
 *       └── EOF with answers queued or awaited ──► ended ── all written ────┘
 *
 * With TLS, the socket is read into `raw`, and the session decrypts from there into the buffer as
 * far as that has room. Nothing more is read before `raw` is used up.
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
#include "dns/forward/wan_query.h"

enum {
    FRAME_HEADER = 2,
    QUERY_MAX = 4096, /* bytes; a longer one ends the connection */
    ANSWER_MAX = FRAME_HEADER + DNS_MESSAGE_MAX,
    ARENA_SIZE = 2 * ANSWER_MAX,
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
    struct buf sealed;        /* answers, encrypted; empty between turns */
    struct list connections;  /* longest idle first */
    unsigned n_connections;   /* in the list */
    unsigned n_handles;       /* not yet closed, the listener and the timers included */
    void (*on_stopped)(void *arg);
    void *arg;
    size_t arena_len;
    uint8_t arena[ARENA_SIZE];
};

struct connection {
    uv_tcp_t tcp;
    struct dns_tcp *owner;
    struct list link;
    uint64_t active_ms;
    struct sockaddr_storage from;
    enum { CONNECTION_OPEN, CONNECTION_ENDED, CONNECTION_CLOSING } state;
    struct list waiting;
    unsigned n_waiting;
    bool paused;     /* not read until one of its deferred queries has a response */
    struct tls *tls; /* NULL: in the clear */
    struct reg_tunnel *tunnel; /* NULL unless the client is a client agent */
    bool has_token;            /* the first message of the tunnel has arrived */
    struct buf raw;
    size_t raw_at; /* so much of it is used */
    size_t fill;
    uint8_t in[FRAME_HEADER + QUERY_MAX];
};

struct writing {
    uv_write_t req;
    uint8_t bytes[];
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
        buf_fini(&tcp->sealed);
        free(tcp);
        if (cb != NULL) {
            cb(arg);
        }
    }
}

static void on_connection_closed(uv_handle_t *handle)
{
    struct connection *c = container_of((uv_tcp_t *)handle, struct connection, tcp);
    struct dns_tcp *tcp = c->owner;
    tls_conn_free(c->tls);
    buf_fini(&c->raw);
    if (c->tunnel != NULL) {
        explicit_bzero(c->tunnel->dns_token, sizeof c->tunnel->dns_token);
        free(c->tunnel);
    }
    free(c);
    tcp_handle_closed(tcp);
}

static void connection_close(struct connection *c)
{
    if (c->state == CONNECTION_CLOSING) {
        return;
    }
    c->state = CONNECTION_CLOSING;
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
    uv_close((uv_handle_t *)&c->tcp, on_connection_closed);
}

static void connection_touch(struct connection *c)
{
    c->active_ms = uv_now(c->tcp.loop);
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

static void connection_answer_queries(struct connection *c);
static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buf);
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf);

static bool connection_is_choked(const struct connection *c)
{
    return c->paused || uv_stream_get_write_queue_size((const uv_stream_t *)&c->tcp) != 0;
}

/* The client sends no more: close when it has all its answers. */
static void connection_end(struct connection *c)
{
    c->state = CONNECTION_ENDED;
    if (!connection_is_choked(c) && c->n_waiting == 0) {
        connection_close(c);
    }
}

/* Answer the frames that waited while @c was choked, and read on. */
static void connection_resume(struct connection *c)
{
    connection_answer_queries(c);
    if (c->state == CONNECTION_CLOSING) {
        return;
    }
    if (connection_is_choked(c)) {
        (void)uv_read_stop((uv_stream_t *)&c->tcp); /* never fails */
        return;
    }
    if (c->state == CONNECTION_ENDED) {
        connection_end(c);
        return;
    }
    const int rc = uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read);
    if (rc != 0 && rc != UV_EALREADY) {
        connection_close(c);
    }
}

static void on_written(uv_write_t *req, int status)
{
    struct connection *c = container_of((uv_tcp_t *)req->handle, struct connection, tcp);
    free(container_of(req, struct writing, req));
    if (c->state == CONNECTION_CLOSING) {
        return;
    }
    if (status < 0) {
        connection_close(c);
        return;
    }
    connection_touch(c);
    connection_resume(c);
}

/* Queue a copy of what the kernel did not take at once. */
static void connection_write_later(struct connection *c, const uint8_t *msg, size_t n)
{
    struct writing *writing = malloc(sizeof(*writing) + n);
    if (writing == NULL) {
        connection_close(c);
        return;
    }
    memcpy(writing->bytes, msg, n);
    uv_buf_t buf = uv_buf_init((char *)writing->bytes, (unsigned)n);
    if (uv_write(&writing->req, (uv_stream_t *)&c->tcp, &buf, 1, on_written) != 0) {
        free(writing);
        connection_close(c);
    }
}

static void connection_write(struct connection *c, struct slice s)
{
    if (s.len == 0) {
        return;
    }
    uv_buf_t buf = uv_buf_init((char *)(uintptr_t)s.p, (unsigned)s.len); /* it is not written to */
    int sent = uv_try_write((uv_stream_t *)&c->tcp, &buf, 1);
    if (sent < 0 && sent != UV_EAGAIN) {
        connection_close(c);
        return;
    }
    size_t done = sent < 0 ? 0 : (size_t)sent;
    if (done < s.len) {
        connection_write_later(c, (const uint8_t *)s.p + done, s.len - done);
    }
}

static void arena_flush(struct connection *c)
{
    struct dns_tcp *tcp = c->owner;
    struct slice out = slice_of((const char *)tcp->arena, tcp->arena_len);
    tcp->arena_len = 0;
    if (c->tls == NULL) {
        connection_write(c, out);
    } else if (tls_write(c->tls, out, &tcp->sealed) != 0) {
        connection_close(c);
    } else {
        connection_write(c, buf_slice(&tcp->sealed));
    }
    buf_reset(&tcp->sealed);
}

/* An answer of @n bytes was written behind the end of the arena, with room for its length: add
 * it. */
static void arena_take(struct dns_tcp *tcp, size_t n)
{
    dns_poke_u16(tcp->arena + tcp->arena_len, (uint16_t)n);
    tcp->arena_len += FRAME_HEADER + n;
}

static void on_relayed(struct dns_asker *asker, const uint8_t *answer, size_t n)
{
    struct tcp_waiting *waiting = container_of(asker, struct tcp_waiting, asker);
    struct connection *c = waiting->owner;
    tcp_waiting_free(waiting);
    connection_touch(c);
    assert(c->owner->arena_len == 0);
    if (n != 0) {
        memcpy(c->owner->arena + FRAME_HEADER, answer, n);
        arena_take(c->owner, n);
        arena_flush(c);
    }
    if (c->paused && c->state != CONNECTION_CLOSING) {
        c->paused = false;
        connection_resume(c);
    } else if (c->state == CONNECTION_ENDED) {
        connection_end(c);
    }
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
    const size_t size =
        sizeof(struct tcp_waiting) + n + request->token.len + request->definition.len;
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
    request->translates = message.translates;
    return true;
}

/* Answer one message into the arena, or let it wait for a recursor. False: it is not a query, and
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
    uint8_t *at = tcp->arena + tcp->arena_len + FRAME_HEADER;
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
    switch (dns_respond(tcp->responder, &request, at, &len)) {
        case DNS_SILENT:
            return false;
        case DNS_ANSWERED:
            break;
        case DNS_RELAYED:
            len = connection_relay_frame(c, &request, at);
            break;
    }
    if (len != 0) {
        arena_take(tcp, len);
    }
    return true;
}

/* Answer all complete frames in the buffer, unless choked on the way; keep the rest. */
static void connection_answer_frames(struct connection *c)
{
    struct dns_tcp *tcp = c->owner;
    size_t at = 0;
    bool sane = true;
    uint32_t now = (uint32_t)(clock_wall_ns() / 1000000000);
    assert(tcp->arena_len == 0);
    dns_responder_sync(tcp->responder);
    while (sane && !connection_is_choked(c) && c->state != CONNECTION_CLOSING &&
           c->fill - at >= FRAME_HEADER) {
        size_t n = (size_t)c->in[at] << 8 | c->in[at + 1];
        if (n > QUERY_MAX) {
            tcp->responder->stats.malformed++;
            sane = false;
            break;
        }
        if (c->fill - at - FRAME_HEADER < n) {
            break;
        }
        sane = connection_answer_frame(c, c->in + at + FRAME_HEADER, n, now);
        at += FRAME_HEADER + n;
        if (ARENA_SIZE - tcp->arena_len < ANSWER_MAX) {
            arena_flush(c);
        }
    }
    memmove(c->in, c->in + at, c->fill - at);
    c->fill -= at;
    if (c->state == CONNECTION_CLOSING) {
        tcp->arena_len = 0;
        return;
    }
    arena_flush(c);
    if (!sane) {
        connection_close(c);
    }
}

/* Decrypt from `raw` into the buffer as much as it has room for. False: there is nothing more, or
 * the session has ended. */
static bool connection_decrypt(struct connection *c)
{
    struct slice raw = slice_of(c->raw.p + c->raw_at, c->raw.len - c->raw_at);
    int n = tls_read(c->tls, &raw, (char *)c->in + c->fill, sizeof(c->in) - c->fill,
                     &c->owner->sealed, NULL);
    c->raw_at = c->raw.len - raw.len;
    if (c->owner->sealed.len > 0) { /* of the handshake, or why there is none */
        connection_write(c, buf_slice(&c->owner->sealed));
        buf_reset(&c->owner->sealed);
    }
    c->fill += n > 0 ? (size_t)n : 0;
    if (n == E_EOF && c->state != CONNECTION_CLOSING) {
        connection_end(c);
    } else if (n <= 0 && n != E_AGAIN && c->state != CONNECTION_CLOSING) {
        connection_close(c);
    }
    return n > 0 && c->state != CONNECTION_CLOSING;
}

/* Answer all queries that have come, or as many as go out before the connection is choked. */
static void connection_answer_queries(struct connection *c)
{
    connection_answer_frames(c);
    while (c->tls != NULL && c->state != CONNECTION_CLOSING && !connection_is_choked(c) &&
           connection_decrypt(c)) {
        connection_answer_frames(c);
    }
}

/* ---- connections ---- */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    struct connection *c = container_of((uv_tcp_t *)handle, struct connection, tcp);
    (void)suggested; /* the buffer is our own */
    if (c->tls != NULL) {
        c->raw_at = 0;
        buf_reset(&c->raw);
        char *room = buf_reserve(&c->raw, sizeof(c->in));
        *buf = uv_buf_init(room, room == NULL ? 0 : sizeof(c->in));
        return;
    }
    *buf = uv_buf_init((char *)c->in + c->fill, (unsigned)(sizeof(c->in) - c->fill));
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buf)
{
    struct connection *c = container_of((uv_tcp_t *)stream, struct connection, tcp);
    (void)buf; /* it is c->in */
    if (n == 0) {
        return; /* EAGAIN */
    }
    if (n == UV_EOF) {
        (void)uv_read_stop(stream); /* never fails */
        connection_end(c);
        return;
    }
    if (n < 0) {
        connection_close(c);
        return;
    }
    if (c->tls != NULL) {
        c->raw.len = (size_t)n;
    } else {
        c->fill += (size_t)n;
    }
    /* The bytes of a handshake do not count as activity: it has DNS_TCP_IDLE_MS in all. */
    if (c->tls == NULL || tls_ready(c->tls)) {
        connection_touch(c);
    }
    connection_answer_queries(c);
    if (c->state == CONNECTION_OPEN && connection_is_choked(c)) {
        (void)uv_read_stop(stream); /* never fails; on_written() starts again */
    }
}

/* Is its descriptor one of the last, which are kept for the log, the state and probes? */
static bool connection_is_one_too_many(const struct connection *c)
{
    const unsigned max = c->owner->responder->zone.options.files_max;
    uv_os_fd_t fd;
    return max != 0 && uv_fileno((const uv_handle_t *)&c->tcp, &fd) == 0 && (unsigned)fd >= max;
}

/* NULL: there is no memory. */
static struct connection *connection_new(struct dns_tcp *tcp)
{
    struct connection *c = calloc(1, sizeof(*c));
    if (c == NULL || (tcp->tls != NULL && tls_new(&c->tls, tcp->tls, TLS_SERVER, NULL) != 0) ||
        uv_tcp_init(tcp->listener.loop, &c->tcp) != 0) {
        tls_conn_free(c == NULL ? NULL : c->tls);
        free(c);
        return NULL;
    }
    return c;
}

static void connection_enlist(struct dns_tcp *tcp, struct connection *c)
{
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
    if (uv_tcp_getpeername(&c->tcp, (struct sockaddr *)&c->from, &size) != 0) {
        c->from.ss_family = AF_INET; /* it has closed already: any address will do */
    }
}

int dns_tcp_adopt(struct dns_tcp *tcp, struct reg_tunnel *tunnel)
{
    if (tcp->n_connections == DNS_TCP_TUNNELS_MAX) {
        return E_FULL;
    }
    struct connection *c = connection_new(tcp);
    if (c == NULL) {
        return E_NOMEM;
    }
    connection_enlist(tcp, c);
    if (uv_tcp_open(&c->tcp, tunnel->fd) != 0) {
        connection_close(c);
        return E_IO;
    }
    c->tunnel = tunnel;
    c->tls = tunnel->tls;
    connection_find_peer(c);
    if (uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read) != 0) {
        connection_close(c);
    }
    return 0;
}

static void connection_accept(struct dns_tcp *tcp)
{
    uv_stream_t *listener = (uv_stream_t *)&tcp->listener;
    struct connection *c = connection_new(tcp);
    if (c == NULL) {
        log_warn("dns", "Cannot accept a TCP connection: error=out of memory");
        tcp->one_waits = true;
        return;
    }
    if (tcp->n_connections == DNS_TCP_CONNECTIONS_MAX) {
        connection_close(container_of(tcp->connections.next, struct connection, link));
    }
    connection_enlist(tcp, c);
    if (uv_accept(listener, (uv_stream_t *)&c->tcp) != 0 ||
        uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read) != 0) {
        connection_close(c);
        return;
    }
    if (connection_is_one_too_many(c)) {
        connection_close(container_of(tcp->connections.next, struct connection, link));
        if (c->state == CONNECTION_CLOSING) {
            return;
        }
    }
    (void)uv_tcp_nodelay(&c->tcp, 1); /* only slower without */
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
