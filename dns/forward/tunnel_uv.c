#include "dns/forward/tunnel_uv.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/list.h"

enum {
    LENGTH_SIZE = 2,
    READ_SIZE = 16 * 1024,
    BACKLOG_MAX = 1024 * 1024 /* bytes that wait to be sent */
};

struct dns_tunnel {
    uv_tcp_t tcp;
    struct tls *tls;
    const struct dns_tunnel_events *events; /* NULL after dns_tunnel_close() */
    void *owner;
    struct buf received; /* decrypted; between reads, at most one incomplete message */
    char chunk[READ_SIZE];
};

struct tunnel_write {
    uv_write_t request;
    struct buf bytes;
};

static void dns_tunnel_on_written(uv_write_t *request, int status)
{
    struct tunnel_write *write = container_of(request, struct tunnel_write, request);
    (void)status; /* the reading side notices a broken connection */
    buf_fini(&write->bytes);
    free(write);
}

/* Queues @bytes, and takes ownership of their memory. */
static int dns_tunnel_write(struct dns_tunnel *tunnel, struct buf *bytes)
{
    struct tunnel_write *write = buf_ok(bytes) ? malloc(sizeof *write) : NULL;
    if (write == NULL) {
        buf_fini(bytes);
        return E_NOMEM;
    }
    write->bytes = *bytes;
    const uv_buf_t part = uv_buf_init(bytes->p, (unsigned)bytes->len);
    uv_stream_t *stream = (uv_stream_t *)&tunnel->tcp;
    if (uv_write(&write->request, stream, &part, 1, dns_tunnel_on_written) != 0) {
        dns_tunnel_on_written(&write->request, UV_EIO);
        return E_CONN;
    }
    return 0;
}

int dns_tunnel_send(struct dns_tunnel *tunnel, struct slice head, struct slice rest)
{
    if (uv_stream_get_write_queue_size((uv_stream_t *)&tunnel->tcp) > BACKLOG_MAX) {
        return E_FULL;
    }
    const size_t length = head.len + rest.len;
    struct buf plain = BUF_INIT;
    buf_put_u8(&plain, (uint8_t)(length >> 8));
    buf_put_u8(&plain, (uint8_t)length);
    buf_add_slice(&plain, head);
    buf_add_slice(&plain, rest);
    if (tunnel->tls == NULL) {
        return dns_tunnel_write(tunnel, &plain);
    }
    struct buf sealed = BUF_INIT;
    if (!buf_ok(&plain) || tls_write(tunnel->tls, buf_slice(&plain), &sealed) != 0) {
        sealed.failed = true;
    }
    buf_fini(&plain);
    return dns_tunnel_write(tunnel, &sealed);
}

/* Appends the plain text of @bytes to the received bytes. Returns false if the session is over. */
static bool dns_tunnel_receive(struct dns_tunnel *tunnel, struct slice bytes)
{
    struct buf *received = &tunnel->received;
    if (tunnel->tls == NULL) {
        buf_add_slice(received, bytes);
        return buf_ok(received);
    }
    struct buf reply = BUF_INIT;
    int size = 0;
    do {
        received->len += (size_t)size;
        char *room = buf_reserve(received, READ_SIZE);
        size =
            room == NULL ? E_NOMEM : tls_read(tunnel->tls, &bytes, room, READ_SIZE, &reply, NULL);
    } while (size > 0);
    if (reply.len == 0) {
        buf_fini(&reply);
        return size == E_AGAIN;
    }
    return dns_tunnel_write(tunnel, &reply) == 0 && size == E_AGAIN;
}

static void dns_tunnel_deliver(struct dns_tunnel *tunnel)
{
    struct buf *received = &tunnel->received;
    size_t used = 0;
    while (tunnel->events != NULL && received->len - used >= LENGTH_SIZE) {
        const uint8_t *start = (const uint8_t *)received->p + used;
        const size_t length = (size_t)start[0] << 8 | start[1];
        if (received->len - used - LENGTH_SIZE < length) {
            break;
        }
        tunnel->events->message(tunnel->owner, slice_of(received->p + used + LENGTH_SIZE, length));
        used += LENGTH_SIZE + length;
    }
    if (used > 0) {
        received->len -= used;
        memmove(received->p, received->p + used, received->len);
    }
}

static void dns_tunnel_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    struct dns_tunnel *tunnel = container_of((uv_tcp_t *)handle, struct dns_tunnel, tcp);
    (void)suggested;
    *out = uv_buf_init(tunnel->chunk, sizeof tunnel->chunk);
}

static void dns_tunnel_on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *chunk)
{
    struct dns_tunnel *tunnel = container_of((uv_tcp_t *)stream, struct dns_tunnel, tcp);
    const bool open = size >= 0 && dns_tunnel_receive(tunnel, slice_of(chunk->base, (size_t)size));
    dns_tunnel_deliver(tunnel);
    if (!open && tunnel->events != NULL) {
        tunnel->events->ended(tunnel->owner);
    }
}

static void dns_tunnel_on_closed(uv_handle_t *handle)
{
    struct dns_tunnel *tunnel = container_of((uv_tcp_t *)handle, struct dns_tunnel, tcp);
    tls_free(tunnel->tls);
    buf_fini(&tunnel->received);
    free(tunnel);
}

void dns_tunnel_close(struct dns_tunnel *tunnel)
{
    tunnel->events = NULL;
    uv_close((uv_handle_t *)&tunnel->tcp, dns_tunnel_on_closed);
}

struct dns_tunnel *dns_tunnel_open(uv_loop_t *loop,
                                   int fd,
                                   struct tls *tls,
                                   const struct dns_tunnel_events *events,
                                   void *owner)
{
    struct dns_tunnel *tunnel = calloc(1, sizeof *tunnel);
    if (tunnel == NULL) {
        close(fd);
        tls_free(tls);
        return NULL;
    }
    tunnel->tls = tls;
    tunnel->events = events;
    tunnel->owner = owner;
    (void)uv_tcp_init(loop, &tunnel->tcp); /* it creates no socket, so it cannot fail */
    if (uv_tcp_open(&tunnel->tcp, fd) != 0) {
        close(fd);
        dns_tunnel_close(tunnel);
        return NULL;
    }
    if (uv_read_start((uv_stream_t *)&tunnel->tcp, dns_tunnel_on_alloc, dns_tunnel_on_read) != 0) {
        dns_tunnel_close(tunnel);
        return NULL;
    }
    return tunnel;
}
