/* The receiving end:
 *
 *     connect ─► (TLS) ─► HELLO ─► (proofs) ─► WELCOME
 *
 *     COPY ─► DATA into incoming-<k>.mdb ─► END: size, CRC ─► fsync, check
 *
 * When the connection breaks, and the sender said by COPY that it can go on, it is dialled again
 * and asked for the rest. Whatever else fails, the file goes at once: it may be what fills the
 * disk. */
#include "raft/net/state_stream.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/log/progress.h"
#include "base/thread.h"
#include "raft/net/stream_io_posix.h"
#include "registry/disk/disk.h"

enum { RETURN_MS = 200 }; /* before it is dialled again */

/* Split "ip:port" or "[v6]:port" in place. */
static bool split_address(char *address, const char **host, const char **port)
{
    char *colon = strrchr(address, ':');
    if (colon == NULL) {
        return false;
    }
    *colon = '\0';
    *port = colon + 1;
    *host = address;
    if (address[0] == '[' && colon > address && colon[-1] == ']') {
        colon[-1] = '\0';
        *host = address + 1;
    }
    return true;
}

static int open_socket(const struct addrinfo *at, struct stream_io *io)
{
    io->fd = socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (io->fd < 0) {
        return errno;
    }
    if (connect(io->fd, at->ai_addr, at->ai_addrlen) == 0) {
        return 0;
    }
    int rc = errno == EINPROGRESS ? stream_wait(io, POLLOUT) : E_CONN;
    if (rc != 0) {
        return rc == E_CONN ? errno : rc == E_TIMEOUT ? ETIMEDOUT : ECANCELED;
    }
    int sys = 0;
    socklen_t size = sizeof sys;
    return getsockopt(io->fd, SOL_SOCKET, SO_ERROR, &sys, &size) == 0 ? sys : errno;
}

static int connect_to(struct stream_fetch *f, struct stream_io *io)
{
    char address[WIRE_ADDRESS];
    const char *host;
    const char *port;
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV,
                                   .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    memcpy(address, f->address, sizeof address);
    if (!split_address(address, &host, &port) || getaddrinfo(host, port, &hints, &found) != 0) {
        return err_set(&f->why, E_CONN, "invalid address \"%s\"", f->address);
    }
    int sys = open_socket(found, io);
    freeaddrinfo(found);
    f->gone = sys == ECONNREFUSED;
    return sys == 0
               ? 0
               : err_set(&f->why, E_CONN, "cannot connect to %s: %s", f->address, strerror(sys));
}

static int refused(struct stream_fetch *f, struct slice payload)
{
    struct rd rd = rd_of(payload);
    uint8_t why = rd_u8(&rd);
    struct slice text = rd_bytes(&rd);
    if (!rd_ok(&rd)) {
        return err_set(&f->why, E_PROTO,
                       "the sender rejected the request with a malformed message");
    }
    int rc = why == WIRE_NO_STATE ? E_NOTFOUND : why == WIRE_BUSY ? E_BUSY : E_DENIED;
    int shown = text.len < 256 ? (int)text.len : 256; /* it ends up in a log line */
    return err_set(&f->why, rc, "%s rejected the request: %.*s", f->address, shown, text.p);
}

/* The next frame; what cannot be one is worded here. */
static int next(struct stream_fetch *f,
                struct stream_io *io,
                struct buf *in,
                size_t max,
                uint8_t *type,
                struct slice *payload)
{
    int rc = stream_frame(io, in, max, type, payload);
    if (rc == 0) {
        return *type == FRAME_REFUSED ? refused(f, *payload) : 0;
    }
    err_set(&f->why, 0, "receiving from %s: %s", f->address, err_text(rc));
    return rc == E_TIMEOUT ? E_CONN : rc == E_UNSUPPORTED ? E_PROTO : rc;
}

/* The frame that was begun at the start of @out. */
static int put_frame(struct stream_fetch *f, struct stream_io *io, struct buf *out)
{
    frame_end(out, 0);
    int rc = buf_ok(out) ? stream_put(io, buf_slice(out)) : E_NOMEM;
    buf_fini(out);
    rc = rc == E_TIMEOUT ? E_CONN : rc;
    return rc == 0 ? 0 : err_set(&f->why, rc, "sending to %s: %s", f->address, err_text(rc));
}

