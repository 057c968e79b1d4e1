/*   CLOSED ──► RESOLVING ──► CONNECTING ──► TUNNEL ──► HANDSHAKE ──► OPEN
 *                             ▲        │
 *                             └────────┘ the next address
 *
 * An IP address skips RESOLVING. TUNNEL is for proxies only, HANDSHAKE for TLS only. A connection
 * may end in each of these states (ENDED), and be closed in every state (CLOSING, then CLOSED).
 *
 * The one timer has two uses: it is the deadline (while connecting, that of one address), and it
 * reports ends that are found inside a call of the owner. All connections read into the loop's one
 * buffer, once in a turn of the loop, and use up what came before the callback returns. A failed
 * write is not reported: reading then meets the reset, and before it what the peer had said. */
#include "healthcheck/probes/conn_uv.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "base/list.h"
#include "base/net/url.h"
#include "healthcheck/probes/http_request.h"

/* The shortest time one of several addresses gets to answer (Go's dialSerial). */
#define ATTEMPT_MIN_NS ((uint64_t)2000000000)
/* A name with addresses of both families is tried in haste first: often one of them leads nowhere
 * from here. After this time Go tries the other one beside it. */
#define HASTE_NS ((uint64_t)300000000)

static void conn_try_next_address(struct hc_conn *c, int status);
static void on_connected(struct hc_conn *c);

void hc_conn_errno_text(char *out, size_t size, int uv_error)
{
    const char *s = strerrordesc_np(-uv_error); /* libuv's codes are negated errnos on Unix */
    (void)snprintf(out, size, "%s", s != NULL ? s : uv_strerror(uv_error));
    out[0] = slice_lower(out[0]);
}

/* Classifies the end @status of a connection in its current state. */
static enum hc_cause conn_cause(const struct hc_conn *c, int status)
{
    if (c->state == HC_CONN_TUNNEL) {
        return HC_CAUSE_UNREACHED;
    }
    const bool connected = c->state == HC_CONN_HANDSHAKE || c->state == HC_CONN_OPEN;
    if (connected && (status == E_EOF || status == E_PROTO)) {
        return HC_CAUSE_TARGET;
    }
    const bool refused = status == E_CONN && c->refused && (connected || !c->gave_up);
    return refused || (connected && status == E_DENIED) ? HC_CAUSE_REJECTED : HC_CAUSE_UNREACHED;
}

/* It is over by itself: tell the owner, who still has to close it. */
static void conn_end(struct hc_conn *c, int status)
{
    assert(c->state != HC_CONN_ENDED && c->state != HC_CONN_CLOSING);
    assert(c->state != HC_CONN_CLOSED);
    hc_schedule_clear(&c->loop->schedule, &c->timer);
    hc_lookup_cancel(&c->lookup);
    hc_socket_close(c->socket);
    c->socket = NULL;
    c->cause = conn_cause(c, status);
    c->was_dropped = c->cause != HC_CAUSE_UNREACHED && (status == E_CONN || status == E_EOF);
    c->state = HC_CONN_ENDED;
    c->on_end(c, status); /* may close us */
}

/* Bytes may be sent now. */
static void conn_open(struct hc_conn *c)
{
    assert(c->state != HC_CONN_OPEN); /* on_open comes once */
    assert(c->pending == 0);
    c->state = HC_CONN_OPEN;
    c->on_open(c); /* may close us */
}

/* Report the end @status on the next turn of the loop. */
static void conn_end_later(struct hc_conn *c, int status)
{
    if (c->pending == 0) {
        c->pending = status;
        hc_schedule_set(&c->loop->schedule, &c->timer, 0);
    }
}

/* One address did not answer: keep the first error, as Go does. */
static void conn_note_failure(struct hc_conn *c, int status, const char *what)
{
    char where[SOCKADDR_TEXT_SIZE];
    sockaddr_format(&c->addrs.a[c->next_addr - 1], where);
    if (c->next_addr == 1) {
        (void)err_set(&c->error, status, "dial tcp %s: %s", where, what);
    }
}

