/* The lock of `rollcall lock`: the protocol of client/key_lock.h over the command line's HTTP
 * client, which provides the proxies, basic authentication and error messages of all commands.
 *
 * The lock delay leaves time to stop the program after the lease has expired:
 *
 *     0 s       3 s            14 s           19 s          20 s
 *     renewed   renew again    stop the work  work stopped  earliest start of another holder
 *
 * All functions block, and start no thread, so the process may fork between calls. The functions
 * that return int also return the errors of http_call_ok(). */
#ifndef CLI_KV_LOCK_CLIENT_H_
#define CLI_KV_LOCK_CLIENT_H_

#include <stdatomic.h>

#include "base/net/http_failover.h"
#include "cli/kv/lock_semaphore.h"

enum { LOCK_CLIENT_STOPPED_MS = 19000 };

/* The state that other processes may read, if the caller puts it in shared memory. */
struct lock_client_lease {
    _Atomic uint64_t renewed_ms; /* clock_boot_ms() when the last successful renewal was sent */
    atomic_uint address;         /* the position of the server address in use */
};

/* The caller sets the public fields and zeroes the others. */
struct lock_client {
    struct http_client client; /* a shallow copy of the command's client */
    const char *prefix;        /* without leading and trailing slashes */
    uint64_t limit;            /* the number of concurrent holders */
    uint64_t retries; /* consecutive failures of all addresses that are tolerated while holding */
    struct lock_client_lease *lease; /* borrowed; zeroed at first */
    /* The holder starts each transaction with check-session. The session then has no lock delay and
     * a shorter TTL, and the holder calls lock_client_acquire() again to renew it, and after an
     * error. */
    bool fenced;
    /* The servers have stopped responding, so each gets one short attempt. It may be set later. */
    bool is_giving_up;
    /* private */
    struct semaphore semaphore; /* with a limit of 1, only its member `lock` is used */
    struct http_server servers[HTTP_SERVERS_MAX];
    unsigned n_servers;
    char *key;
    char *key_prefix;
    uint64_t index;    /* of the previous read; 0: the next read does not block */
    uint64_t failures; /* consecutive */
};

/* Creates a session called @name. After a success, the caller must call lock_client_close(). */
int lock_client_open(struct lock_client *client, const char *name, struct errmsg *e);

static inline const char *lock_client_session(const struct lock_client *client)
{
    return client->semaphore.lock.session;
}

/* Sends the next request to @server, if the client listed it when it was opened. */
void lock_client_select(struct lock_client *client, const struct http_server *server);

/* Waits for the lock for up to @timeout_ms, or indefinitely if that is 0. Returns the errors of
 * key_lock_acquire(). */
int lock_client_acquire(struct lock_client *client, int64_t timeout_ms, struct errmsg *e);

/* Renews the session, and returns when the lock is lost. A request may block beyond the end of the
 * lease, so the caller must enforce the lease in another process or thread. */
void lock_client_monitor(struct lock_client *client);

/* Releases the lock or the semaphore's slot. */
int lock_client_release(struct lock_client *client, struct errmsg *e);

/* Deletes the key PREFIX/.lock. E_BUSY: another client uses it. */
int lock_client_delete_key(struct lock_client *client, struct errmsg *e);

/* Destroys the session and frees the memory. */
void lock_client_close(struct lock_client *client);

#endif
