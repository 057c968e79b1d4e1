/*     CONNECTING ──► OPEN ──► ENDED ──► CLOSING ──► CLOSED
 *
 * A TLS handshake can return an open stream to CONNECTING, and the owner can close it in any state.
 *
 *     socket ──► raw ─ TLS ─► in          out ─ TLS ─► encrypted ──► sending ──► socket
 *
 * Without TLS, the bytes skip `raw` and `encrypted`. One write is in progress at a time, and all
 * bytes that are added meanwhile leave in the next one. A failed write ends the stream through the
 * read side, because the peer may have sent a response before it stopped reading. */
#include "transport/stream_uv.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"

int stream_fd(const struct stream *stream)
{
    uv_os_fd_t fd = -1;
    (void)uv_fileno((const uv_handle_t *)&stream->tcp, &fd); /* a failure leaves -1 */
    return fd;
}

void stream_format_peer(const struct stream *stream, char text[SOCKADDR_TEXT_SIZE])
{
    struct sockaddr_storage peer = {.ss_family = AF_UNSPEC};
    int size = sizeof peer;
    text[0] = '\0';
    if (uv_tcp_getpeername(&stream->tcp, (struct sockaddr *)&peer, &size) == 0 &&
        (peer.ss_family == AF_INET || peer.ss_family == AF_INET6)) {
        sockaddr_format(&peer, text);
    }
}

static void stream_empty_buffer(const struct stream *stream, struct buf *buffer)
{
    buf_reset(buffer);
    if (buffer->cap > stream->type->keep_max) {
        buf_fini(buffer);
    }
}

static void stream_report_end(struct stream *stream, int status, int uv_error)
{
    assert(stream->state == STREAM_CONNECTING || stream->state == STREAM_OPEN);
    (void)uv_read_stop((uv_stream_t *)&stream->tcp); /* it cannot fail */
    stream->state = STREAM_ENDED;
    if (status != E_EOF) { /* otherwise a failed write may have stored the cause */
        stream->sys = -uv_error;
    }
    stream->type->ended(stream, status);
}

void stream_fail(struct stream *stream, int status)
{
    stream_report_end(stream, status, 0);
}

/* ---- writing ---- */

/* Stops all writing, and makes a later read report the end of the connection. */
static void stream_break(struct stream *stream, int uv_error)
{
    stream->failure = E_CONN;
    stream->sys = -uv_error;
    (void)shutdown(stream_fd(stream), SHUT_RDWR); /* fails if the connection has ended already */
}

static void stream_on_written(uv_write_t *request, int status)
{
    struct stream *stream = container_of(request, struct stream, write);
    stream->writing = false;
    if (stream->state == STREAM_CLOSING) {
        return;
    }
    if (status != 0) {
        stream_break(stream, status);
    } else {
        stream->written = stream->submitted;
        stream_empty_buffer(stream, &stream->sending);
        stream_flush(stream, STREAM_NOTIFY_ALWAYS);
    }
    if (stream->type->written != NULL) {
        stream->type->written(stream, status != 0 ? E_CONN : 0);
    }
}

/* Returns the buffer with the bytes for the socket, or NULL after an error. */
static struct buf *stream_prepare_output(struct stream *stream)
{
    if (!buf_ok(&stream->out)) {
        return NULL;
    }
    if (stream->tls == NULL) {
        return &stream->out;
    }
    const int rc = tls_write(stream->tls, buf_slice(&stream->out), &stream->encrypted);
    stream_empty_buffer(stream, &stream->out);
    return rc == 0 ? &stream->encrypted : NULL;
}

/* Writes @output, or leaves its rest to libuv. Returns 0 or an error of libuv. */
static int stream_write_output(struct stream *stream, struct buf *output, enum stream_notice notice)
{
    uv_stream_t *handle = (uv_stream_t *)&stream->tcp;
    uv_buf_t rest = {.base = output->p, .len = output->len};
    const int sent = notice == STREAM_NOTIFY_IF_DELAYED ? uv_try_write(handle, &rest, 1) : 0;
    if (sent < 0 && sent != UV_EAGAIN) {
        return sent;
    }
    if (sent > 0) {
        rest = (uv_buf_t){.base = rest.base + sent, .len = rest.len - (size_t)sent};
    }
    if (rest.len == 0) {
        stream_empty_buffer(stream, output);
        return 0;
    }
    const struct buf spare = stream->sending;
    stream->sending = *output;
    *output = spare;
    const int rc = uv_write(&stream->write, handle, &rest, 1, stream_on_written);
    stream->writing = rc == 0;
    return rc;
}