static void conn_note_errno(struct hc_conn *c, int error)
{
    char why[128];
    char text[160];
    hc_conn_errno_text(why, sizeof why, -error);
    (void)snprintf(text, sizeof text, "connect: %s", why);
    c->refused = c->refused || error == ECONNREFUSED;
    conn_note_failure(c, E_CONN, text);
}

static void on_timer(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc_conn *c = container_of(timer, struct hc_conn, timer);
    if (c->state == HC_CONN_CLOSING) {
        c->state = HC_CONN_CLOSED;
        c->closed(c); /* our last touch */
        return;
    }
    if (c->pending != 0) {
        conn_end(c, c->pending);
        return;
    }
    if (c->state == HC_CONN_CONNECTING && c->socket->connected == 0) {
        on_connected(c); /* hc_socket_open() has completed the connection */
        return;
    }
    uint64_t owed = hc_schedule_owed(&c->loop->schedule, &c->lost_mark);
    if (owed > 0) { /* this thread stood still: the answer may wait unread */
        c->deadline_ns += owed;
        hc_schedule_set(&c->loop->schedule, timer, now_ns + owed);
        return;
    }
    assert(c->state != HC_CONN_CLOSED);
    assert(c->state != HC_CONN_ENDED);
    switch (c->state) {
        case HC_CONN_RESOLVING:
            (void)err_set(&c->error, E_TIMEOUT, "dial tcp: lookup %.*s: i/o timeout",
                          (int)c->host.len, c->host.p);
            break;
        case HC_CONN_CONNECTING:
            conn_note_failure(c, E_TIMEOUT, "i/o timeout");
            c->gave_up = true;
            conn_try_next_address(c, E_TIMEOUT);
            return;
        case HC_CONN_TUNNEL:
        case HC_CONN_HANDSHAKE:
            (void)err_set(&c->error, E_TIMEOUT, "context deadline exceeded");
            break;
        case HC_CONN_OPEN:
            (void)err_set(&c->error, E_TIMEOUT, "i/o timeout");
            break;
        case HC_CONN_CLOSED:
        case HC_CONN_ENDED:
        case HC_CONN_CLOSING:
            break; /* see the asserts above */
    }
    conn_end(c, E_TIMEOUT);
}

static bool conn_is_open(const struct hc_conn *c)
{
    return c->state == HC_CONN_OPEN && c->pending == 0;
}

/* Write as much of c->out as the socket takes; the rest follows when it takes more. */
static void conn_send_pending(struct hc_conn *c)
{
    struct hc_socket *sock = c->socket;
    if (!buf_ok(&c->out)) {
        (void)err_set(&c->error, E_NOMEM, "%s", err_text(E_NOMEM));
        conn_end_later(c, E_NOMEM);
        return;
    }
    while (c->out.len > 0) { /* each turn takes bytes out, or ends */
        ssize_t n = send(sock->fd, c->out.p, c->out.len, MSG_NOSIGNAL);
        if (n < 0 && errno == EAGAIN) {
            hc_socket_watch(sock, UV_READABLE | UV_WRITABLE);
            return;
        }
        size_t gone = n < 0 ? c->out.len : (size_t)n; /* an error shows in the next read */
        memmove(c->out.p, c->out.p + gone, c->out.len - gone);
        c->out.len -= gone;
    }
    hc_socket_watch(sock, UV_READABLE);
}

/* "read tcp local->remote: read: why" into c->error. */
static void conn_note_read_error(struct hc_conn *c, int error)
{
    union hc_addr addr;
    socklen_t n = sizeof addr;
    char why[128];
    char local[SOCKADDR_TEXT_SIZE] = "";
    char remote[SOCKADDR_TEXT_SIZE];
    if (getsockname(c->socket->fd, &addr.any, &n) == 0) {
        sockaddr_format(&addr, local);
    }
    sockaddr_format(&c->socket->to, remote);
    hc_conn_errno_text(why, sizeof why, -error);
    (void)err_set(&c->error, E_CONN, "read tcp %s->%s: read: %s", local, remote, why);
}

