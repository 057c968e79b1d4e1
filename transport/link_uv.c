/*                connected, hands shaken
 *   CONNECTING ────────────► OPEN ──► ENDED      EOF, reset, a frame that does not hold
 *       │                      │        │
 *       └──────► ENDED         └────────┴──► CLOSING ──► CLOSED
 *
 * Two buffers for sending: one is with libuv while the other collects, so that whatever is queued
 * during a write goes out as one. With TLS it is encrypted when its turn comes. A failed write is
 * not reported when it happens: the read side then sees the reset, and before it what the other
 * side had said (a REFUSED, for example). */
#include "transport/link_uv.h"

#include <assert.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/list.h"

enum {
    READ_SIZE = 64 * 1024,
    LEAN_READ_SIZE = 16 * 1024,
    PLAIN_ROOM = 16 * 1024, /* a record of TLS */
    KEEP = 1024 * 1024,     /* a buffer above this is freed when it is empty */
    KEEPALIVE_S = 15
};

/* ---- beginning and end ---- */

static void end(struct link *l, int status, int uv_error)
{
    assert(l->state == LINK_CONNECTING || l->state == LINK_OPEN);
    (void)uv_read_stop((uv_stream_t *)&l->tcp); /* always succeeds */
    l->state = LINK_ENDED;
    if (status != E_EOF) {  /* a failed write has consumed the error, and has stored it */
        l->sys = -uv_error; /* libuv's codes are negated errnos on Unix */
    }
    l->writable = status == E_PROTO || status == E_UNSUPPORTED || status == E_DENIED;
    l->on->end(l, status); /* may close us */
}

/* Frees @b if it is empty and larger than the link keeps. */
static void link_trim(const struct link *l, struct buf *b)
{
    if (b->len == 0 && buf_ok(b) && (l->lean || b->cap > KEEP)) {
        buf_fini(b);
    }
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *b)
{
    struct link *l = container_of(handle, struct link, tcp);
    const unsigned size = l->lean ? LEAN_READ_SIZE : READ_SIZE;
    (void)suggested;
    if (l->peeking) {
        *b = uv_buf_init(NULL, 0); /* libuv then calls on_read() without reading */
        return;
    }
    if (l->preamble > 0) {
        const size_t missing = l->preamble - l->in.len;
        char *rest = buf_reserve(&l->in, missing);
        *b = uv_buf_init(rest, rest == NULL ? 0 : (unsigned)missing);
        return;
    }
    if (l->tls != NULL) {
        buf_reset(&l->raw);
        char *raw = buf_reserve(&l->raw, size);
        *b = uv_buf_init(raw, raw == NULL ? 0 : size);
        return;
    }
    /* What the frame lacks, but no more than has come already: a promise takes no memory. */
    size_t lacking = l->need > l->in.len + size ? l->need - l->in.len : size;
    size_t room = l->in.len > size ? l->in.len : size;
    room = lacking < room ? lacking : room;
    char *to = buf_reserve(&l->in, room);
    *b = uv_buf_init(to, to == NULL ? 0 : (unsigned)(l->in.cap - l->in.len));
}

/* Hand the complete frames on and keep the rest. */
static void dispatch(struct link *l)
{
    assert(!l->dispatching);
    size_t at = 0;
    int rc = 0;
    l->dispatching = true;
    l->need = FRAME_HEADER;
    const struct tls *tls = l->tls;
    while (rc == 0 && l->state == LINK_OPEN && !l->paused && at < l->in.len) {
        uint8_t type;
        struct slice payload;
        size_t used = 0;
        rc = frame_decode(slice_of(l->in.p + at, l->in.len - at), l->frame_max, &type, &payload,
                          &used);
        if (rc == 0) {
            at += used;
            l->delivered = at;
            l->got_frame = true;
            l->on->frame(l, type, payload); /* may pause, close or encrypt us */
            /* What came in the clear must never pass for what comes encrypted. */
            rc = l->tls != tls && at < l->in.len ? E_PROTO : 0;
        } else if (rc == E_AGAIN) {
            l->need = used;
        }
    }
    l->dispatching = false;
    l->delivered = 0;
    if (l->state != LINK_OPEN) {
        return;
    }
    if (at > 0) {
        memmove(l->in.p, l->in.p + at, l->in.len - at);
        l->in.len -= at;
        link_trim(l, &l->in);
    }
    if (rc != 0 && rc != E_AGAIN) {
        end(l, rc, 0); /* our last touch */
    }
}

