/* A connected socket as a byte stream, with an optional TLS session whose handshake is complete.
 *
 * The owner embeds the stream, and limits its backlog. No event runs inside a call. After
 * stream_close(), only `closed` runs. */
#ifndef TRANSPORT_STREAM_UV_H_
#define TRANSPORT_STREAM_UV_H_

#include <uv.h>

#include "base/tls/tls.h"

struct stream;

/* The first three events may close the stream. */
struct stream_events {
    /* @bytes is valid during the call. */
    void (*data)(struct stream *stream, struct slice bytes);
    /* Optional: the backlog has become empty. */
    void (*drained)(struct stream *stream);
    /* The connection has ended. The owner must still close the stream. */
    void (*ended)(struct stream *stream);
    /* The owner may free the memory. */
    void (*closed)(struct stream *stream);
};

struct stream {
    size_t backlog; /* bytes of the writes that are not complete */
    /* Private. */
    uv_tcp_t tcp;
    struct tls *tls;
    const struct stream_events *events;
    bool paused;
};

/* Takes ownership of @fd and @tls, which may be NULL. Returns 0 or E_CONN. The stream must be
 * closed in either case. */
int stream_open(struct stream *stream,
                uv_loop_t *loop,
                int fd,
                struct tls *tls,
                const struct stream_events *events);
void stream_close(struct stream *stream);
bool stream_is_closing(const struct stream *stream);

/* Sends the content of @bytes, and takes its memory. An error causes the `ended` event. */
void stream_write(struct stream *stream, struct buf *bytes);
/* Stops or resumes reading. Bytes that were read already may still arrive. */
void stream_pause(struct stream *stream, bool pause);
/* Returns true if the socket has no unread bytes, and the peer has not closed it. */
bool stream_is_quiet(const struct stream *stream);

#endif
