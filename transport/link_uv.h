/* A stream that carries frames (frame.h), between two servers or between an agent and a server.
 *
 * The link splits the input into frames, limits the output, and decides whether the stream uses
 * TLS. It does not interpret frames and has no timer, so the owner calls link_check() regularly.
 *
 * A link that connects uses TLS if its identity requires that. An accepted link recognizes TLS by
 * the first byte. Two peers that share a secret can also start TLS later, with link_encrypt().
 *
 * The input buffer grows with the bytes that have arrived, never with the length in a header. No
 * event follows `end` or link_close(). No event runs inside a call, except in link_resume(). */
#ifndef TRANSPORT_LINK_UV_H_
#define TRANSPORT_LINK_UV_H_

#include "base/tls/tls_identity.h"
#include "transport/frame.h"
#include "transport/stream_uv.h"

struct link;

enum { LINK_PEEK = 4 }; /* bytes */

/* Each event may close the link. */
struct link_events {
    /* Follows link_connect(), link_start_tls(), and link_expect() if the peer starts TLS. */
    void (*open)(struct link *link);
    /* @payload is valid during the call. */
    void (*frame)(struct link *link, uint8_t type, struct slice payload);
    /* stream.written has grown. */
    void (*written)(struct link *link);
    /* The link has ended with E_EOF, E_CONN (see stream.sys), E_PROTO, E_UNSUPPORTED (frame.h),
     * E_DENIED (by the TLS settings) or E_NOMEM. The owner must still close it. */
    void (*end)(struct link *link, int status);
    /* Optional: shows up to LINK_PEEK first bytes after link_accept(), before any is read. */
    void (*peeked)(struct link *link, struct slice first);
    /* Delivers the bytes that link_read_preamble() has requested. */
    void (*preamble)(struct link *link, struct slice bytes);
    /* Optional: bytes of an incomplete frame have arrived. */
    void (*partial)(struct link *link);
};

struct link_options {
    uv_loop_t *loop;
    const struct link_events *on; /* borrowed until the link is closed */
    size_t queue_max;             /* bytes that may wait to be sent */
    unsigned stall_ms;            /* see link_check() */
    struct tls_identity *tls;     /* borrowed until the link is closed; may be NULL */
    bool lean;                    /* free each buffer when it is empty, for mostly idle links */
};

/* How the link treats the next byte that arrives. */
enum link_detection { LINK_DETECTED, LINK_DETECT_CERTIFICATE, LINK_DETECT_SECRET };

struct link {
    /* The owner may read these fields, and may pause the stream. link_take() detaches it. */
    struct stream stream;
    struct errmsg why; /* why TLS has failed, or "" */
    uint64_t queued;   /* bytes that were ever queued */
    /* Private. */
    struct link_options options;
    void (*closed)(struct link *link);
    enum link_detection detection;
    uint8_t secret[TLS_SECRET]; /* for LINK_DETECT_SECRET */
    size_t frame_max;
    uint64_t accepted;    /* bytes that the kernel had accepted at the last link_check() */
    uint64_t progress_ms; /* when that number last changed, or a write began */
    bool writable;
};

/* Creates a non-blocking socket that listens on @ip and @port. Returns 0, E_INVAL, E_ADDRINUSE,
 * E_DENIED or E_IO. */
int link_listen(int *fd, const char *ip, uint16_t port, struct errmsg *e);

/* These three functions initialize @link, with a frame limit of FRAME_FIRST_MAX. They return 0 or
 * E_CONN, and the link must be closed in either case. An accepted or adopted link is open at once.
 * link_adopt() always owns @fd. */
int link_connect(struct link *link,
                 const struct link_options *options,
                 const struct sockaddr *address);
int link_accept(struct link *link, const struct link_options *options, uv_stream_t *listener);
int link_adopt(struct link *link, const struct link_options *options, int fd);
/* Closes the link and discards its queue. @closed runs later, and may free the memory. */
void link_close(struct link *link, void (*closed)(struct link *link));
/* Works like stream_detach(), and removes the socket's timeout for writes. */
int link_take(struct link *link, int *fd, struct tls **tls);

/* Accepts payloads of up to @max bytes from now on. */
void link_limit(struct link *link, size_t max);
/* Delivers the next @size bytes to `preamble`. Frames follow them, unless link_start_tls() is
 * called in that event. Nothing may have been received yet. */
void link_read_preamble(struct link *link, size_t size);
/* Ends a pause of the stream, and delivers the frames that have waited. It must not be called from
 * an event of this link. */
void link_resume(struct link *link);

/* Begins a frame, and returns the buffer for its payload. The next call on the link must be
 * link_frame_end() with *@start. */
struct buf *link_frame_begin(struct link *link, enum frame_type type, size_t *start);
/* Queues the frame. Returns 0, E_CONN, E_FULL above queue_max, or E_TOOBIG above FRAME_MAX or
 * without memory. Without TLS, a link that has ended with E_PROTO, E_UNSUPPORTED or E_DENIED can
 * still send a refusal. */
int link_frame_end(struct link *link, size_t start);
/* Queues complete @frames. Returns 0, E_CONN, E_FULL or E_NOMEM. */
int link_send(struct link *link, struct slice frames);
/* Returns 0, E_CONN after a failed write, or E_TIMEOUT if the kernel has accepted none of the
 * queued bytes for stall_ms. The owner must close the link after an error. */
int link_check(struct link *link, uint64_t now_ms);

/* Starts a TLS handshake, after which `open` runs. Returns 0, E_BUSY if frames are queued, or the
 * error of tls_new(). */
int link_start_tls(struct link *link, struct tls_identity *identity, enum tls_side side);
/* Starts TLS with @secret on an accepted link. Call it from the `frame` event of the last frame
 * that has arrived, and send nothing before the next frame. Returns 0, E_BUSY or E_NOMEM. */
int link_encrypt(struct link *link, const uint8_t secret[TLS_SECRET]);
/* Prepares the other end for link_encrypt(). The peer may also continue without TLS. Send nothing
 * before the next `open` or `frame` event. */
void link_expect(struct link *link, const uint8_t secret[TLS_SECRET]);

/* Describes the end of the link in Go's words ("connection refused"), which Consul's users know. */
void link_end_text(const struct link *link, int status, char *out, size_t size);
/* Writes the address of the peer, or "" if it is unknown. */
void link_remote_text(const struct link *link, char *out, size_t size);
/* Writes "ip:port" or "[ip]:port". */
void link_sockaddr_text(const struct sockaddr *address, char *out, size_t size);

#endif
