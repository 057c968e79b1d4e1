/* Sending and receiving on the socket of a state stream, encrypted or not. Header for
 * raft/stream_*.c only.
 *
 * A thread waits here, for at most STREAM_STALL_S seconds without a byte, and notices within a
 * tenth of a second that it is to stop. */
#ifndef RAFT_NET_STREAM_IO_POSIX_H_
#define RAFT_NET_STREAM_IO_POSIX_H_

#include <stdatomic.h>
#include <stdint.h>

#include "base/tls/tls_pipe.h"

struct stream_io {
    int fd; /* blocking or not */
    const atomic_bool *stopping;
    struct tls_pipe pipe; /* private, but for pipe.tls */
};

/* @tls is the session on @fd, taken over; NULL: in the clear. */
void stream_io_init(struct stream_io *io, int fd, struct tls *tls, const atomic_bool *stopping);
/* The socket stays open. */
void stream_io_fini(struct stream_io *io);

/* Until poll() has one of @events, or an error to tell. 0; E_TIMEOUT: a stall; E_CANCELED. */
int stream_wait(const struct stream_io *io, short events);
/* Send all of @bytes. 0, E_CONN, E_TIMEOUT, E_CANCELED. */
int stream_put(struct stream_io *io, struct slice bytes);
/* Read the next frame, of at most @max bytes of payload, into @in, which holds just that frame
 * afterwards; @payload points into it. 0; E_CONN: the connection is gone; E_TIMEOUT, E_CANCELED;
 * E_NOMEM; E_PROTO, E_UNSUPPORTED as frame_decode(). */
int stream_frame(struct stream_io *io,
                 struct buf *in,
                 size_t max,
                 uint8_t *type,
                 struct slice *payload);

#endif
