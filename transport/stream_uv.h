/* A TCP connection as a byte stream: its socket, its TLS session and its buffers.
 *
 * The stream does not interpret the bytes and has no timer. The owner embeds it, consumes its input
 * and limits its backlog. No event runs inside a call, unless the function's comment says so. After
 * stream_close(), only `closed` runs. Only the thread of the loop uses a stream. */
#ifndef TRANSPORT_STREAM_UV_H_
#define TRANSPORT_STREAM_UV_H_

#include <uv.h>

#include "base/net/ip.h"
#include "base/tls/tls.h"

struct stream;

/* Each event but the last may close the stream. */
struct stream_type {
    size_t read_size; /* the least free space for one read */
    size_t keep_max;  /* an empty buffer with a larger capacity is freed */
    /* The stream has left STREAM_CONNECTING. */
    void (*opened)(struct stream *stream);
    /* While `peeking` is set: the socket is readable, and nothing has been read. */
    void (*readable)(struct stream *stream);
    /* Bytes have arrived. With TLS, they may have added nothing to stream_input(). */
    void (*data)(struct stream *stream);
    /* Optional: a write has ended with 0 or E_CONN. */
    void (*written)(struct stream *stream, int status);
    /* No more bytes will arrive: E_EOF, E_CONN, E_NOMEM, or an error of tls_read(). The owner must
     * still close the stream. After E_EOF it may write first. */
    void (*ended)(struct stream *stream, int status);
    /* The owner may free the memory. */
    void (*closed)(struct stream *stream);
};

enum stream_state { STREAM_CLOSED, STREAM_CONNECTING, STREAM_OPEN, STREAM_ENDED, STREAM_CLOSING };

struct stream {
    /* The owner may change these fields. */
    struct buf out;     /* plain text for the next write */
    struct errmsg *why; /* receives the reason for an error of TLS; may be NULL */
    size_t input_max;   /* without TLS: reads stop at this size of the input; 0: no limit */
    bool peeking;       /* `readable` runs once before the next read */
    /* Read-only. */
    enum stream_state state;
    bool paused;
    bool writing;       /* a write is in progress, and `written` will run */
    int failure;        /* E_CONN if nothing more can be sent */
    int sys;            /* the errno value of the last error */
    uint64_t submitted; /* bytes of plain text that may have reached the peer */
    uint64_t written;   /* bytes of plain text that the kernel has accepted */
    struct tls *tls;    /* NULL: not encrypted */
    uv_tcp_t tcp;
    /* Private. */
    const struct stream_type *type;
    struct buf in;
    size_t consumed;      /* bytes of `in` */
    struct buf raw;       /* encrypted input */
    struct buf encrypted; /* encrypted output for the next write */
    struct buf sending;   /* output of the write in progress */
    uv_connect_t connect;
    uv_write_t write;
};

/* Takes ownership of @tls, which may be NULL. The stream must be closed afterwards. */
void stream_init(struct stream *stream,
                 uv_loop_t *loop,
                 struct tls *tls,
                 const struct stream_type *type);
/* One of these three functions gives the stream its socket. They return 0, or E_CONN and end the
 * stream without an event. stream_open() owns @fd in either case. */
int stream_open(struct stream *stream, int fd);
int stream_accept(struct stream *stream, uv_stream_t *listener);
int stream_connect(struct stream *stream, const struct sockaddr *address);
/* Ends the stream with @status. `ended` runs inside the call. */
void stream_fail(struct stream *stream, int status);
/* Closes the socket, and discards the backlog. */
void stream_close(struct stream *stream);
/* Returns the socket, or -1. */
int stream_fd(const struct stream *stream);
/* Writes the address of the peer to @text, or an empty string if it has no IP address. */
void stream_format_peer(const struct stream *stream, char text[SOCKADDR_TEXT_SIZE]);

/* Returns the input that is not consumed. Its bytes stay valid until the current event returns. */
static inline struct slice stream_input(const struct stream *stream)
{
    return slice_from(buf_slice(&stream->in), stream->consumed);
}

static inline void stream_consume(struct stream *stream, size_t size)
{
    stream->consumed += size;
}

/* Stops or resumes reading. */
void stream_pause(struct stream *stream, bool pause);
/* Returns true if the socket has no unread bytes, and the peer has not closed it. */
bool stream_is_quiet(const struct stream *stream);

enum stream_notice { STREAM_NOTIFY_ALWAYS, STREAM_NOTIFY_IF_DELAYED };
/* Sends `out`, after the write in progress if there is one. @notice decides whether `written` also
 * runs for bytes that the kernel accepts at once. A failure also ends the input. */
void stream_flush(struct stream *stream, enum stream_notice notice);
/* Returns the number of bytes whose write is not complete. */
size_t stream_backlog(const struct stream *stream);

/* Takes ownership of @tls, and begins its handshake. If @reopens is set, the stream is
 * STREAM_CONNECTING until the handshake is complete. Returns 0 or an error of tls_read(). */
int stream_start_tls(struct stream *stream, struct tls *tls, bool reopens);
/* Works likewise if the input is already a part of the handshake. Events run inside the call. */
void stream_continue_as_tls(struct stream *stream, struct tls *tls, bool reopens);

/* Passes a blocking duplicate of the socket and the TLS session to the caller. Closing the stream
 * then leaves the connection open. Returns 0, E_BUSY if there is a backlog or input, or E_IO. */
int stream_detach(struct stream *stream, int *fd, struct tls **tls);

#endif