void stream_flush(struct stream *stream, enum stream_notice notice)
{
    if (stream->writing || stream->failure != 0) {
        return;
    }
    const size_t plain_size = stream->out.len;
    struct buf *output = stream_prepare_output(stream);
    const int rc =
        output != NULL && output->len > 0 ? stream_write_output(stream, output, notice) : 0;
    if (output == NULL || rc != 0) {
        stream_break(stream, rc);
        return;
    }
    stream->submitted += plain_size;
    if (!stream->writing) {
        stream->written = stream->submitted;
    }
}

size_t stream_backlog(const struct stream *stream)
{
    return stream->out.len + stream->encrypted.len + stream->sending.len;
}

/* ---- TLS ---- */

/* Decrypts all of `raw`. Returns 0, or the reason why the session has ended. */
static int stream_decrypt(struct stream *stream)
{
    struct slice raw = buf_slice(&stream->raw);
    struct buf *in = &stream->in;
    int size = 1;
    for (size_t room = raw.len + 1; size > 0; room = 1) { /* the bytes of one read limit it */
        char *to = buf_reserve(in, room);
        size = to == NULL ? E_NOMEM
                          : tls_read(stream->tls, &raw, to, in->cap - in->len, &stream->encrypted,
                                     stream->why);
        in->len += size > 0 ? (size_t)size : 0;
    }
    stream_flush(stream, STREAM_NOTIFY_IF_DELAYED); /* the handshake, or an alert */
    return size == E_AGAIN ? 0 : size;
}

static void stream_receive_tls(struct stream *stream)
{
    const int rc = stream_decrypt(stream);
    if (stream->state == STREAM_CONNECTING && tls_ready(stream->tls)) {
        stream->state = STREAM_OPEN;
        stream->type->opened(stream);
    }
    if (stream->state == STREAM_OPEN && (rc == 0 || stream_input(stream).len > 0)) {
        stream->type->data(stream);
    }
    if (rc != 0 && (stream->state == STREAM_OPEN || stream->state == STREAM_CONNECTING)) {
        if (rc != E_EOF) {
            stream->failure = E_CONN;
        }
        stream_fail(stream, rc);
    }
}

static void stream_set_tls(struct stream *stream, struct tls *tls, bool reopens)
{
    assert(stream->tls == NULL);
    stream->tls = tls;
    if (reopens) {
        stream->state = STREAM_CONNECTING;
    }
}

int stream_start_tls(struct stream *stream, struct tls *tls, bool reopens)
{
    struct slice none = slice_of(NULL, 0);
    stream_set_tls(stream, tls, reopens);
    const int rc = tls_read(tls, &none, NULL, 0, &stream->encrypted, stream->why);
    stream_flush(stream, STREAM_NOTIFY_IF_DELAYED);
    return rc == E_AGAIN ? 0 : rc;
}

void stream_continue_as_tls(struct stream *stream, struct tls *tls, bool reopens)
{
    const struct slice input = stream_input(stream);
    stream_set_tls(stream, tls, reopens);
    buf_add_slice(&stream->raw, input); /* without memory, the handshake stalls */
    stream_consume(stream, input.len);
    stream_receive_tls(stream);
}

/* ---- reading ---- */

static struct buf *stream_read_buffer(struct stream *stream)
{
    return stream->tls != NULL ? &stream->raw : &stream->in;
}

static void stream_discard_consumed(struct stream *stream)
{
    const struct slice rest = stream_input(stream);
    if (rest.len == 0) {
        stream_empty_buffer(stream, &stream->in);
    } else if (stream->consumed > 0) {
        memmove(stream->in.p, rest.p, rest.len);
        stream->in.len = rest.len;
    }
    stream->consumed = 0;
}

/* If there is no space, libuv reads nothing and reports UV_ENOBUFS. */
static void stream_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *space)
{
    struct stream *stream = container_of((uv_tcp_t *)handle, struct stream, tcp);
    stream_discard_consumed(stream); /* the owner may have consumed input since the last read */
    struct buf *buffer = stream_read_buffer(stream);
    const bool is_limited = stream->input_max > 0;
    const size_t size = is_limited ? stream->input_max - buffer->len : stream->type->read_size;
    (void)suggested;
    space->base = stream->peeking ? NULL : buf_room(buffer, size);
    space->len = is_limited ? size : buffer->cap - buffer->len;
}

