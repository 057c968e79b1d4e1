#include "dns/forward/tunnel_uv.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/list.h"
#include "transport/stream_uv.h"

enum {
    LENGTH_SIZE = 2,
    BACKLOG_MAX = 1024 * 1024 /* bytes that wait to be sent */
};

struct dns_tunnel {
    struct stream stream;
    const struct dns_tunnel_events *events;
    void *owner;
    struct buf received; /* between reads, at most one incomplete message */
};

int dns_tunnel_send(struct dns_tunnel *tunnel, struct slice head, struct slice rest)
{
    if (tunnel->stream.backlog > BACKLOG_MAX) {
        return E_FULL;
    }
    const size_t length = head.len + rest.len;
    struct buf message = BUF_INIT;
    buf_put_u8(&message, (uint8_t)(length >> 8));
    buf_put_u8(&message, (uint8_t)length);
    buf_add_slice(&message, head);
    buf_add_slice(&message, rest);
    stream_write(&tunnel->stream, &message);
    return 0;
}

static void dns_tunnel_on_ended(struct stream *stream)
{
    const struct dns_tunnel *tunnel = container_of(stream, struct dns_tunnel, stream);
    tunnel->events->ended(tunnel->owner);
}

static void dns_tunnel_on_data(struct stream *stream, struct slice bytes)
{
    struct dns_tunnel *tunnel = container_of(stream, struct dns_tunnel, stream);
    struct buf *received = &tunnel->received;
    size_t used = 0;
    buf_add_slice(received, bytes);
    if (!buf_ok(received)) {
        dns_tunnel_on_ended(stream);
        return;
    }
    while (!stream_is_closing(stream) && received->len - used >= LENGTH_SIZE) {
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

static void dns_tunnel_on_closed(struct stream *stream)
{
    struct dns_tunnel *tunnel = container_of(stream, struct dns_tunnel, stream);
    buf_fini(&tunnel->received);
    free(tunnel);
}

void dns_tunnel_close(struct dns_tunnel *tunnel)
{
    stream_close(&tunnel->stream);
}

struct dns_tunnel *dns_tunnel_open(uv_loop_t *loop,
                                   int fd,
                                   struct tls *tls,
                                   const struct dns_tunnel_events *events,
                                   void *owner)
{
    static const struct stream_events stream_events = {
        .data = dns_tunnel_on_data, .ended = dns_tunnel_on_ended, .closed = dns_tunnel_on_closed};
    struct dns_tunnel *tunnel = calloc(1, sizeof *tunnel);
    if (tunnel == NULL) {
        close(fd);
        tls_conn_free(tls);
        return NULL;
    }
    tunnel->events = events;
    tunnel->owner = owner;
    if (stream_open(&tunnel->stream, loop, fd, tls, &stream_events) != 0) {
        dns_tunnel_close(tunnel);
        return NULL;
    }
    return tunnel;
}
