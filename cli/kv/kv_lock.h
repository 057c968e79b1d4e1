/* Locks and semaphores in the key-value store, as Consul's client library makes them, so that both
 * kinds of programs may wait for the same one.
 *
 *     PREFIX/.lock        n = 1: locked by the session that holds it
 *                         n > 1: {"Limit": n, "Holders": {session: true, ...}}
 *     PREFIX/<session>    n > 1: each that holds or waits, locked by its session
 *
 * A successful renewal proves only that the session existed when the request was sent. A failed
 * node check or an operator can invalidate it at any later time, long before its TTL expires. The
 * holder's lease is therefore the lock delay, measured from when that renewal was sent:
 *
 *     0 s       3 s            14 s           19 s          20 s
 *     renewed   renew again    stop the work  work stopped  earliest start of another holder
 *
 * One thread, which must keep calling, because the calls renew the session. */
#ifndef CLI_KV_LOCK_H_
#define CLI_KV_LOCK_H_

#include <stdatomic.h>

#include "base/net/http_client.h"

enum {
    KV_LOCK_TTL_S = 15,
    KV_LOCK_DELAY_S = 20,
    KV_LOCK_LEASE_MS = 14000,
    KV_LOCK_STOPPED_MS = 19000,
};

/* The state that other processes may read, if the caller puts it in shared memory. */
struct kv_lock_lease {
    _Atomic uint64_t renewed_ms; /* clock_boot_ms() when the last successful renewal was sent */
    atomic_uint address;         /* the position of the server address in use */
};

struct kv_lock {
    struct http_client client; /* a view of the command's */
    const char *prefix;        /* without a slash at its ends */
    uint64_t n;                /* holders at a time */
    uint64_t retries; /* consecutive failures of all addresses that kv_lock_watch() tolerates */
    struct kv_lock_lease *lease; /* borrowed; zeroed at first */
    char session[64];
};

/* Make the session, called @name. Errors as http_call_ok(). */
int kv_lock_open(struct kv_lock *l, const char *name, struct errmsg *e);

/* Wait until it is ours, @timeout_ms at most, or for ever (0). E_TIMEOUT; E_INVAL when the key has
 * another use, and errors as http_call_ok(). */
int kv_lock_take(struct kv_lock *l, int64_t timeout_ms, struct errmsg *e);

/* Renews the session, and returns when the lock is lost. A request may block beyond the end of the
 * lease, so the caller must enforce the lease in another process or thread. */
void kv_lock_watch(struct kv_lock *l);

/* Give it back. Errors as http_call_ok(). */
int kv_lock_release(struct kv_lock *l, struct errmsg *e);
/* Delete its key. E_BUSY: others use it. */
int kv_lock_clean(struct kv_lock *l, struct errmsg *e);
/* End the session, and with it what it still holds. */
void kv_lock_close(struct kv_lock *l);

#endif