/* Pass on what the session can decrypt of @in. The loop ends with the records in @in. */
static void conn_decrypt(struct hc_conn *c, struct slice in)
{
    int n = 1;
    while (n > 0 && conn_is_open(c)) {
        n = tls_read(c->socket->tls, &in, c->loop->plain, HC_PLAIN_SIZE, &c->out, &c->error);
        if (n > 0) {
            c->unread = in;
            c->on_data(c, slice_of(c->loop->plain, (size_t)n));
        }
    }
    if (!conn_is_open(c)) {
        return;
    }
    conn_send_pending(c);
    if (n != E_AGAIN && conn_is_open(c)) {
        if (n == E_EOF) {
            (void)err_set(&c->error, E_EOF, "EOF");
        }
        conn_end(c, n);
    }
}

static void conn_handshake(struct hc_conn *c, struct slice in)
{
    int rc = tls_read(c->socket->tls, &in, NULL, 0, &c->out, &c->error);
    conn_send_pending(c); /* also the alert that tells the peer why we refuse */
    if (rc == E_AGAIN || c->pending != 0) {
        return;
    }
    if (rc < 0) {
        conn_end(c, rc);
        return;
    }
    conn_open(c);
    if (conn_is_open(c)) {
        conn_decrypt(c, in);
    }
}

static int conn_tls_new(struct hc_conn *c)
{
    const struct hc_tls_options *options = &c->tls_options;
    struct tls_identity *identity = hc_loop_tls(c->loop);
    char name[URL_HOST_MAX + 1];
    if (identity == NULL || options->name.len > URL_HOST_MAX) {
        return identity == NULL ? E_NOMEM : E_INVAL;
    }
    memcpy(name, options->name.len == 0 ? "" : options->name.p, options->name.len);
    name[options->name.len] = '\0';
    int rc = tls_new(&c->socket->tls, identity, TLS_CLIENT, name);
    if (rc != 0) {
        return rc;
    }
    if (options->skip_verify) {
        tls_believe(c->socket->tls);
    }
    return options->alpn != NULL ? tls_offer(c->socket->tls, options->alpn) : 0;
}

static void conn_begin_tls(struct hc_conn *c)
{
    int rc = conn_tls_new(c);
    if (rc != 0) {
        (void)err_set(&c->error, rc, "tls: %s", err_text(rc));
        conn_end(c, rc);
        return;
    }
    c->state = HC_CONN_HANDSHAKE;
    conn_handshake(c, slice_of(NULL, 0));
}

/* The bytes go to the target itself from here on, not to a proxy. */
static void conn_begin_talk(struct hc_conn *c)
{
    if (c->use_tls) {
        conn_begin_tls(c);
    } else {
        conn_open(c);
    }
}

/* @data is of the proxy's answer to CONNECT. */
static void conn_read_tunnel(struct hc_conn *c, struct slice data)
{
    buf_add_slice(&c->head, data);
    int rc = hc_http_connected(buf_slice(&c->head), &c->error);
    if (rc == 0) {
        /* What follows the head is dropped: in TLS the client speaks first, so it is not the
         * target's. */
        conn_begin_talk(c);
    } else if (rc != E_AGAIN || !buf_ok(&c->head)) {
        conn_end(c, E_PROTO);
    }
}

static void on_bytes(struct hc_conn *c, struct slice data)
{
    if (c->state == HC_CONN_TUNNEL) {
        conn_read_tunnel(c, data);
    } else if (c->socket->tls == NULL) {
        c->on_data(c, data);
    } else if (c->state == HC_CONN_HANDSHAKE) {
        conn_handshake(c, data);
    } else {
        conn_decrypt(c, data);
    }
}

static void on_readable(struct hc_conn *c)
{
    ssize_t n = recv(c->socket->fd, c->loop->read, HC_READ_SIZE, 0);
    if (n > 0) {
        hc_socket_watch(c->socket, c->socket->events | UV_READABLE); /* an error ends watching */
        on_bytes(c, slice_of(c->loop->read, (size_t)n));
    } else if (n == 0) {
        (void)err_set(&c->error, E_EOF, "EOF");
        conn_end(c, E_EOF);
    } else if (errno != EAGAIN) {
        c->refused = errno == ECONNRESET;
        conn_note_read_error(c, errno);
        conn_end(c, E_CONN);
    }
}