/* Encrypt, if that is the rule. */
static int shake_hands(struct stream_fetch *f, struct stream_io *io)
{
    struct errmsg e = {""};
    if (f->trust.tls == NULL || !tls_identity_rules(f->trust.tls).dials) {
        return 0;
    }
    int rc = tls_new(&io->pipe.tls, f->trust.tls, TLS_CLIENT, NULL);
    rc = rc == 0 ? tls_pipe_shake(&io->pipe, &e) : rc;
    return rc == 0 ? 0
                   : err_set(&f->why, rc == E_CANCELED || rc == E_DENIED ? rc : E_CONN, "%s: %s",
                             f->address, e.text[0] != '\0' ? e.text : err_text(rc));
}

static int say_hello(struct stream_fetch *f, struct stream_io *io)
{
    struct buf out = BUF_INIT;
    (void)frame_begin(&out, FRAME_HELLO); /* at 0 */
    wire_hello_encode(&out, &f->hello);
    return put_frame(f, io, &out);
}

/* Both have proven themselves in the clear: it goes on encrypted, or says why not. */
static int encrypt(struct stream_fetch *f, struct stream_io *io, const struct keyring_talk *t)
{
    struct errmsg e = {""};
    char first;
    int rc = stream_wait(io, POLLIN);
    if (rc == 0 && (recv(io->fd, &first, 1, MSG_PEEK) != 1 || first != TLS_FIRST_BYTE)) {
        return 0;
    }
    rc = rc == 0 ? tls_new_shared(&io->pipe.tls, TLS_SERVER, t->secret) : rc;
    rc = rc == 0 ? tls_pipe_shake(&io->pipe, &e) : rc;
    return rc == 0 ? say_hello(f, io)
                   : err_set(&f->why, rc == E_CANCELED ? rc : E_CONN, "%s: %s", f->address,
                             e.text[0] != '\0' ? e.text : err_text(rc));
}

/* It knows the join secret, and asks whether we do. */
static int prove(struct stream_fetch *f, struct stream_io *io, struct slice challenge)
{
    struct keyring_talk t = {.caller = {0}};
    struct buf out = BUF_INIT;
    memcpy(t.caller, f->hello.nonce, sizeof t.caller);
    if (io->pipe.tls != NULL) {
        tls_binding(io->pipe.tls, t.binding);
    }
    (void)frame_begin(&out, FRAME_PROOF); /* at 0 */
    int rc = trust_answer(&f->trust, &t, challenge, &out);
    if (rc != 0) {
        buf_fini(&out);
        return err_set(&f->why, rc, "%s has a different cluster encryption key", f->address);
    }
    rc = put_frame(f, io, &out);
    return rc == 0 && io->pipe.tls == NULL ? encrypt(f, io, &t) : rc;
}

static int introduce(struct stream_fetch *f, struct stream_io *io, struct buf *in)
{
    static const uint8_t none[WIRE_CLUSTER_ID];
    trust_nonce(&f->trust, f->hello.nonce);
    int rc = say_hello(f, io);
    uint8_t type = FRAME_REFUSED;
    struct slice payload;
    struct wire_hello who;
    rc = rc == 0 ? next(f, io, in, FRAME_FIRST_MAX, &type, &payload) : rc;
    bool proven = rc == 0 && type == FRAME_CHALLENGE;
    if (proven) {
        rc = prove(f, io, payload);
        rc = rc == 0 ? next(f, io, in, FRAME_FIRST_MAX, &type, &payload) : rc;
    }
    if (rc != 0) {
        return rc;
    }
    if (!proven && trust_asks(&f->trust, false)) {
        return err_set(&f->why, E_DENIED, "%s has no cluster encryption key", f->address);
    }
    if (type != FRAME_WELCOME || (proven && io->pipe.tls == NULL) ||
        wire_hello_decode(payload, &who) != 0) {
        return err_set(&f->why, E_PROTO, "%s sent an invalid handshake", f->address);
    }
    bool member = memcmp(f->hello.cluster, none, sizeof none) != 0;
    if (member && memcmp(f->hello.cluster, who.cluster, sizeof none) != 0) {
        return err_set(&f->why, E_DENIED, "%s belongs to a different cluster", f->address);
    }
    return 0;
}

