/* The sending end: one thread for each stream, in one of a few slots. A thread that has finished
 * is joined when its slot is needed again, or at the end.
 *
 *     copy, as it is made ─► socket
 *                  └─► file without a name: the last STREAM_KEEP bytes, for an asker that comes
 * back
 *
 * What leaves the file soon is never written to the disk. */
#include "raft/net/state_stream.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/log/progress.h"
#include "base/rand.h"
#include "base/thread.h"
#include "raft/net/stream_io_posix.h"
#include "registry/disk/disk.h"
#include "registry/snapshot/snapshot.h"

enum { CUT_EACH = 8 * 1024 * 1024, LOOK_MS = 100 };
#define SECOND_NS UINT64_C(1000000000)

void stream_senders_init(struct stream_senders *s, struct reg *store)
{
    memset(s, 0, sizeof *s);
    s->store = store;
    pthread_mutex_init(&s->lock, NULL); /* these fail only for attributes */
    (void)thread_cond_init(&s->another); /* glibc never fails here */
}

/* One small frame fits into the buffer of a socket that has sent only a WELCOME; if not, the asker
 * sees the connection end, and asks again all the same. */
static void refuse(int fd, struct tls *tls, enum wire_refusal why, const char *text)
{
    struct buf out = BUF_INIT;
    struct buf sealed = BUF_INIT;
    size_t at = frame_begin(&out, FRAME_REFUSED);
    buf_put_u8(&out, (uint8_t)why);
    buf_put_bytes(&out, slice_str(text));
    frame_end(&out, at);
    if (buf_ok(&out) && (tls == NULL || tls_write(tls, buf_slice(&out), &sealed) == 0)) {
        const struct slice s = buf_slice(tls == NULL ? &out : &sealed);
        (void)send(fd, s.p, s.len, MSG_NOSIGNAL | MSG_DONTWAIT);
    }
    buf_fini(&out);
    buf_fini(&sealed);
}

/* A copy on its way. */
struct outgoing {
    struct reg_copy *copy;
    uint64_t index; /* the log entry that it holds at least */
    int file;       /* of it, from @cut to @made */
    uint64_t cut;
    uint64_t made;
    bool whole;  /* there is no more to make */
    uint64_t at; /* what was sent */
};

/* Write the next bytes of the copy to @to, and keep them. Returns how many, or an error. */
static int outgoing_make(struct outgoing *o, char *to)
{
    int n = reg_copy_read(o->copy, to, STREAM_PIECE);
    o->whole = n == 0;
    for (int done = 0; done < n;) {
        ssize_t put = pwrite(o->file, to + done, (size_t)(n - done), (off_t)o->made);
        if (put <= 0 && errno != EINTR) {
            return put < 0 ? err_from_errno(errno) : E_NOSPACE;
        }
        done += put > 0 ? (int)put : 0;
        o->made += put > 0 ? (uint64_t)put : 0;
    }
    return n;
}

/* The same from what was kept. */
static int outgoing_again(const struct outgoing *o, char *to)
{
    uint64_t left = o->made - o->at;
    ssize_t n;
    do {
        n = pread(o->file, to, left < STREAM_PIECE ? (size_t)left : STREAM_PIECE, (off_t)o->at);
    } while (n < 0 && errno == EINTR);
    return n > 0 ? (int)n : E_IO; /* the file is ours */
}

/* The next piece as a DATA frame in @out. Returns its bytes; 0: that was all. */
static int outgoing_load(struct outgoing *o, struct buf *out, uint32_t *crc)
{
    buf_reset(out);
    size_t frame = frame_begin(out, FRAME_DATA);
    char *to = buf_reserve(out, STREAM_PIECE);
    int n = to == NULL ? E_NOMEM : o->at < o->made ? outgoing_again(o, to) : outgoing_make(o, to);
    if (n > 0) {
        out->len += (size_t)n;
        *crc = crc32c(*crc, to, (size_t)n);
        frame_end(out, frame);
    }
    return n;
}

/* What nobody will ask for again. Where holes are not supported it stays until the end. */
static void outgoing_cut(struct outgoing *o)
{
    uint64_t to = o->at > STREAM_KEEP ? o->at - STREAM_KEEP : 0;
    if (to >= o->cut + CUT_EACH) {
        (void)fallocate(o->file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)o->cut,
                        (off_t)(to - o->cut));
        o->cut = to;
    }
}