static void on_connected(struct hc_conn *c)
{
    c->connected_ns = hc_loop_now();
    hc_schedule_set(&c->loop->schedule, &c->timer, c->deadline_ns);
    hc_socket_watch(c->socket, UV_READABLE);
    if (c->head.len == 0) {
        conn_begin_talk(c);
        return;
    }
    c->state = HC_CONN_TUNNEL;
    buf_add_slice(&c->out, buf_slice(&c->head));
    buf_reset(&c->head);
    conn_send_pending(c);
}

static void on_ready(void *user, int events)
{
    struct hc_conn *c = user;
    if (c->pending != 0) {
        return;
    }
    if (c->state == HC_CONN_CONNECTING) {
        if (c->socket->connected != 0) {
            conn_note_errno(c, c->socket->connected);
            conn_try_next_address(c, E_CONN);
        } else {
            on_connected(c);
        }
        return;
    }
    if (events & UV_WRITABLE) {
        conn_send_pending(c);
    }
    if ((events & UV_READABLE) && c->pending == 0) {
        on_readable(c);
    }
}

/* Let the families take turns, beginning with that of the first address. False: there is only one.
 */
static bool addrs_interleave(struct hc_addrs *addrs)
{
    bool both = false;
    for (unsigned i = 1; i < addrs->n; i++) {
        unsigned next = i;
        while (next < addrs->n && addrs->a[next].any.sa_family == addrs->a[i - 1].any.sa_family) {
            next++;
        }
        if (next == addrs->n) {
            return both;
        }
        both = true;
        union hc_addr moved = addrs->a[next];
        memmove(&addrs->a[i + 1], &addrs->a[i], (next - i) * sizeof moved);
        addrs->a[i] = moved;
    }
    return both;
}

/* How long the next address may take: an equal share of the time that is left. */
static uint64_t conn_share_ns(const struct hc_conn *c, uint64_t left)
{
    uint64_t share = left / (c->addrs.n - c->next_addr);
    uint64_t least = c->haste ? HASTE_NS : ATTEMPT_MIN_NS;
    if (c->haste || share < least) {
        share = left < least ? left : least;
    }
    return share;
}

/* Connect to the next address of the name. When none is left, the connection ends with @status, the
 * failure of the last one; but those that were given up in haste get another try. */
static void conn_try_next_address(struct hc_conn *c, int status)
{
    hc_socket_close(c->socket);
    c->socket = NULL;
    uint64_t now = hc_loop_now();
    uint64_t left = c->deadline_ns > now ? c->deadline_ns - now : 0;
    if (c->next_addr == c->addrs.n && c->haste && c->gave_up && left > 0) {
        c->haste = false;
        c->next_addr = 0;
    }
    while (c->next_addr < c->addrs.n && (left > 0 || c->next_addr == 0)) {
        uint64_t share = conn_share_ns(c, left);
        int rc = hc_socket_open(&c->socket, c->loop, &c->addrs.a[c->next_addr++]);
        if (rc == 0) {
            c->state = HC_CONN_CONNECTING;
            c->socket->ready = on_ready;
            c->socket->user = c;
            if (c->socket->connected != 0) {
                hc_socket_watch(c->socket, UV_WRITABLE);
            }
            hc_schedule_set(&c->loop->schedule, &c->timer,
                            c->socket->connected != 0 ? now + share : 0);
            return;
        }
        conn_note_errno(c, -rc);
        status = E_CONN;
    }
    conn_end_later(c, status);
}

static void on_lookup(struct hc_lookup *lookup, int status)
{
    struct hc_conn *c = container_of(lookup, struct hc_conn, lookup);
    assert(c->state == HC_CONN_RESOLVING);
    if (status != 0) {
        c->error = lookup->error;
        err_prefix(&c->error, "dial tcp");
        conn_end(c, status);
        return;
    }
    c->addrs = lookup->addrs;
    c->haste = addrs_interleave(&c->addrs);
    conn_try_next_address(c, E_TIMEOUT);
}