/* ---- the file ---- */

struct incoming {
    int fd;
    uint64_t size;
    uint32_t crc; /* of what came on this connection */
};

static int file_failed(struct stream_fetch *f, const char *doing)
{
    int sys = errno;
    int rc = sys == EFBIG || sys == EDQUOT ? E_NOSPACE : err_from_errno(sys);
    return err_set(&f->why, rc, "cannot %s \"%s\": %s", doing, f->path, strerror(sys));
}

static int keep(struct stream_fetch *f, struct incoming *file, struct slice piece)
{
    if (piece.len == 0 || piece.len > STREAM_SIZE_MAX - file->size) {
        return err_set(&f->why, piece.len == 0 ? E_PROTO : E_TOOBIG,
                       "%s sent an empty chunk or more data than allowed", f->address);
    }
    for (size_t done = 0; done < piece.len;) {
        ssize_t n = write(file->fd, piece.p + done, piece.len - done);
        if (n < 0 && errno != EINTR) {
            return file_failed(f, "write");
        }
        done += n > 0 ? (size_t)n : 0;
    }
    file->crc = crc32c(file->crc, piece.p, piece.len);
    file->size += piece.len;
    return 0;
}

static int finish(struct stream_fetch *f, const struct incoming *file, struct slice end)
{
    struct rd rd = rd_of(end);
    uint64_t size = rd_u64(&rd);
    uint32_t crc = rd_u32(&rd);
    if (!rd_done(&rd)) {
        return err_set(&f->why, E_PROTO, "malformed end-of-stream frame");
    }
    if (size != file->size || crc != file->crc) {
        return err_set(&f->why, E_CORRUPT,
                       "the state received from %s does not match its size or checksum",
                       f->address);
    }
    return fsync(file->fd) == 0 ? 0 : file_failed(f, "sync");
}

/* What comes next is the copy @id from @at on: the rest of what is here, or another from its start.
 */
static int go_on(struct stream_fetch *f, struct incoming *file, struct slice payload)
{
    struct rd rd = rd_of(payload);
    uint64_t id = rd_u64(&rd);
    uint64_t at = rd_u64(&rd);
    bool same = id == f->hello.copy_id && at == file->size;
    if (!rd_done(&rd) || id == 0 || (!same && at != 0)) {
        return err_set(&f->why, E_PROTO, "%s resumed the transfer at the wrong offset", f->address);
    }
    f->hello.copy_id = id;
    if (same) {
        return 0;
    }
    file->size = 0;
    return ftruncate(file->fd, 0) == 0 && lseek(file->fd, 0, SEEK_SET) == 0
               ? 0
               : file_failed(f, "rewind");
}

static int receive(struct stream_fetch *f,
                   struct stream_io *io,
                   struct buf *in,
                   struct incoming *file)
{
    uint8_t type;
    struct slice payload;
    struct progress progress = {0};
    int rc = next(f, io, in, STREAM_PIECE, &type, &payload);
    file->crc = 0;
    if (rc == 0 && type == FRAME_COPY) {
        rc = go_on(f, file, payload);
        type = FRAME_DATA;
    } else if (rc == 0 && type == FRAME_DATA) {
        rc = keep(f, file, payload);
    }
    while (rc == 0 && type == FRAME_DATA) { /* STREAM_SIZE_MAX ends it */
        progress_log(&progress, "raft", "Receiving the state from another server", file->size, 0);
        rc = next(f, io, in, STREAM_PIECE, &type, &payload);
        if (rc == 0 && type == FRAME_DATA) {
            rc = keep(f, file, payload);
        }
    }
    if (rc != 0) {
        return rc;
    }
    return type == FRAME_END
               ? finish(f, file, payload)
               : err_set(&f->why, E_PROTO, "unexpected frame type %u in the state transfer", type);
}

static int check(struct stream_fetch *f)
{
    int rc = reg_incoming_check(f->path, &f->raft_index, &f->raft_term, &f->why);
    if (rc == 0 && f->raft_index < f->hello.stream_index) {
        rc = err_set(&f->why, E_NOTFOUND, "the state from %s ends at entry %" PRIu64, f->address,
                     f->raft_index);
    }
    return rc;
}

