/* The link handles the events of its stream. Input is a preamble, the first byte of a TLS
 * handshake, or frames. Outgoing frames are encoded directly into the buffer of the stream. */
#include "transport/link_uv.h"

#include <assert.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/list.h"

enum { LINK_KEEPALIVE_S = 15 };

static struct link *link_of_stream(struct stream *stream)
{
    return container_of(stream, struct link, stream);
}

/* ---- TLS ---- */

int link_start_tls(struct link *link, struct tls_identity *identity, enum tls_side side)
{
    struct tls *tls = NULL;
    const int rc = link->stream.out.len > 0 ? E_BUSY : tls_new(&tls, identity, side, NULL);
    return rc == 0 ? stream_start_tls(&link->stream, tls, true) : rc;
}

int link_encrypt(struct link *link, const uint8_t secret[TLS_SECRET])
{
    struct tls *tls = NULL;
    const int rc = link->stream.out.len > 0 ? E_BUSY : tls_new_shared(&tls, TLS_CLIENT, secret);
    return rc == 0 ? stream_start_tls(&link->stream, tls, false) : rc;
}

void link_expect(struct link *link, const uint8_t secret[TLS_SECRET])
{
    assert(link->stream.tls == NULL);
    memcpy(link->secret, secret, sizeof link->secret);
    link->detection = LINK_DETECT_SECRET;
}

static struct tls_rules link_tls_rules(const struct link *link)
{
    return link->options.tls != NULL ? tls_identity_rules(link->options.tls)
                                     : (struct tls_rules){.accepts = false};
}

/* Examines the first byte, and creates *@tls if it begins a handshake. Returns 0, or the reason why
 * the peer is rejected. */
static int link_detect_tls(struct link *link, struct tls **tls)
{
    const bool is_tls = stream_input(&link->stream).p[0] == TLS_FIRST_BYTE;
    if (link->detection == LINK_DETECT_SECRET) {
        return is_tls ? tls_new_shared(tls, TLS_SERVER, link->secret) : 0;
    }
    const struct tls_rules rules = link_tls_rules(link);
    if (!is_tls && rules.demands) {
        return err_set(
            &link->why, E_DENIED,
            "the peer does not use TLS, which tls.internal_rpc.verify_incoming requires");
    }
    if (is_tls && !rules.accepts) {
        return err_set(
            &link->why, E_PROTO,
            "the peer uses TLS, but this server has no certificate (tls.internal_rpc.cert_file)");
    }
    return is_tls ? tls_new(tls, link->options.tls, TLS_SERVER, NULL) : 0;
}

/* ---- receiving ---- */

void link_limit(struct link *link, size_t max)
{
    assert(max <= FRAME_MAX);
    link->frame_max = max;
}

void link_read_preamble(struct link *link, size_t size)
{
    assert(link->stream.tls == NULL && stream_input(&link->stream).len == 0);
    link->stream.input_max = size;
    link->detection = LINK_DETECTED;
}

static void link_deliver_preamble(struct link *link)
{
    const struct slice bytes = stream_input(&link->stream);
    if (bytes.len == link->stream.input_max) {
        link->stream.input_max = 0;
        stream_consume(&link->stream, bytes.len);
        link->options.on->preamble(link, bytes);
    }
}

/* Delivers the complete frames. Returns true if there was one. */
static bool link_deliver_frames(struct link *link)
{
    struct stream *stream = &link->stream;
    const struct tls *tls = stream->tls;
    bool has_delivered = false;
    while (stream->state == STREAM_OPEN && !stream->paused && stream_input(stream).len > 0) {
        uint8_t type = 0;
        struct slice payload;
        size_t size = 0;
        const int rc = frame_decode(stream_input(stream), link->frame_max, &type, &payload, &size);
        if (rc == E_AGAIN) {
            break;
        }
        if (rc != 0) {
            stream_fail(stream, rc);
            break;
        }
        stream_consume(stream, size);
        has_delivered = true;
        link->options.on->frame(link, type, payload);
        if (stream->tls != tls && stream->state == STREAM_OPEN && stream_input(stream).len > 0) {
            stream_fail(stream, E_PROTO); /* bytes from before TLS must not count as encrypted */
        }
    }
    return has_delivered;
}