/* So many bytes have left since @began_ns: rest until that was no faster than STREAM_RATE. */
static void keep_pace(uint64_t began_ns, uint64_t bytes)
{
    uint64_t due_ns = began_ns + bytes * (SECOND_NS / 1000000) / (STREAM_RATE / 1000000);
    uint64_t now_ns = clock_mono_ns();
    if (due_ns > now_ns) {
        uint64_t rest_ns = due_ns - now_ns < SECOND_NS ? due_ns - now_ns : SECOND_NS - 1;
        const struct timespec rest = {.tv_nsec = (long)rest_ns};
        (void)nanosleep(&rest, NULL); /* a shorter one does no harm */
    }
}

static int put_copy(struct stream_io *io, struct buf *out, uint64_t id, uint64_t at)
{
    buf_reset(out);
    size_t frame = frame_begin(out, FRAME_COPY);
    buf_put_u64(out, id);
    buf_put_u64(out, at);
    frame_end(out, frame);
    return buf_ok(out) ? stream_put(io, buf_slice(out)) : E_NOMEM;
}

static int put_end(struct stream_io *io, struct buf *out, uint64_t size, uint32_t crc)
{
    buf_reset(out);
    size_t frame = frame_begin(out, FRAME_END);
    buf_put_u64(out, size);
    buf_put_u32(out, crc);
    frame_end(out, frame);
    return buf_ok(out) ? stream_put(io, buf_slice(out)) : E_NOMEM;
}

/* Send the rest on one connection. E_CONN, E_TIMEOUT: it may be asked for on another. */
static int send_rest(struct stream_sender *me, struct outgoing *o)
{
    struct stream_io io;
    struct buf out = BUF_INIT;
    struct progress progress = {0};
    uint32_t crc = 0;
    uint64_t began_ns = clock_mono_ns();
    const uint64_t from = o->at;
    stream_io_init(&io, me->to.fd, me->to.tls, &me->all->stopping);
    int rc = put_copy(&io, &out, me->copy_id, o->at);
    int n = 1;
    while (rc == 0 && (n = outgoing_load(o, &out, &crc)) > 0) {
        rc = stream_put(&io, buf_slice(&out));
        o->at += (uint64_t)n;
        outgoing_cut(o);
        progress_log(&progress, "raft", "Sending the state to another server", o->at, 0);
        keep_pace(began_ns, o->at - from);
    }
    rc = rc == 0 && n < 0 ? n : rc;
    rc = rc == 0 ? put_end(&io, &out, o->made, crc) : rc;
    buf_fini(&out);
    me->to.tls = NULL;
    stream_io_fini(&io);
    return rc;
}

/* Close the connection, unless that was done. */
static void asker_leave(struct stream_sender *me, struct stream_asker *a)
{
    pthread_mutex_lock(&me->all->lock);
    int fd = a->fd;
    a->fd = -1;
    pthread_mutex_unlock(&me->all->lock);
    tls_conn_free(a->tls);
    a->tls = NULL;
    if (fd >= 0) {
        (void)close(fd); /* what was sent is still delivered */
    }
}

/* Wait until the asker comes back for the rest. False: it does not, or what it wants is gone. */
static bool await_return(struct stream_sender *me, struct outgoing *o)
{
    struct stream_senders *all = me->all;
    const uint64_t until_ms = clock_mono_ms() + STREAM_RETURN_S * 1000;
    pthread_mutex_lock(&all->lock);
    while (me->next.fd < 0 && !atomic_load(&all->stopping) && clock_mono_ms() < until_ms) {
        (void)thread_wait(&all->another, &all->lock, clock_mono_ms() + LOOK_MS);
    }
    bool back = me->next.fd >= 0;
    if (back) {
        me->to = me->next;
        me->next = (struct stream_asker){.fd = -1};
    }
    pthread_mutex_unlock(&all->lock);
    if (back && (me->to.hello.copy_at < o->cut || me->to.hello.copy_at > o->made)) {
        return false; /* it comes again, and gets another copy */
    }
    o->at = back ? me->to.hello.copy_at : o->at;
    return back;
}

static int send_copy(struct stream_sender *me, struct outgoing *o)
{
    int rc = send_rest(me, o);
    while (rc == E_CONN || rc == E_TIMEOUT) {
        asker_leave(me, &me->to);
        log_info("raft", "Connection lost while sending the state: server=%s sent_mb=%" PRIu64,
                 me->to.hello.name, o->at >> 20);
        if (!await_return(me, o)) {
            return rc;
        }
        rc = send_rest(me, o);
    }
    return rc;
}