static void stream_on_read(uv_stream_t *handle, ssize_t size, const uv_buf_t *space)
{
    struct stream *stream = container_of((uv_tcp_t *)handle, struct stream, tcp);
    (void)space;
    if (stream->peeking) {
        stream->peeking = false;
        stream->type->readable(stream);
    } else if (size == UV_ENOBUFS || size == UV_EOF) {
        stream_fail(stream, size == UV_EOF ? E_EOF : E_NOMEM);
    } else if (size < 0) {
        stream_report_end(stream, E_CONN, (int)size);
    } else if (size > 0 && stream->tls != NULL) {
        stream->raw.len += (size_t)size;
        stream_receive_tls(stream);
    } else if (size > 0) {
        stream->in.len += (size_t)size;
        stream->type->data(stream);
    }
    /* If an event has closed the stream, its memory is still valid. */
    stream_empty_buffer(stream, &stream->raw);
    stream_discard_consumed(stream);
}

static int stream_start_reading(struct stream *stream)
{
    return uv_read_start((uv_stream_t *)&stream->tcp, stream_on_alloc, stream_on_read);
}

void stream_pause(struct stream *stream, bool pause)
{
    const bool changes = pause != stream->paused && stream->state == STREAM_OPEN;
    stream->paused = pause;
    if (changes && pause) {
        (void)uv_read_stop((uv_stream_t *)&stream->tcp); /* it cannot fail */
    } else if (changes && stream_start_reading(stream) != 0) {
        stream->failure = E_CONN;
    }
}

bool stream_is_quiet(const struct stream *stream)
{
    char byte;
    return recv(stream_fd(stream), &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

/* ---- opening and closing ---- */

void stream_init(struct stream *stream,
                 uv_loop_t *loop,
                 struct tls *tls,
                 const struct stream_type *type)
{
    *stream = (struct stream){.state = STREAM_CONNECTING, .tls = tls, .type = type};
    (void)uv_tcp_init(loop, &stream->tcp); /* it creates no socket, so it cannot fail */
}

/* Enters @state, unless libuv has reported @uv_error. */
static int stream_enter(struct stream *stream, enum stream_state state, int uv_error)
{
    if (uv_error == 0 && state == STREAM_OPEN) {
        uv_error = stream_start_reading(stream);
    }
    stream->state = uv_error == 0 ? state : STREAM_ENDED;
    stream->sys = -uv_error;
    return uv_error == 0 ? 0 : E_CONN;
}

int stream_open(struct stream *stream, int fd)
{
    const int rc = uv_tcp_open(&stream->tcp, fd);
    if (rc != 0) {
        (void)close(fd); /* nothing was written to it */
    }
    return stream_enter(stream, STREAM_OPEN, rc);
}

int stream_accept(struct stream *stream, uv_stream_t *listener)
{
    return stream_enter(stream, STREAM_OPEN, uv_accept(listener, (uv_stream_t *)&stream->tcp));
}

static void stream_on_connected(uv_connect_t *request, int status)
{
    struct stream *stream = container_of(request, struct stream, connect);
    if (stream->state == STREAM_CLOSING) {
        return;
    }
    if (stream_enter(stream, STREAM_OPEN, status) == 0) {
        stream->type->opened(stream);
    } else {
        stream->type->ended(stream, E_CONN);
    }
}

int stream_connect(struct stream *stream, const struct sockaddr *address)
{
    const int rc = uv_tcp_connect(&stream->connect, &stream->tcp, address, stream_on_connected);
    return stream_enter(stream, STREAM_CONNECTING, rc);
}

static void stream_on_closed(uv_handle_t *handle)
{
    struct stream *stream = container_of((uv_tcp_t *)handle, struct stream, tcp);
    buf_fini(&stream->in);
    buf_fini(&stream->raw);
    buf_fini(&stream->out);
    buf_fini(&stream->encrypted);
    buf_fini(&stream->sending);
    tls_conn_free(stream->tls);
    stream->state = STREAM_CLOSED;
    stream->type->closed(stream);
}

void stream_close(struct stream *stream)
{
    assert(stream->state != STREAM_CLOSING && stream->state != STREAM_CLOSED);
    stream->state = STREAM_CLOSING;
    uv_close((uv_handle_t *)&stream->tcp, stream_on_closed);
}

int stream_detach(struct stream *stream, int *fd, struct tls **tls)
{
    if (stream_backlog(stream) > 0 || stream_input(stream).len > 0) {
        return E_BUSY;
    }
    const int copy = fcntl(stream_fd(stream), F_DUPFD_CLOEXEC, 0);
    if (copy < 0) {
        return E_IO;
    }
    const int flags = fcntl(copy, F_GETFL);
    if (flags < 0 || fcntl(copy, F_SETFL, flags & ~O_NONBLOCK) != 0) {
        (void)close(copy); /* the stream still has the socket */
        return E_IO;
    }
    *fd = copy;
    *tls = stream->tls;
    stream->tls = NULL;
    return 0;
}
