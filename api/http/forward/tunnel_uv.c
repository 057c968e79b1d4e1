/* Tunnels read into the buffers of their loop. Every failure reaches the owner through the read
 * side, because a server may have sent a response before it stopped reading. */
#include "api/http/forward/tunnel_uv.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

struct tunnel_write {
    uv_write_t request;
    struct tunnel *tunnel;
    struct buf bytes;
};

static int tunnel_fd(const struct tunnel *t)
{
    uv_os_fd_t fd = -1;
    (void)uv_fileno((const uv_handle_t *)&t->tcp, &fd); /* calls on -1 fail harmlessly */
    return fd;
}

/* Makes the next read report the end of the connection. */
static void tunnel_break(struct tunnel *t)
{
    (void)shutdown(tunnel_fd(t), SHUT_RDWR); /* fails if the connection has ended already */
}

static void on_tunnel_written(uv_write_t *request, int status)
{
    struct tunnel_write *write = container_of(request, struct tunnel_write, request);
    struct tunnel *t = write->tunnel;
    buf_fini(&write->bytes);
    free(write);
    t->n_writes--;
    if (t->events == NULL) {
        return;
    }
    if (status < 0) {
        tunnel_break(t);
    } else if (t->n_writes == 0) {
        t->events->drained(t->owner);
    }
}

/* Sends @bytes without encrypting them, and leaves the buffer empty. */
static void tunnel_write_raw(struct tunnel *t, struct buf *bytes)
{
    struct tunnel_write *write = buf_ok(bytes) ? malloc(sizeof *write) : NULL;
    const uv_buf_t part = uv_buf_init(bytes->p, (unsigned)bytes->len);
    if (write == NULL ||
        uv_write(&write->request, (uv_stream_t *)&t->tcp, &part, 1, on_tunnel_written) != 0) {
        free(write);
        buf_fini(bytes);
        tunnel_break(t);
        return;
    }
    write->tunnel = t;
    write->bytes = *bytes;
    *bytes = (struct buf)BUF_INIT;
    t->n_writes++;
}

void tunnel_write(struct tunnel *t, struct buf *bytes)
{
    if (t->tls == NULL) {
        tunnel_write_raw(t, bytes);
        return;
    }
    struct buf sealed = BUF_INIT;
    if (!buf_ok(bytes) || tls_write(t->tls, buf_slice(bytes), &sealed) != 0) {
        sealed.failed = true;
    }
    buf_fini(bytes);
    tunnel_write_raw(t, &sealed);
}

bool tunnel_is_drained(const struct tunnel *t)
{
    return t->n_writes == 0;
}

/* Replaces *@bytes with their plain text. Returns false if the session has ended. */
static bool tunnel_decrypt(struct tunnel *t, struct slice *bytes)
{
    char *plain = t->loop->plain;
    struct buf reply = BUF_INIT;
    size_t size = 0;
    int n;
    while ((n = tls_read(t->tls, bytes, plain + size, LOOP_PLAIN_SIZE - size, &reply, NULL)) > 0) {
        size += (size_t)n;
    }
    if (reply.len > 0) {
        tunnel_write_raw(t, &reply);
    }
    buf_fini(&reply);
    *bytes = slice_of(plain, size);
    return n == E_AGAIN;
}

static void on_tunnel_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    const struct tunnel *t = container_of((uv_tcp_t *)handle, struct tunnel, tcp);
    (void)suggested;
    *out = uv_buf_init(t->loop->read_buf, LOOP_READ_SIZE);
}

static void on_tunnel_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct tunnel *t = container_of((uv_tcp_t *)stream, struct tunnel, tcp);
    struct slice bytes = slice_of(buffer->base, n > 0 ? (size_t)n : 0);
    const bool open = n >= 0 && (t->tls == NULL || tunnel_decrypt(t, &bytes));
    if (bytes.len > 0) {
        t->events->data(t->owner, bytes);
    }
    if (!open && t->events != NULL) {
        t->events->failed(t->owner);
    }
}

void tunnel_pause(struct tunnel *t, bool pause)
{
    if (pause == t->paused) {
        return;
    }
    t->paused = pause;
    /* These fail only for a handle that is closing or has reported its end. */
    if (pause) {
        (void)uv_read_stop((uv_stream_t *)&t->tcp);
    } else {
        (void)uv_read_start((uv_stream_t *)&t->tcp, on_tunnel_alloc, on_tunnel_read);
    }
}

bool tunnel_is_quiet(const struct tunnel *t)
{
    char byte;
    return recv(tunnel_fd(t), &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

static void on_tunnel_closed(uv_handle_t *handle)
{
    struct tunnel *t = container_of((uv_tcp_t *)handle, struct tunnel, tcp);
    struct api_loop *a = t->loop;
    tls_free(t->tls);
    free(t);
    loop_release(a);
}

void tunnel_close(struct tunnel *t)
{
    t->events = NULL;
    uv_close((uv_handle_t *)&t->tcp, on_tunnel_closed);
}

void tunnel_own(struct tunnel *t, const struct tunnel_events *events, void *owner)
{
    t->events = events;
    t->owner = owner;
}

struct tunnel *tunnel_new(struct api_loop *a, int fd, struct tls *tls)
{
    struct tunnel *t = calloc(1, sizeof *t);
    if (t == NULL || uv_tcp_init(a->uv, &t->tcp) != 0) {
        free(t);
        tls_free(tls);
        (void)close(fd);
        return NULL;
    }
    t->loop = a;
    t->tls = tls;
    t->paused = true;
    list_init(&t->link);
    loop_retain(a);
    loop_tune_tunnel(fd);
    if (uv_tcp_open(&t->tcp, fd) != 0) {
        (void)close(fd);
        tunnel_close(t);
        return NULL;
    }
    tunnel_pause(t, false);
    return t;
}
