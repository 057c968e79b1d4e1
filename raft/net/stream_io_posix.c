/* Waiting is done in slices, so that nobody has to shut the socket down from another thread, which
 * might meanwhile have become somebody else's. */
#include "raft/net/stream_io_posix.h"

#include <errno.h>
#include <poll.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/list.h"
#include "base/net/tcp_progress.h"
#include "raft/net/state_stream.h"
#include "transport/frame.h"

enum { SLICE_MS = 100 };

int stream_wait(const struct stream_io *io, short events)
{
    struct tcp_progress progress = {0};
    for (int waited = 0; waited < STREAM_STALL_S * 1000; waited += SLICE_MS) {
        if (atomic_load(io->stopping)) {
            return E_CANCELED;
        }
        struct pollfd p = {.fd = io->fd, .events = events};
        int n = poll(&p, 1, SLICE_MS);
        if (n > 0) {
            return 0; /* errors show when the socket is used */
        }
        if (n < 0 && errno != EINTR) {
            return E_CONN;
        }
        if (tcp_progress_has_stalled(&progress, io->fd, clock_mono_ms())) {
            break;
        }
    }
    return E_TIMEOUT;
}

/* After a send or receive that moved nothing: wait, if that is all it takes. */
static int wait_or_fail(const struct stream_io *io, short events)
{
    bool later = errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR;
    return later ? stream_wait(io, events) : E_CONN;
}

static int put(struct tls_pipe *p, struct slice bytes, struct errmsg *e)
{
    const struct stream_io *io = container_of(p, struct stream_io, pipe);
    size_t done = 0;
    (void)e; /* who calls has the better words */
    while (done < bytes.len) {
        if (atomic_load(io->stopping)) {
            return E_CANCELED;
        }
        ssize_t n = send(io->fd, bytes.p + done, bytes.len - done, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n > 0) {
            done += (size_t)n;
            continue;
        }
        int rc = wait_or_fail(io, POLLOUT);
        if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

static int get(struct tls_pipe *p, char *to, size_t size, struct errmsg *e)
{
    const struct stream_io *io = container_of(p, struct stream_io, pipe);
    (void)e;   /* as above */
    for (;;) { /* until there is something, or a stall */
        if (atomic_load(io->stopping)) {
            return E_CANCELED;
        }
        ssize_t n = recv(io->fd, to, size, MSG_DONTWAIT);
        int rc = n < 0 ? wait_or_fail(io, POLLIN) : 0;
        if (n >= 0 || rc != 0) {
            return n >= 0 ? (int)n : rc;
        }
    }
}

void stream_io_init(struct stream_io *io, int fd, struct tls *tls, const atomic_bool *stopping)
{
    *io = (struct stream_io){
        .fd = fd, .stopping = stopping, .pipe = {.send = put, .receive = get, .tls = tls}};
}

void stream_io_fini(struct stream_io *io)
{
    tls_pipe_fini(&io->pipe);
}

int stream_put(struct stream_io *io, struct slice bytes)
{
    return tls_pipe_send(&io->pipe, bytes, NULL);
}

static int get_all(struct stream_io *io, char *p, size_t n)
{
    for (size_t done = 0; done < n;) {
        int got = tls_pipe_receive(&io->pipe, p + done, n - done, NULL);
        if (got <= 0) {
            return got == 0 ? E_CONN : got;
        }
        done += (size_t)got;
    }
    return 0;
}

int stream_frame(struct stream_io *io,
                 struct buf *in,
                 size_t max,
                 uint8_t *type,
                 struct slice *payload)
{
    size_t needed;
    int rc;
    buf_reset(in);
    /* Two turns: the header, then what it says. So nothing behind the frame is ever read. */
    while ((rc = frame_decode(buf_slice(in), max, type, payload, &needed)) == E_AGAIN) {
        size_t more = needed - in->len;
        char *to = buf_reserve(in, more);
        if (to == NULL) {
            return E_NOMEM;
        }
        if ((rc = get_all(io, to, more)) != 0) {
            return rc;
        }
        in->len += more;
    }
    return rc;
}
