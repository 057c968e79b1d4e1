/* One TCP connection that carries frames.
 *
 * The only place where the core's bytes touch a socket, and where they are encrypted. Owns the
 * socket, the TLS session, what was received of an incomplete frame, and what waits to be sent.
 * Knows nothing of what frames mean, and keeps no timer: the owner calls link_check() now and then.
 *
 * TLS: a link that connects speaks it if the identity says so, and is open when hands are shaken.
 * One that was accepted is told by the first byte, which for frames is another one than for TLS.
 * Who begins in the clear and then finds that both know a secret goes on encrypted: link_encrypt().
 *
 * Bounds: `queue_max` bytes wait to be sent; a frame has at most link_limit() bytes; the buffer for
 * it grows with what has come in, never by what a header promises.
 *
 * Invariants: after link_connect() or link_accept() comes at most one `open` (of a connect; one
 * more after link_expect()), then frames, and at most one `end`; after the end or link_close() none
 * of them. No callback runs inside a call, but `frame` inside link_resume(). One thread, the
 * loop's. */
#ifndef TRANSPORT_LINK_UV_H_
#define TRANSPORT_LINK_UV_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <uv.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/slice.h"
#include "base/tls/tls_identity.h"
#include "transport/frame.h"

struct link;

enum { LINK_PEEK = 4 }; /* bytes */

/* Each may close the link. */
struct link_events {
    void (*open)(struct link *l);
    /* @payload is valid during the call. */
    void (*frame)(struct link *l, uint8_t type, struct slice payload);
    void (*written)(struct link *l); /* `written` has grown */
    /* It is over by itself: E_EOF, E_CONN (`sys` says why), E_PROTO, E_UNSUPPORTED (frame.h),
     * E_DENIED (by the rules of TLS), E_NOMEM. Still to be closed. */
    void (*end)(struct link *l, int status);
    /* Optional: shows up to LINK_PEEK first bytes after link_accept(), before any is read. */
    void (*peeked)(struct link *l, struct slice first);
    /* Delivers the bytes that link_read_preamble() asked for. */
    void (*preamble)(struct link *l, struct slice bytes);
    /* Optional: bytes of an incomplete frame have arrived. */
    void (*partial)(struct link *l);
};

enum link_state { LINK_CLOSED, LINK_CONNECTING, LINK_OPEN, LINK_ENDED, LINK_CLOSING };

struct link {
    /* Read only: */
    enum link_state state;
    int sys;           /* the system's error number behind an end with E_CONN */
    struct errmsg why; /* what TLS has against it; "": nothing */
    bool peeking;      /* `peeked` is still to come: the peer has sent nothing */
    uint64_t queued;   /* bytes ever queued: where the next frame begins */
    uint64_t handed;   /* ... of which so many may have reached the other side */
    uint64_t written;  /* ... of which so many were taken by the system for certain */
    /* Private. */
    const struct link_events *on;
    void (*closed)(struct link *l);
    uv_tcp_t tcp;
    uv_connect_t connect;
    uv_write_t write;
    struct buf in;
    struct buf out;     /* not yet handed to the socket */
    struct buf sending; /* handed to it */
    struct tls_identity *identity;
    struct tls *tls;    /* NULL: in the clear */
    struct buf raw;     /* what was read, encrypted */
    struct buf sealed;  /* not yet handed to the socket, encrypted */
    size_t sending_len; /* how much of `queued` is in `sending` */
    bool decided;       /* whether TLS is spoken */
    bool expects;       /* ... by @secret */
    uint8_t secret[TLS_SECRET];
    size_t frame_max;
    size_t need;      /* bytes of the incomplete frame, as far as known */
    size_t delivered; /* bytes of `in` that the running dispatch has passed on */
    size_t preamble;  /* the size of the awaited preamble, or 0 */
    size_t queue_max;
    unsigned stall_ms;
    uint64_t taken; /* by the system when last looked at, for certain or not */
    uint64_t taken_ms;
    int broken;    /* an error found inside a call: link_check() reports it */
    bool writable; /* nothing is known to be wrong with the sending side */
    bool lean;
    bool paused;
    bool writing;
    bool dispatching;
    bool got_frame; /* the current read has completed a frame */
};

