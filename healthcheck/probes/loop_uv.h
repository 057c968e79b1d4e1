/* The probe loop: libuv's loop, the schedule on one of its timers, and what all probes share.
 *
 * Owns the read buffers, the resolver and the TLS context. Belongs to the thread that called
 * hc_loop_init(), until hc_loop_fini(); so does all that hangs on it (probes, connections, sockets,
 * look-ups), and their functions assert it. Used inside this folder only.
 *
 * Invariant: callbacks of this folder are never run inside the call that took them; what could be
 * answered at once goes through a timer that is due now. */
#ifndef HEALTHCHECK_LOOP_UV_H_
#define HEALTHCHECK_LOOP_UV_H_

#include <stdatomic.h>
#include <uv.h>

#include "base/err.h"
#include "base/list.h"
#include "base/net/proxy.h"
#include "base/owner.h"
#include "base/rand.h"
#include "base/tls/tls_identity.h"
#include "healthcheck/probes/schedule.h"

enum {
    HC_READ_SIZE = 64 * 1024,  /* one read from a socket */
    HC_PLAIN_SIZE = 16 * 1024, /* one decrypted TLS record */
    HC_TURN_TIMERS = 512,      /* timers that fire in one turn of the loop */
    HC_WATCHES_MAX = 65536 /* watched connections; also at most a third of the file descriptors */
};

struct hc_resolver;

struct hc_loop {
    struct owner owner; /* the thread that runs it */
    uv_loop_t uv;
    uv_timer_t timer;
    uv_prepare_t prepare;
    uv_check_t check;
    struct hc_schedule schedule;
    struct hc_resolver *resolver;
    struct tls_identity *tls; /* our certificate and authorities; NULL until the first TLS probe */
    struct tls_identity *own_tls; /* the same, unless the owner of the loop has set it */
    atomic_bool own_tls_stale;    /* set by any thread: read the system's CAs again */
    uint64_t own_tls_due_ms;      /* when to check whether their file has changed */
    struct proxies proxies;
    unsigned n_watches; /* watch.h */
    unsigned watches_max;
    struct list watches;
    int host_timeout_s; /* a watch ends after this silence of its host; 0: never */
    unsigned files_max; /* no watch gets a descriptor from this one on: base/files.h */
    struct rng rng;
    uint64_t wake_by_ns; /* when the loop went to wait: until when, at the latest */
    uint64_t armed_ms;   /* what `timer` waits for, on the loop's clock; UINT64_MAX: nothing */
    char *read;          /* HC_READ_SIZE bytes; borrowed to one read callback at a time */
    char *plain;         /* HC_PLAIN_SIZE bytes, likewise */
};

/* E_NOMEM, E_IO. After an error nothing is kept. */
int hc_loop_init(struct hc_loop *loop, uint64_t seed, struct errmsg *e);
/* Close what the loop itself owns and run it until all handles are gone. No probe may run. */
void hc_loop_fini(struct hc_loop *loop);

/* For TLS probes: loop->tls, or one that believes the system's authorities. NULL without memory. */
struct tls_identity *hc_loop_tls(struct hc_loop *loop);

/* The time that the schedule counts in. */
uint64_t hc_loop_now(void);

/* For uv_read_start() and uv_udp_recv_start(), on handles whose loop is a struct hc_loop's. */
void hc_loop_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf);

#endif
