/* Every failure reaches the owner through the read side, because the peer may have sent a response
 * before it stopped reading. An idle stream has no read buffer. */
#include "transport/stream_uv.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"

enum { STREAM_READ_SIZE = 32 * 1024, STREAM_RECORD_SIZE = 16 * 1024 };

struct pending_write {
    uv_write_t request;
    struct buf bytes;
};

static int stream_fd(const struct stream *stream)
{
    uv_os_fd_t fd = -1;
    (void)uv_fileno((const uv_handle_t *)&stream->tcp, &fd); /* calls on -1 fail harmlessly */
    return fd;
}

bool stream_is_closing(const struct stream *stream)
{
    return uv_is_closing((const uv_handle_t *)&stream->tcp) != 0;
}

/* Makes the next read report the end of the connection. */
static void stream_break(struct stream *stream)
{
    (void)shutdown(stream_fd(stream), SHUT_RDWR); /* fails if the connection has ended already */
}

static void stream_on_written(uv_write_t *request, int status)
{
    struct pending_write *write = container_of(request, struct pending_write, request);
    struct stream *stream = request->handle->data;
    stream->backlog -= write->bytes.len;
    buf_fini(&write->bytes);
    free(write);
    if (stream_is_closing(stream)) {
        return;
    }
    if (status < 0) {
        stream_break(stream);
    } else if (stream->backlog == 0 && stream->events->drained != NULL) {
        stream->events->drained(stream);
    }
}

/* Works like stream_write(), but does not encrypt. */
static void stream_write_raw(struct stream *stream, struct buf *bytes)
{
    struct pending_write *write = buf_ok(bytes) ? malloc(sizeof *write) : NULL;
    const uv_buf_t part = uv_buf_init(bytes->p, (unsigned)bytes->len);
    if (write == NULL ||
        uv_write(&write->request, (uv_stream_t *)&stream->tcp, &part, 1, stream_on_written) != 0) {
        free(write);
        buf_fini(bytes);
        stream_break(stream);
        return;
    }
    write->bytes = *bytes;
    stream->backlog += bytes->len;
    *bytes = (struct buf)BUF_INIT;
}

void stream_write(struct stream *stream, struct buf *bytes)
{
    if (stream->tls == NULL) {
        stream_write_raw(stream, bytes);
        return;
    }
    struct buf sealed = BUF_INIT;
    if (!buf_ok(bytes) || tls_write(stream->tls, buf_slice(bytes), &sealed) != 0) {
        sealed.failed = true;
    }
    buf_fini(bytes);
    stream_write_raw(stream, &sealed);
}

/* Delivers the plain text of @bytes. Returns false if the TLS session has ended. */
static bool stream_deliver(struct stream *stream, struct slice bytes)
{
    if (stream->tls == NULL) {
        stream->events->data(stream, bytes);
        return true;
    }
    char plain[STREAM_RECORD_SIZE];
    int size = 1;
    while (size > 0 && !stream_is_closing(stream)) {
        struct buf reply = BUF_INIT;
        size = tls_read(stream->tls, &bytes, plain, sizeof plain, &reply, NULL);
        if (reply.len > 0) {
            stream_write_raw(stream, &reply);
        }
        buf_fini(&reply);
        if (size > 0) {
            stream->events->data(stream, slice_of(plain, (size_t)size));
        }
    }
    return size == E_AGAIN;
}

/* Without memory, libuv reports a failed read. */
static void stream_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    (void)handle, (void)suggested;
    *out = (uv_buf_t){.base = malloc(STREAM_READ_SIZE), .len = STREAM_READ_SIZE};
}

static void stream_on_read(uv_stream_t *handle, ssize_t size, const uv_buf_t *buffer)
{
    struct stream *stream = handle->data;
    const bool is_open =
        size == 0 || (size > 0 && stream_deliver(stream, slice_of(buffer->base, (size_t)size)));
    free(buffer->base);
    if (!is_open && !stream_is_closing(stream)) {
        stream->events->ended(stream);
    }
}

void stream_pause(struct stream *stream, bool pause)
{
    if (pause == stream->paused) {
        return;
    }
    stream->paused = pause;
    /* These fail only for a handle that is closing or has reported its end. */
    if (pause) {
        (void)uv_read_stop((uv_stream_t *)&stream->tcp);
    } else {
        (void)uv_read_start((uv_stream_t *)&stream->tcp, stream_on_alloc, stream_on_read);
    }
}

bool stream_is_quiet(const struct stream *stream)
{
    char byte;
    return recv(stream_fd(stream), &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

static void stream_on_closed(uv_handle_t *handle)
{
    struct stream *stream = handle->data;
    tls_conn_free(stream->tls);
    stream->events->closed(stream);
}

void stream_close(struct stream *stream)
{
    uv_close((uv_handle_t *)&stream->tcp, stream_on_closed);
}

int stream_open(struct stream *stream,
                uv_loop_t *loop,
                int fd,
                struct tls *tls,
                const struct stream_events *events)
{
    *stream = (struct stream){.tls = tls, .events = events, .paused = true};
    (void)uv_tcp_init(loop, &stream->tcp); /* it creates no socket, so it cannot fail */
    stream->tcp.data = stream;
    if (uv_tcp_open(&stream->tcp, fd) != 0) {
        (void)close(fd); /* nothing was written to it */
        return E_CONN;
    }
    stream_pause(stream, false);
    return 0;
}
