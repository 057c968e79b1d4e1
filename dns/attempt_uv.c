/* An attempt has two handles, a timer and a socket, and is freed when both are closed. A datagram
 * that does not belong to the question is ignored, since anybody may send one. Over TCP such an
 * answer ends the attempt. */
#include "dns/attempt_uv.h"

#include <assert.h>
#include <stdlib.h>

#include "base/list.h"
#include "dns/forward/dns_frame.h"
#include "dns/recursors.h"

struct dns_attempt {
    struct dns_attempts *owner;
    uv_timer_t timer;
    union {
        uv_udp_t udp;
        struct stream stream;
    } u;
    bool is_tcp;
    unsigned n_handles;
    void (*cb)(void *arg, const uint8_t *reply, size_t n);
    void *arg;
    size_t n_msg;
    uint8_t msg[DNS_UPSTREAM_QUERY_MAX];
};

static void attempt_release(struct dns_attempt *attempt)
{
    if (--attempt->n_handles > 0) {
        return;
    }
    struct dns_attempts *as = attempt->owner;
    free(attempt);
    assert(as->n_open > 0);
    if (--as->n_open == 0) {
        as->on_last(as); /* our last touch: it may free the owner */
    }
}

static void on_closed(uv_handle_t *handle)
{
    attempt_release(handle->data);
}

void dns_attempt_drop(struct dns_attempt *attempt)
{
    uv_close((uv_handle_t *)&attempt->timer, on_closed);
    if (attempt->is_tcp) {
        stream_close(&attempt->u.stream);
    } else {
        uv_close((uv_handle_t *)&attempt->u.udp, on_closed);
    }
}

/* Give @reply to the owner, or NULL when there is none. */
static void attempt_finish(struct dns_attempt *attempt, const uint8_t *reply, size_t n)
{
    void (*cb)(void *, const uint8_t *, size_t) = attempt->cb;
    void *arg = attempt->arg;
    dns_attempt_drop(attempt);
    cb(arg, reply, n);
}

static void on_timer(uv_timer_t *timer)
{
    attempt_finish(container_of(timer, struct dns_attempt, timer), NULL, 0);
}

static bool attempt_reply_matches(const struct dns_attempt *attempt, const uint8_t *p, size_t n)
{
    return dns_reply_matches(attempt->msg, attempt->n_msg, p, n);
}

/* ---- UDP ---- */

static void on_udp_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    struct dns_attempt *attempt = handle->data;
    (void)suggested; /* no datagram is larger than our buffer */
    *buf = uv_buf_init((char *)attempt->owner->in, sizeof(attempt->owner->in));
}

static void on_udp(uv_udp_t *udp,
                   ssize_t n,
                   const uv_buf_t *buf,
                   const struct sockaddr *from,
                   unsigned flags)
{
    struct dns_attempt *attempt = udp->data;
    if (n < 0) {
        attempt_finish(attempt, NULL, 0); /* the recursor's machine says that nobody listens */
        return;
    }
    if (from == NULL || (flags & UV_UDP_PARTIAL) != 0) {
        return; /* nothing to read, or cut */
    }
    const uint8_t *p = (const uint8_t *)buf->base;
    if (attempt_reply_matches(attempt, p, (size_t)n)) {
        attempt_finish(attempt, p, (size_t)n);
    }
}

/* Returns libuv's error, below 0. */
static int attempt_udp_begin(struct dns_attempt *attempt, const struct sockaddr_storage *to)
{
    uv_buf_t buf = uv_buf_init((char *)attempt->msg, (unsigned)attempt->n_msg);
    attempt->u.udp.data = attempt;
    int rc = uv_udp_connect(&attempt->u.udp, (const struct sockaddr *)to);
    if (rc != 0) {
        return rc;
    }
    rc = uv_udp_recv_start(&attempt->u.udp, on_udp_alloc, on_udp);
    if (rc != 0) {
        return rc;
    }
    return uv_udp_try_send(&attempt->u.udp, &buf, 1, NULL);
}

/* ---- TCP ---- */

static void attempt_on_connected(struct stream *stream)
{
    const struct dns_attempt *attempt = container_of(stream, struct dns_attempt, u.stream);
    dns_frame_add(stream, slice_of((const char *)attempt->msg, attempt->n_msg), slice_of(NULL, 0));
    stream_flush(stream, STREAM_NOTIFY_IF_DELAYED);
}

static void attempt_on_data(struct stream *stream)
{
    struct dns_attempt *attempt = container_of(stream, struct dns_attempt, u.stream);
    struct slice message;
    if (dns_frame_take(stream, DNS_MESSAGE_MAX, &message) == 0) {
        const uint8_t *reply = (const uint8_t *)message.p;
        const bool matches = attempt_reply_matches(attempt, reply, message.len);
        attempt_finish(attempt, matches ? reply : NULL, matches ? message.len : 0);
    }
}

static void attempt_on_ended(struct stream *stream, int status)
{
    (void)status;
    attempt_finish(container_of(stream, struct dns_attempt, u.stream), NULL, 0);
}

static void attempt_on_closed(struct stream *stream)
{
    attempt_release(container_of(stream, struct dns_attempt, u.stream));
}

static int attempt_tcp_begin(struct dns_attempt *attempt, const struct sockaddr_storage *to)
{
    static const struct stream_type type = {.read_size = 4096,
                                            .opened = attempt_on_connected,
                                            .data = attempt_on_data,
                                            .ended = attempt_on_ended,
                                            .closed = attempt_on_closed};
    stream_init(&attempt->u.stream, attempt->owner->loop, NULL, &type);
    return stream_connect(&attempt->u.stream, (const struct sockaddr *)to);
}

/* ---- begin ---- */

int dns_attempt_start(struct dns_attempt **out,
                      struct dns_attempts *as,
                      const struct dns_attempt_options *options,
                      void (*cb)(void *arg, const uint8_t *reply, size_t n),
                      void *arg)
{
    const size_t n = options->n;
    const bool tcp = options->transport == DNS_TCP;
    assert(n >= DNS_HEADER_SIZE && n <= DNS_UPSTREAM_QUERY_MAX);
    struct dns_attempt *attempt = calloc(1, sizeof(*attempt));
    if (attempt == NULL) {
        return E_NOMEM;
    }
    attempt->owner = as;
    attempt->cb = cb;
    attempt->arg = arg;
    attempt->n_msg = n;
    attempt->is_tcp = tcp;
    memcpy(attempt->msg, options->msg, n);
    if (!tcp && uv_udp_init(as->loop, &attempt->u.udp) != 0) {
        free(attempt);
        return E_NOMEM;
    }
    (void)uv_timer_init(as->loop, &attempt->timer); /* never fails */
    attempt->timer.data = attempt;
    attempt->n_handles = 2;
    as->n_open++;
    const int rc =
        tcp ? attempt_tcp_begin(attempt, options->to) : attempt_udp_begin(attempt, options->to);
    if (rc < 0) {
        dns_attempt_drop(attempt);
        return E_CONN;
    }
    /* With a callback it cannot fail. */
    (void)uv_timer_start(&attempt->timer, on_timer, options->timeout_ms, 0);
    *out = attempt;
    return 0;
}