/* ---- the thread ---- */

static int talk(struct stream_fetch *f, struct incoming *file)
{
    struct stream_io io;
    struct buf in = BUF_INIT;
    stream_io_init(&io, -1, NULL, &f->stopping);
    int rc = connect_to(f, &io);
    rc = rc == 0 ? shake_hands(f, &io) : rc;
    rc = rc == 0 ? introduce(f, &io, &in) : rc;
    if (rc == 0) {
        rc = receive(f, &io, &in, file);
    }
    buf_fini(&in);
    stream_io_fini(&io);
    if (io.fd >= 0) {
        (void)close(io.fd); /* all that counts has been read */
    }
    return rc;
}

/* Rest for a moment. False: the fetch is to end. */
static bool rest(const struct stream_fetch *f, unsigned ms)
{
    const struct timespec t = {.tv_nsec = (long)ms * 1000000};
    (void)nanosleep(&t, NULL); /* a shorter one does no harm */
    return !atomic_load(&f->stopping);
}

/* Talk until all is here, as long as it gets on. Who refuses a connection has no copy any more. */
static int talk_on(struct stream_fetch *f, struct incoming *file)
{
    uint64_t before = 0;
    uint64_t until_ms = clock_mono_ms() + STREAM_RETURN_S * 1000;
    int rc = talk(f, file);
    while (rc == E_CONN && !f->gone && f->hello.copy_id != 0 && clock_mono_ms() < until_ms) {
        if (file->size > before) {
            log_info("raft",
                     "Connection lost, resuming the state transfer: from=%s received_mb=%" PRIu64
                     " error=\"%s\"",
                     f->address, file->size >> 20, f->why.text);
            before = file->size;
            until_ms = clock_mono_ms() + STREAM_RETURN_S * 1000;
        }
        f->hello.copy_at = file->size;
        if (!rest(f, RETURN_MS)) {
            return E_CANCELED;
        }
        rc = talk(f, file);
    }
    return rc;
}

static int fetch(struct stream_fetch *f)
{
    f->path = reg_incoming_path(f->store);
    if (f->path == NULL) {
        return err_set(&f->why, E_NOMEM, "out of memory");
    }
    struct incoming file = {.fd = open(f->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
    if (file.fd < 0) {
        return file_failed(f, "create");
    }
    int rc = talk_on(f, &file);
    if (close(file.fd) != 0 && rc == 0) {
        rc = file_failed(f, "close");
    }
    return rc == 0 ? check(f) : rc;
}

static void drop_file(struct stream_fetch *f)
{
    if (f->path != NULL) {
        (void)unlink(f->path); /* else the next start of the store removes it */
        free(f->path);
        f->path = NULL;
    }
}

static void *run(void *arg)
{
    struct stream_fetch *f = arg;
    int rc = fetch(f);
    if (atomic_load(&f->stopping)) {
        rc = err_set(&f->why, E_CANCELED, "canceled");
    }
    if (rc != 0) {
        drop_file(f);
    }
    f->status = rc;
    f->done(f->arg); /* our last touch of @f */
    return NULL;
}

int stream_fetch_start(struct stream_fetch *f,
                       struct reg *store,
                       const char *address,
                       const struct wire_hello *hello,
                       const struct trust *trust,
                       void (*done)(void *arg),
                       void *arg)
{
    memset(f, 0, sizeof *f);
    f->store = store;
    f->hello = *hello;
    f->hello.purpose = WIRE_STREAM;
    f->trust = *trust;
    f->done = done;
    f->arg = arg;
    size_t n =
        strnlen(address, sizeof f->address - 1); /* a longer one is none: it cannot connect */
    memcpy(f->address, address, n);
    if (!thread_start(&f->thread, "raft-fetch", run, f)) {
        return E_NOMEM;
    }
    f->running = true;
    return 0;
}

void stream_fetch_stop(struct stream_fetch *f)
{
    if (!f->running) {
        return;
    }
    atomic_store(&f->stopping, true);
    (void)pthread_join(f->thread, NULL); /* fails only for no thread */
    f->running = false;
    drop_file(f);
}