void hc_conn_init(struct hc_conn *c, struct hc_loop *loop)
{
    *c = (struct hc_conn){.loop = loop, .state = HC_CONN_CLOSED};
    hc_timer_init(&c->timer, on_timer);
}

void hc_conn_fini(struct hc_conn *c)
{
    assert(c->state == HC_CONN_CLOSED && c->socket == NULL);
    buf_fini(&c->out);
    buf_fini(&c->head);
}

static void conn_buf_reset(struct buf *b, size_t max)
{
    if (b->cap > HC_CONN_KEEP) {
        buf_fini(b);
    }
    buf_reset(b);
    b->max = max;
}

static void conn_look_up(struct hc_conn *c, struct slice zone, uint16_t port)
{
    c->state = HC_CONN_RESOLVING;
    if (hc_addr_literal(c->host, port, &c->addrs)) {
        hc_socket_set_zone(&c->addrs.a[0], zone);
        conn_try_next_address(c, E_TIMEOUT);
        return;
    }
    hc_schedule_set(&c->loop->schedule, &c->timer, c->deadline_ns);
    c->lookup.done = on_lookup;
    int rc = hc_lookup_start(c->loop->resolver, &c->lookup, c->host, port);
    if (rc != 0) {
        (void)err_set(&c->error, rc, "dial tcp: lookup %.*s: %s", (int)c->host.len, c->host.p,
                      err_text(rc));
        conn_end_later(c, rc);
    }
}

void hc_conn_start(struct hc_conn *c, const struct hc_conn_options *options)
{
    assert(owner_is_here(&c->loop->owner));
    assert(c->state == HC_CONN_CLOSED && c->socket == NULL);
    assert(options->host.len <= URL_HOST_MAX);
    conn_buf_reset(&c->out, HC_CONN_OUT_MAX);
    conn_buf_reset(&c->head, HC_CONN_HEAD_MAX);
    buf_add_slice(&c->head, options->tunnel);
    c->error.text[0] = '\0';
    c->host = options->host;
    c->use_tls = options->use_tls;
    c->tls_options = options->tls;
    c->deadline_ns = options->deadline_ns;
    c->lost_mark = c->loop->schedule.lost_ns;
    c->connected_ns = 0;
    c->pending = 0;
    c->next_addr = 0;
    c->haste = false;
    c->gave_up = false;
    c->refused = false;
    conn_look_up(c, options->zone, options->port);
}

void hc_conn_write(struct hc_conn *c, struct slice s)
{
    assert(c->state == HC_CONN_OPEN);
    if (c->socket->tls == NULL) {
        buf_add_slice(&c->out, s);
    } else if (tls_write(c->socket->tls, s, &c->out) != 0) {
        (void)err_set(&c->error, E_PROTO, "tls: cannot write");
        conn_end_later(c, E_PROTO);
        return;
    }
    conn_send_pending(c);
}

void hc_conn_end_output(struct hc_conn *c)
{
    if (c->out.len == 0) {
        (void)shutdown(c->socket->fd, SHUT_WR); /* an error shows in the next read */
    }
}

void hc_conn_close(struct hc_conn *c, void (*closed)(struct hc_conn *c))
{
    c->closed = closed;
    if (c->state == HC_CONN_CLOSING) {
        return;
    }
    hc_lookup_cancel(&c->lookup);
    hc_socket_close(c->socket);
    c->socket = NULL;
    c->state = HC_CONN_CLOSING;
    hc_schedule_set(&c->loop->schedule, &c->timer, 0);
}

struct hc_watch *hc_conn_keep(struct hc_conn *c, nghttp2_session *session)
{
    struct hc_socket *sock = c->socket;
    if (!conn_is_open(c) || c->out.len > 0) {
        nghttp2_session_del(session);
        return NULL;
    }
    c->socket = NULL;
    return hc_watch_new(sock, session, sock->tls == NULL ? slice_of(NULL, 0) : c->unread);
}

bool hc_conn_is_h2(const struct hc_conn *c)
{
    return c->socket->tls != NULL && tls_speaks(c->socket->tls, "h2");
}