/* ---- TLS ---- */

static void flush(struct link *l);

/* What was read was encrypted, after all. */
static void take_as_sealed(struct link *l)
{
    struct buf none = l->raw;
    l->raw = l->in;
    l->in = none;
}

/* The first byte is here: what is spoken? 0, or why it is not taken. */
static int decide(struct link *l)
{
    struct tls_rules rules = {false, false, false};
    const bool sealed = l->in.p[0] == TLS_FIRST_BYTE;
    l->decided = true;
    if (l->expects) {
        if (sealed) {
            take_as_sealed(l);
            l->state = LINK_CONNECTING;
        }
        return sealed ? tls_new_shared(&l->tls, TLS_SERVER, l->secret) : 0;
    }
    if (l->identity != NULL) {
        rules = tls_identity_rules(l->identity);
    }
    if (!sealed) {
        return !rules.demands ? 0
                              : err_set(&l->why, E_DENIED,
                                        "the peer does not use TLS, which "
                                        "tls.internal_rpc.verify_incoming requires");
    }
    if (!rules.accepts) {
        return err_set(
            &l->why, E_PROTO,
            "the peer uses TLS, but this server has no certificate (tls.internal_rpc.cert_file)");
    }
    take_as_sealed(l);
    return tls_new(&l->tls, l->identity, TLS_SERVER, NULL);
}

/* Decrypt what was read, behind what is there already. 0, or why the session is over. */
static int decrypt(struct link *l)
{
    struct slice raw = buf_slice(&l->raw);
    int n;
    do { /* the bytes of one read bound it */
        char *to = buf_reserve(&l->in, PLAIN_ROOM);
        n = to == NULL ? E_NOMEM
                       : tls_read(l->tls, &raw, to, l->in.cap - l->in.len, &l->sealed, &l->why);
        l->in.len += n > 0 ? (size_t)n : 0;
    } while (n > 0);
    flush(l); /* what belongs to the handshake, or says why it failed */
    return n == E_AGAIN ? 0 : n;
}

/* A session that is over cannot carry a last word. */
static void end_tls(struct link *l, int status)
{
    l->broken = E_CONN;
    end(l, status, 0);
}

static void opened(struct link *l)
{
    l->state = LINK_OPEN;
    l->writable = true;
    l->on->open(l); /* may close us */
}

/* Encrypted bytes have come, or it is on us to begin. */
static void on_sealed(struct link *l)
{
    int rc = decrypt(l);
    if (l->state == LINK_CONNECTING && tls_ready(l->tls)) {
        opened(l);
    }
    if (l->state == LINK_OPEN && l->in.len > 0) {
        dispatch(l);
    }
    if (rc != 0 && (l->state == LINK_OPEN || l->state == LINK_CONNECTING)) {
        end_tls(l, rc); /* our last touch */
    }
}

/* ---- reading ---- */

static void link_peek(struct link *l)
{
    char first[LINK_PEEK];
    const ssize_t n = recv(link_socket(l), first, sizeof first, MSG_PEEK);
    l->peeking = false;
    if (n > 0) { /* the next read reports an error or the end */
        l->on->peeked(l, slice_of(first, (size_t)n));
    }
}

static void link_deliver_preamble(struct link *l)
{
    if (l->in.len < l->preamble) {
        return;
    }
    struct buf bytes = l->in;
    l->in = (struct buf)BUF_INIT;
    l->preamble = 0;
    l->on->preamble(l, buf_slice(&bytes)); /* may close us */
    buf_fini(&bytes);
}

