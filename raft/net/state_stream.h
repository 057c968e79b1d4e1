/* State streams: how the whole state travels to a server that is empty or far behind. Both ends
 * run on threads of their own with blocking sockets, so neither loop waits and neither keeps the
 * state in memory.
 *
 *     asker   HELLO (purpose WIRE_STREAM, stream_index) ─►
 *
 *     sender  ◄─ WELCOME or REFUSED ◄─ COPY ◄─ DATA* ◄─ END
 *
 * Between HELLO and WELCOME there may be proofs, as between all servers. DATA has up to 256 KiB,
 * END a u64 size of the whole copy and a u32 CRC-32C of what came on this connection.
 *
 * What travels is a copy of the sender's state, made while it is sent (registry/disk/disk.h), at
 * STREAM_RATE at most, so that sender and disks have time for their clients. The asker reads
 * WELCOME first in any case; REFUSED may come after it, instead of DATA. A stall of STREAM_STALL_S
 * seconds ends a stream on either side, and so does the deadline of base/net/tcp_progress.h.
 *
 * When the connection breaks, the sender keeps the copy for STREAM_RETURN_S seconds, with the last
 * STREAM_KEEP bytes that it sent, and the asker comes back for the rest: HELLO names the copy, and
 * how much there is of it. COPY says from where DATA goes on; another copy begins at 0. */
#ifndef RAFT_NET_STATE_STREAM_H_
#define RAFT_NET_STATE_STREAM_H_

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft/net/wire.h"
#include "registry/core/store.h"
#include "transport/trust.h"

enum {
    STREAM_SENDERS_MAX = 4,
    STREAM_STALL_S = 15,
    STREAM_RETURN_S = 30,
    STREAM_PIECE = 256 * 1024,
    STREAM_KEEP = 64 * 1024 * 1024, /* more than all buffers between the two hold */
    STREAM_RATE = 32 * 1024 * 1024  /* bytes a second */
};
#define STREAM_SIZE_MAX ((uint64_t)1 << 40) /* bytes of a state */

/* ---- the sending side: threads that come and go ---- */

struct stream_senders {
    struct reg *store;
    atomic_uint active;            /* any thread may read it: streams under way */
    atomic_uint_fast64_t ended_ms; /* likewise, monotonic: when the last one was whole; 0: never */
    /* Private. */
    atomic_bool stopping;
    pthread_mutex_t lock;   /* of the slots */
    pthread_cond_t another; /* an asker came back */
    struct stream_sender {
        struct stream_senders *all;
        pthread_t thread;
        bool taken;           /* there is a thread to join */
        atomic_bool finished; /* joining it takes no time */
        uint64_t copy_id;     /* what it sends; 0: nothing yet */
        struct stream_asker {
            int fd;          /* -1: the connection is gone */
            struct tls *tls; /* NULL: in the clear */
            struct wire_hello hello;
        } to, next; /* @next: the same one, on a new connection */
    } slots[STREAM_SENDERS_MAX];
};
void stream_senders_init(struct stream_senders *s, struct reg *store);
/* Send the state to @fd, on a new thread, or go on with what broke off: @fd is past WELCOME, @tls
 * is the session on it (NULL: in the clear), and both are taken over. Answers REFUSED and closes
 * when STREAM_SENDERS_MAX are at it, or the state does not reach
 * @from->stream_index. Any thread. */
void stream_send(struct stream_senders *s, int fd, struct tls *tls, const struct wire_hello *from);
/* End them all; returns when the last thread is gone, after a tenth of a second or so. No
 * stream_send() may come after it. */
void stream_senders_stop(struct stream_senders *s);

/* ---- the receiving side: one at a time ---- */

struct stream_fetch {
    /* What the owner reads after done(): */
    int status; /* 0: @path holds the checked, synced copy; E_CONN, E_PROTO, E_NOTFOUND (the sender
                 * has no such state), E_BUSY (it sends to many), E_DENIED (it does not know us),
                 * E_CORRUPT, E_TOOBIG, E_NOSPACE, E_IO, E_NOMEM, E_CANCELED */
    struct errmsg why;
    char *path;          /* NULL after a failure: the file is gone */
    uint64_t raft_index; /* what the copy holds */
    uint64_t raft_term;
    /* Private. */
    struct reg *store;
    char address[WIRE_ADDRESS];
    struct wire_hello hello;
    struct trust trust;
    void (*done)(void *arg);
    void *arg;
    pthread_t thread;
    bool running;
    bool gone; /* nobody listens there */
    atomic_bool stopping;
};
/* Fetch from the server at @address ("ip:port"), which must be one by @trust, up to
 * @hello->stream_index at least. @done runs
 * once, on the fetching thread, as its last act. 0 or E_NOMEM. */
int stream_fetch_start(struct stream_fetch *f,
                       struct reg *store,
                       const char *address,
                       const struct wire_hello *hello,
                       const struct trust *trust,
                       void (*done)(void *arg),
                       void *arg);
/* Cut a fetch short (harmless when none runs, and on a zeroed struct; needed after done(), too,
 * before the next start), wait for the thread, remove the file when it was not taken (path set to
 * NULL by the owner). It may take a tenth of a second, or as long as the file takes to sync. */
void stream_fetch_stop(struct stream_fetch *f);

#endif