static void sender_serve(struct stream_sender *me)
{
    struct errmsg e = {{0}};
    struct outgoing o = {.file = -1};
    struct wire_hello *to = &me->to.hello;
    int rc = reg_spool_open(me->all->store, &o.file, &e);
    rc = rc == 0 ? reg_copy_begin(me->all->store, &o.copy, &o.index, &e) : rc;
    if (rc == 0 && o.index < to->stream_index) {
        rc = err_set(&e, E_NOTFOUND,
                     "the state ends at entry %" PRIu64 ", before the requested entry %" PRIu64,
                     o.index, to->stream_index);
    }
    if (rc != 0) {
        if (rc != E_NOTFOUND) {
            log_error("raft", "Cannot send the state: error=%s", e.text);
        }
        refuse(me->to.fd, me->to.tls, WIRE_NO_STATE, e.text);
    } else {
        rc = send_copy(me, &o);
        if (rc == 0) {
            atomic_store(&me->all->ended_ms, clock_mono_ms());
            log_info("raft",
                     "Sent the state to another server: server=%s raft_index=%" PRIu64
                     " bytes=%" PRIu64,
                     to->name, o.index, o.made);
        } else if (rc != E_CANCELED) { /* then it is we who stop */
            log_warn("raft",
                     "State transfer to another server aborted: server=%s raft_index=%" PRIu64
                     " error=%s",
                     to->name, o.index, err_text(rc));
        }
    }
    reg_copy_end(o.copy);
    if (o.file >= 0) {
        (void)close(o.file); /* not needed any more */
    }
}

static void *sender_run(void *arg)
{
    struct stream_sender *me = arg;
    sender_serve(me);
    asker_leave(me, &me->to);
    pthread_mutex_lock(&me->all->lock);
    me->copy_id = 0; /* nobody comes back to it from now on */
    pthread_mutex_unlock(&me->all->lock);
    asker_leave(me, &me->next);
    (void)atomic_fetch_sub(&me->all->active, 1);
    atomic_store(&me->finished, true); /* our last touch of the slot */
    return NULL;
}

/* A slot without a thread; NULL: all are at it. */
static struct stream_sender *free_slot(struct stream_senders *s)
{
    for (unsigned i = 0; i < STREAM_SENDERS_MAX; i++) {
        struct stream_sender *slot = &s->slots[i];
        if (slot->taken && atomic_load(&slot->finished)) {
            (void)pthread_join(slot->thread, NULL); /* fails only for no thread */
            slot->taken = false;
        }
        if (!slot->taken) {
            return slot;
        }
    }
    return NULL;
}

/* Is it back for the rest of a copy? Then the thread that has it goes on. */
static bool sender_resume(struct stream_senders *s, const struct stream_asker *a)
{
    for (unsigned i = 0; i < STREAM_SENDERS_MAX && a->hello.copy_id != 0; i++) {
        struct stream_sender *slot = &s->slots[i];
        if (slot->copy_id == a->hello.copy_id && slot->next.fd < 0) {
            slot->next = *a;
            if (slot->to.fd >= 0) { /* it has not noticed yet */
                (void)shutdown(slot->to.fd, SHUT_RDWR);
            }
            (void)pthread_cond_broadcast(&s->another);
            return true;
        }
    }
    return false;
}

static bool sender_start(struct stream_senders *s, const struct stream_asker *a)
{
    struct stream_sender *slot = atomic_load(&s->stopping) ? NULL : free_slot(s);
    if (slot == NULL) {
        return false;
    }
    slot->all = s;
    slot->to = *a;
    slot->next = (struct stream_asker){.fd = -1};
    do {
        rand_bytes(&slot->copy_id, sizeof slot->copy_id);
    } while (slot->copy_id == 0);
    atomic_store(&slot->finished, false);
    (void)atomic_fetch_add(&s->active, 1);
    slot->taken = thread_start(&slot->thread, "raft-send", sender_run, slot);
    if (!slot->taken) {
        slot->copy_id = 0;
        (void)atomic_fetch_sub(&s->active, 1);
        return false;
    }
    return true;
}

void stream_send(struct stream_senders *s, int fd, struct tls *tls, const struct wire_hello *from)
{
    const struct stream_asker a = {fd, tls, *from};
    pthread_mutex_lock(&s->lock);
    bool started = sender_resume(s, &a) || sender_start(s, &a);
    pthread_mutex_unlock(&s->lock);
    if (!started) {
        refuse(fd, tls, WIRE_BUSY, "too many state transfers are in progress");
        tls_conn_free(tls);
        (void)close(fd); /* ours, see the header */
    }
}

void stream_senders_stop(struct stream_senders *s)
{
    atomic_store(&s->stopping, true);
    pthread_mutex_lock(&s->lock); /* after this nobody starts one */
    pthread_mutex_unlock(&s->lock);
    for (unsigned i = 0; i < STREAM_SENDERS_MAX; i++) {
        if (s->slots[i].taken) {
            (void)pthread_join(s->slots[i].thread, NULL); /* fails only for no thread */
            s->slots[i].taken = false;
        }
    }
    pthread_mutex_destroy(&s->lock);
    pthread_cond_destroy(&s->another);
}