static void link_received(struct link *l, ssize_t n)
{
    if (n == UV_ENOBUFS) {
        end(l, E_NOMEM, 0);
        return;
    }
    if (n < 0) {
        end(l, n == UV_EOF ? E_EOF : E_CONN, n == UV_EOF ? 0 : (int)n);
        return;
    }
    if (n == 0) {
        return;
    }
    struct buf *to = l->tls != NULL ? &l->raw : &l->in;
    to->len += (size_t)n;
    if (l->preamble > 0) {
        link_deliver_preamble(l);
        return;
    }
    int rc = l->decided ? 0 : decide(l);
    if (rc != 0) {
        end(l, rc, 0);
    } else if (l->tls != NULL) {
        on_sealed(l);
    } else {
        dispatch(l);
    }
}

static void on_read(uv_stream_t *s, ssize_t n, const uv_buf_t *b)
{
    struct link *l = container_of(s, struct link, tcp);
    (void)b;
    if (l->peeking) {
        link_peek(l);
        return;
    }
    l->got_frame = false;
    link_received(l, n);
    /* TLS keeps an incomplete record to itself, so `in` can be empty. */
    const bool is_partial = n > 0 && (l->in.len > 0 || !l->got_frame);
    if (is_partial && l->state == LINK_OPEN && l->on->partial != NULL) {
        l->on->partial(l);
    }
    /* A link that was closed meanwhile keeps its memory until the loop has turned. */
    buf_reset(&l->raw);
    link_trim(l, &l->raw);
    link_trim(l, &l->in);
}

static void init(struct link *l, const struct link_options *o)
{
    *l = (struct link){.on = o->on,
                       .frame_max = FRAME_FIRST_MAX,
                       .queue_max = o->queue_max,
                       .stall_ms = o->stall_ms,
                       .identity = o->tls,
                       .lean = o->lean,
                       .need = FRAME_HEADER};
    (void)uv_tcp_init(o->loop, &l->tcp); /* makes no socket, so nothing can fail */
}

/* Options that only make things better: a system without one of them serves as well. */
static void tune(struct link *l)
{
    (void)uv_tcp_nodelay(&l->tcp, 1);
    (void)uv_tcp_keepalive(&l->tcp, 1, KEEPALIVE_S);
    int fd;
    if (uv_fileno((uv_handle_t *)&l->tcp, &fd) == 0) {
        /* A path that swallows packets ends the connection as one that takes nothing does. */
        (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &l->stall_ms, sizeof l->stall_ms);
    }
}

static void on_connect(uv_connect_t *req, int status)
{
    struct link *l = container_of(req, struct link, connect);
    if (l->state != LINK_CONNECTING) {
        return; /* closed meanwhile */
    }
    if (status == 0) {
        tune(l);
        status = uv_read_start((uv_stream_t *)&l->tcp, on_alloc, on_read);
    }
    if (status != 0) {
        end(l, E_CONN, status);
        return;
    }
    l->decided = true;
    if (l->identity == NULL || !tls_identity_rules(l->identity).dials) {
        opened(l);
        return;
    }
    int rc = tls_new(&l->tls, l->identity, TLS_CLIENT, NULL);
    if (rc != 0) {
        end(l, rc, 0);
    } else {
        on_sealed(l);
    }
}

int link_connect(struct link *l, const struct link_options *o, const struct sockaddr *to)
{
    init(l, o);
    int rc = uv_tcp_connect(&l->connect, &l->tcp, to, on_connect);
    l->state = rc == 0 ? LINK_CONNECTING : LINK_ENDED;
    l->sys = -rc;
    return rc == 0 ? 0 : E_CONN;
}

/* Starts to read from an accepted socket. @rc is libuv's result of attaching it. */
static int link_begin_accepted(struct link *l, int rc)
{
    if (rc == 0) {
        tune(l);
        rc = uv_read_start((uv_stream_t *)&l->tcp, on_alloc, on_read);
    }
    l->state = rc == 0 ? LINK_OPEN : LINK_ENDED;
    l->writable = rc == 0;
    l->sys = -rc;
    return rc == 0 ? 0 : E_CONN;
}