void link_resume(struct link *link)
{
    stream_pause(&link->stream, false);
    (void)link_deliver_frames(link); /* only a read reports a partial frame */
}

/* Returns true if the input is still to be delivered as frames. */
static bool link_select_protocol(struct link *link)
{
    struct tls *tls = NULL;
    const bool reopens = link->detection == LINK_DETECT_SECRET;
    const int rc = link_detect_tls(link, &tls);
    link->detection = LINK_DETECTED;
    if (rc != 0) {
        stream_fail(&link->stream, rc);
    } else if (tls != NULL) {
        stream_continue_as_tls(&link->stream, tls, reopens);
    }
    return rc == 0 && tls == NULL;
}

static void link_on_data(struct stream *stream)
{
    struct link *link = link_of_stream(stream);
    bool has_delivered = false;
    if (stream->input_max > 0) {
        link_deliver_preamble(link);
    } else if (link->detection == LINK_DETECTED || link_select_protocol(link)) {
        has_delivered = link_deliver_frames(link);
    } else {
        return;
    }
    /* TLS keeps an incomplete record to itself, so the input can be empty. */
    const bool is_partial = !has_delivered || stream_input(stream).len > 0;
    if (is_partial && stream->state == STREAM_OPEN && link->options.on->partial != NULL) {
        link->options.on->partial(link);
    }
}

static void link_on_readable(struct stream *stream)
{
    struct link *link = link_of_stream(stream);
    char first[LINK_PEEK];
    const ssize_t size = recv(stream_fd(stream), first, sizeof first, MSG_PEEK);
    if (size > 0) { /* otherwise the next read reports an error or the end */
        link->options.on->peeked(link, slice_of(first, (size_t)size));
    }
}

/* ---- sending ---- */

/* Sends the output from @start on, or removes it. Returns @buffer_error if it is incomplete. */
static int link_queue(struct link *link, size_t start, int buffer_error)
{
    struct stream *stream = &link->stream;
    int rc = 0;
    if (!link->writable || stream->failure != 0) {
        rc = E_CONN;
    } else if (!buf_ok(&stream->out)) {
        rc = buffer_error;
    } else if (link->queued - stream->written + stream->out.len - start > link->options.queue_max) {
        rc = E_FULL;
    }
    if (rc != 0) {
        stream->out.len = start;
        stream->out.failed = false;
        return rc;
    }
    link->queued += stream->out.len - start;
    if (!stream->writing) {
        link->progress_ms = clock_mono_ms();
    }
    stream_flush(stream, STREAM_NOTIFY_ALWAYS);
    return 0;
}

struct buf *link_frame_begin(struct link *link, enum frame_type type, size_t *start)
{
    *start = frame_begin(&link->stream.out, type);
    return &link->stream.out;
}

int link_frame_end(struct link *link, size_t start)
{
    frame_end(&link->stream.out, start);
    return link_queue(link, start, E_TOOBIG);
}

int link_send(struct link *link, struct slice frames)
{
    const size_t start = link->stream.out.len;
    buf_add_slice(&link->stream.out, frames);
    return link_queue(link, start, E_NOMEM);
}

static void link_on_written(struct stream *stream, int status)
{
    struct link *link = link_of_stream(stream);
    if (stream->writing) {
        link->progress_ms = clock_mono_ms();
    }
    if (status == 0 && stream->state == STREAM_OPEN) {
        link->options.on->written(link);
    }
}