struct link_options {
    uv_loop_t *loop;
    const struct link_events *on; /* borrowed until closed */
    size_t queue_max;             /* bytes */
    unsigned stall_ms;            /* see link_check() */
    struct tls_identity *tls;     /* borrowed until closed; NULL: everything in the clear */
    bool lean;                    /* free each buffer when it is empty, for mostly idle links */
};

/* A socket that listens on @ip and @port, non-blocking. @e names the address. E_INVAL (@ip is
 * none), E_ADDRINUSE, E_DENIED, E_IO. */
int link_listen(int *fd, const char *ip, uint16_t port, struct errmsg *e);

/* Begin to connect. 0; or the code of an early failure, with `sys`: the link is ended and still to
 * be closed. Frames are limited to FRAME_FIRST_MAX until link_limit(). */
int link_connect(struct link *l, const struct link_options *o, const struct sockaddr *to);
/* Take what waits at @server; then as above, and open at once. */
int link_accept(struct link *l, const struct link_options *o, uv_stream_t *server);
/* Works like link_accept() for the accepted socket @fd, which it owns even after an error. */
int link_adopt(struct link *l, const struct link_options *o, int fd);
/* Returns the socket, for setting options, or -1. */
int link_socket(const struct link *l);
/* Close without a further word. @closed runs later: its memory may go then. Not twice. */
void link_close(struct link *l, void (*closed)(struct link *l));

/* From now on payloads of up to @max bytes are taken. */
void link_limit(struct link *l, size_t max);
/* Delivers the next @size bytes to `preamble`. Frames follow them, unless link_start_tls() is
 * called in that event. Nothing may have been received yet. */
void link_read_preamble(struct link *l, size_t size);
/* Starts a TLS handshake, after which `open` runs. Returns 0, E_BUSY if frames are queued, or the
 * error of tls_new(). */
int link_start_tls(struct link *l, struct tls_identity *identity, enum tls_side side);
/* Deliver no more frames, and read nothing, until link_resume(), which may deliver frames that wait
 * before it returns: not to be called from inside a callback of this link. */
void link_pause(struct link *l);
void link_resume(struct link *l);

/* Begin a frame: append its payload to what is returned, and nothing else happens to the link until
 * link_frame_end(@at). */
struct buf *link_frame_begin(struct link *l, enum frame_type type, size_t *at);
/* Queue it. E_CONN: not connected (after an end by E_PROTO, E_UNSUPPORTED or E_DENIED a last word
 * is still possible, if not in TLS); E_FULL: beyond queue_max; E_TOOBIG: beyond FRAME_MAX, or
 * without memory, or what was appended failed. Nothing of it is queued then.
 */
int link_frame_end(struct link *l, size_t at);
/* Queue complete frames made elsewhere. E_CONN, E_FULL, E_NOMEM. */
int link_send(struct link *l, struct slice frames);

/* 0, or why it must be closed: E_TIMEOUT when bytes wait and none was taken for stall_ms; a failure
 * of writing that the reading side has not come upon. */
int link_check(struct link *l, uint64_t now_ms);

/* From here on all is encrypted with @secret, which the other side expects. For a link that was
 * accepted, inside `frame`, whose payload is gone then; nothing may have come behind that frame.
 * Frames can be sent when the next one has come. E_BUSY: something is still to be written; E_NOMEM.
 */
int link_encrypt(struct link *l, const uint8_t secret[TLS_SECRET]);
/* The other end, which connected: what comes next is frames in the clear, or all that
 * link_encrypt() does. Then `open` says when to go on, and nothing is sent before. */
void link_expect(struct link *l, const uint8_t secret[TLS_SECRET]);

/* A blocking duplicate of the socket, and the session on it (NULL: in the clear), to go on by other
 * means; both are the caller's. The link is then to be closed, which leaves the connection up.
 * E_BUSY: something is still to be written, or was received already; E_IO. */
int link_take(struct link *l, int *fd, struct tls **tls);

/* Why it ended, in Go's words ("connection refused"), since Consul's users know those. */
void link_end_text(const struct link *l, int status, char *out, size_t size);
/* The other side's address, "ip:port" or "[v6]:port"; empty when unknown. */
void link_remote_text(const struct link *l, char *out, size_t size);

/* "ip:port" or "[v6]:port". */
void link_sockaddr_text(const struct sockaddr *a, char *out, size_t size);

#endif