int link_accept(struct link *l, const struct link_options *o, uv_stream_t *server)
{
    init(l, o);
    l->peeking = o->on->peeked != NULL;
    return link_begin_accepted(l, uv_accept(server, (uv_stream_t *)&l->tcp));
}

int link_adopt(struct link *l, const struct link_options *o, int fd)
{
    init(l, o);
    const int rc = uv_tcp_open(&l->tcp, fd);
    if (rc != 0) {
        close(fd);
    }
    return link_begin_accepted(l, rc);
}

int link_socket(const struct link *l)
{
    int fd;
    return uv_fileno((const uv_handle_t *)&l->tcp, &fd) == 0 ? fd : -1;
}

static void on_closed(uv_handle_t *handle)
{
    struct link *l = container_of(handle, struct link, tcp);
    buf_fini(&l->in);
    buf_fini(&l->out);
    buf_fini(&l->sending);
    buf_fini(&l->raw);
    buf_fini(&l->sealed);
    tls_conn_free(l->tls);
    l->state = LINK_CLOSED;
    l->closed(l); /* our last touch */
}

void link_close(struct link *l, void (*closed)(struct link *l))
{
    assert(l->state != LINK_CLOSED);
    assert(l->state != LINK_CLOSING);
    l->state = LINK_CLOSING;
    l->writable = false;
    l->closed = closed;
    uv_close((uv_handle_t *)&l->tcp, on_closed);
}

/* ---- receiving ---- */

void link_limit(struct link *l, size_t max)
{
    assert(max <= FRAME_MAX);
    l->frame_max = max;
}

void link_read_preamble(struct link *l, size_t size)
{
    assert(l->tls == NULL);
    assert(l->in.len == 0);
    l->preamble = size;
    l->decided = true;
}

void link_pause(struct link *l)
{
    l->paused = true;
    if (l->state == LINK_OPEN) {
        (void)uv_read_stop((uv_stream_t *)&l->tcp); /* always succeeds */
    }
}

void link_resume(struct link *l)
{
    l->paused = false;
    if (l->state != LINK_OPEN) {
        return;
    }
    dispatch(l);
    if (l->state == LINK_OPEN && !l->paused) {
        int rc = uv_read_start((uv_stream_t *)&l->tcp, on_alloc, on_read);
        l->broken = rc == 0 ? l->broken : E_CONN;
    }
}

/* ---- sending ---- */

static void on_write(uv_write_t *req, int status)
{
    struct link *l = container_of(req, struct link, write);
    l->writing = false;
    if (l->state != LINK_OPEN && l->state != LINK_CONNECTING) {
        return;
    }
    if (status != 0) {
        l->broken = E_CONN;
        l->sys = -status;
        return;
    }
    l->written += l->sending_len;
    buf_reset(&l->sending);
    link_trim(l, &l->sending);
    flush(l);
    if (l->state == LINK_OPEN) {
        l->on->written(l); /* may close us */
    }
}

/* Encrypt what waits. */
static int seal(struct link *l)
{
    int rc = l->out.len == 0 ? 0 : tls_write(l->tls, buf_slice(&l->out), &l->sealed);
    buf_reset(&l->out);
    link_trim(l, &l->out);
    return rc;
}

static void flush(struct link *l)
{
    if (l->writing || l->broken != 0) {
        return;
    }
    struct buf *from = l->tls != NULL ? &l->sealed : &l->out;
    l->sending_len = l->out.len;
    if (l->tls != NULL && seal(l) != 0) {
        l->broken = E_CONN;
        return;
    }
    if (from->len == 0) {
        return;
    }
    struct buf t = l->sending;
    l->sending = *from;
    *from = t;
    uv_buf_t b = uv_buf_init(l->sending.p, (unsigned)l->sending.len);
    int rc = uv_write(&l->write, (uv_stream_t *)&l->tcp, &b, 1, on_write);
    if (rc != 0) {
        l->broken = E_CONN;
        l->sys = -rc;
        return;
    }
    l->handed += l->sending_len;
    l->taken_ms = clock_mono_ms();
    l->writing = true;
}