int link_check(struct link *link, uint64_t now_ms)
{
    const struct stream *stream = &link->stream;
    if (stream->state != STREAM_OPEN || stream->failure != 0) {
        return stream->failure;
    }
    const uint64_t accepted =
        stream->submitted - uv_stream_get_write_queue_size((const uv_stream_t *)&stream->tcp);
    if (accepted != link->accepted || link->queued == stream->written) {
        link->accepted = accepted;
        link->progress_ms = now_ms;
    }
    return now_ms >= link->progress_ms + link->options.stall_ms ? E_TIMEOUT : 0;
}

/* ---- opening and closing ---- */

/* Ends the connection if sent bytes stay unacknowledged for @ms. 0 restores the default. */
static void link_set_user_timeout(int fd, unsigned ms)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof ms); /* see link_tune() */
}

/* The link also works on a system that lacks one of these options. */
static void link_tune(struct link *link)
{
    (void)uv_tcp_nodelay(&link->stream.tcp, 1);
    (void)uv_tcp_keepalive(&link->stream.tcp, 1, LINK_KEEPALIVE_S);
    link_set_user_timeout(stream_fd(&link->stream), link->options.stall_ms);
}

/* Runs when the socket has connected, and when a TLS handshake is complete. */
static void link_on_opened(struct stream *stream)
{
    struct link *link = link_of_stream(stream);
    if (stream->tls == NULL) {
        link_tune(link);
    }
    if (stream->tls != NULL || !link_tls_rules(link).dials) {
        link->writable = true;
        link->options.on->open(link);
        return;
    }
    const int rc = link_start_tls(link, link->options.tls, TLS_CLIENT);
    if (rc != 0) {
        stream_fail(stream, rc);
    }
}

static void link_on_ended(struct stream *stream, int status)
{
    struct link *link = link_of_stream(stream);
    link->writable = status == E_PROTO || status == E_UNSUPPORTED || status == E_DENIED;
    link->options.on->end(link, status);
}

static void link_on_closed(struct stream *stream)
{
    struct link *link = link_of_stream(stream);
    link->closed(link);
}

#define LINK_STREAM_EVENTS                                                        \
    .opened = link_on_opened, .readable = link_on_readable, .data = link_on_data, \
    .written = link_on_written, .ended = link_on_ended, .closed = link_on_closed

static void link_init(struct link *link, const struct link_options *options)
{
    static const struct stream_type busy = {
        .read_size = 64 * 1024, .keep_max = 1024 * 1024, LINK_STREAM_EVENTS};
    static const struct stream_type lean = {.read_size = 16 * 1024, LINK_STREAM_EVENTS};
    *link = (struct link){.options = *options, .frame_max = FRAME_FIRST_MAX};
    stream_init(&link->stream, options->loop, NULL, options->lean ? &lean : &busy);
    link->stream.why = &link->why;
}

int link_connect(struct link *link,
                 const struct link_options *options,
                 const struct sockaddr *address)
{
    link_init(link, options);
    return stream_connect(&link->stream, address);
}

/* @rc is the result of giving the stream its socket. */
static int link_begin_accepted(struct link *link, int rc)
{
    if (rc == 0) {
        link_tune(link);
        link->detection = LINK_DETECT_CERTIFICATE;
        link->writable = true;
    }
    return rc;
}

int link_accept(struct link *link, const struct link_options *options, uv_stream_t *listener)
{
    link_init(link, options);
    link->stream.peeking = options->on->peeked != NULL;
    return link_begin_accepted(link, stream_accept(&link->stream, listener));
}

int link_adopt(struct link *link, const struct link_options *options, int fd)
{
    link_init(link, options);
    return link_begin_accepted(link, stream_open(&link->stream, fd));
}

void link_close(struct link *link, void (*closed)(struct link *link))
{
    link->writable = false;
    link->closed = closed;
    stream_close(&link->stream);
}

int link_take(struct link *link, int *fd, struct tls **tls)
{
    const int rc = stream_detach(&link->stream, fd, tls);
    if (rc == 0) {
        link_set_user_timeout(*fd, 0); /* the new owner has its own deadlines */
    }
    return rc;
}