/* What was appended to `out` from @at on stays if it is good and within the bound. */
static int queue(struct link *l, size_t at, int failure)
{
    bool failed = !buf_ok(&l->out);
    size_t waiting = (size_t)(l->queued - l->written);
    size_t n = failed ? 0 : l->out.len - at;
    int rc = failed ? failure : n > l->queue_max || waiting > l->queue_max - n ? E_FULL : 0;
    rc = l->writable && l->broken == 0 ? rc : E_CONN;
    if (rc != 0) {
        l->out.len = at;
        l->out.failed = false;
        return rc;
    }
    l->queued += n;
    flush(l);
    return 0;
}

struct buf *link_frame_begin(struct link *l, enum frame_type type, size_t *at)
{
    *at = frame_begin(&l->out, type);
    return &l->out;
}

int link_frame_end(struct link *l, size_t at)
{
    frame_end(&l->out, at);
    return queue(l, at, E_TOOBIG);
}

int link_send(struct link *l, struct slice frames)
{
    size_t at = l->out.len;
    buf_add_slice(&l->out, frames);
    return queue(l, at, E_NOMEM);
}

int link_check(struct link *l, uint64_t now_ms)
{
    if (l->state != LINK_OPEN || l->broken != 0) {
        return l->broken;
    }
    uint64_t taken = l->handed - uv_stream_get_write_queue_size((uv_stream_t *)&l->tcp);
    if (taken != l->taken || l->queued == l->written) {
        l->taken = taken;
        l->taken_ms = now_ms;
    }
    return now_ms >= l->taken_ms + l->stall_ms ? E_TIMEOUT : 0;
}

/* ---- going on encrypted ---- */

int link_encrypt(struct link *l, const uint8_t secret[TLS_SECRET])
{
    struct slice none = slice_of(NULL, 0);
    assert(l->tls == NULL);
    if (l->out.len > 0) {
        return E_BUSY;
    }
    int rc = tls_new_shared(&l->tls, TLS_CLIENT, secret);
    if (rc == 0) { /* the client begins */
        rc = tls_read(l->tls, &none, NULL, 0, &l->sealed, &l->why);
        flush(l);
    }
    return rc == E_AGAIN ? 0 : rc;
}

int link_start_tls(struct link *l, struct tls_identity *identity, enum tls_side side)
{
    struct slice none = slice_of(NULL, 0);
    assert(l->tls == NULL);
    if (l->out.len > 0) {
        return E_BUSY;
    }
    int rc = tls_new(&l->tls, identity, side, NULL);
    if (rc != 0) {
        return rc;
    }
    l->state = LINK_CONNECTING;
    rc = tls_read(l->tls, &none, NULL, 0, &l->sealed, &l->why);
    flush(l);
    return rc == E_AGAIN ? 0 : rc;
}

void link_expect(struct link *l, const uint8_t secret[TLS_SECRET])
{
    assert(l->tls == NULL);
    memcpy(l->secret, secret, sizeof l->secret);
    l->expects = true;
    l->decided = false;
}

/* ---- going on elsewhere ---- */

int link_take(struct link *l, int *fd, struct tls **tls)
{
    if (l->queued != l->written || l->writing || l->in.len > l->delivered) {
        return E_BUSY;
    }
    int own;
    if (uv_fileno((uv_handle_t *)&l->tcp, &own) != 0) {
        return E_IO;
    }
    int copy = fcntl(own, F_DUPFD_CLOEXEC, 0);
    int flags = copy < 0 ? -1 : fcntl(copy, F_GETFL);
    if (flags < 0 || fcntl(copy, F_SETFL, flags & ~O_NONBLOCK) != 0) {
        if (copy >= 0) {
            close(copy);
        }
        return E_IO;
    }
    /* Whoever goes on has deadlines of its own. */
    (void)setsockopt(copy, IPPROTO_TCP, TCP_USER_TIMEOUT, &(unsigned){0}, sizeof(unsigned));
    *fd = copy;
    *tls = l->tls;
    l->tls = NULL;
    return 0;
}
