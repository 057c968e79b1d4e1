/* The protocol for holding a lock on a key, shared by the library (lock.c) and `rollcall lock`.
 * This header is internal. The protocol is the one of Consul's client library, so both kinds of
 * clients can wait for the same key.
 *
 * The module builds the requests and interprets the responses. The command's blocking functions
 * send them through a transport, which is responsible for addresses, timeouts and failover. The
 * library sends the single steps from its event loop.
 *
 * A successful renewal proves only that the session existed when the request was sent. A failed
 * node check or an operator can invalidate the session at any later time, and another client can
 * acquire the key one lock delay after that. The lease therefore starts when the renewal is sent,
 * and the session's lock delay must be longer than KEY_LOCK_LEASE_MS.
 *
 * One thread at a time may use a lock. Any thread may call key_lock_lease_age_ms(). */
#ifndef CLIENT_KEY_LOCK_H_
#define CLIENT_KEY_LOCK_H_

#include <jansson.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

enum {
    KEY_LOCK_RENEW_MS = 3000, /* the rest of the lease covers three servers that hang */
    KEY_LOCK_LEASE_MS = 14000,
    KEY_LOCK_RETRY_MS = 1000,
    KEY_LOCK_SESSION_SIZE = 64,
    KEY_LOCK_QUERY_SIZE = 64,
};

/* Every request may be sent more than once: a second session expires unused, and the result of an
 * acquisition or of a check-and-set is read back. */
struct key_lock_request {
    const char *method;
    const char *path;
    const char *id;          /* a key or session ID to escape and append to the path; may be NULL */
    const char *session_arg; /* the query parameter whose value is our session ID; may be NULL */
    char query[KEY_LOCK_QUERY_SIZE]; /* further parameters, escaped; may be empty */
    const char *body;                /* may be NULL */
    uint32_t wait_ms; /* how long a read may wait for a change since the previous read */
    bool allow_404;   /* 404 is a result, not an error */
    bool polled;      /* a loop repeats the request, so the transport need not try every server */
};

struct key_lock_response {
    int status;
    struct buf body;
};

struct key_lock;

struct key_lock_transport {
    /* Sends @request. Returns 0 for status 200 or an allowed 404, and the caller then frees the
     * body. Otherwise returns an error other than E_TIMEOUT. */
    int (*send)(struct key_lock *lock,
                const struct key_lock_request *request,
                struct key_lock_response *response,
                struct errmsg *e);
    /* Receives the result of each acquisition attempt, which may be 0, and returns false to give
     * up. It may sleep. If it is NULL, every error is final. */
    bool (*should_continue)(struct key_lock *lock, int rc);
};

enum key_lock_state {
    KEY_LOCK_BUSY,    /* wait until the entries change */
    KEY_LOCK_DELAYED, /* a lock delay is in effect, whose end does not wake a blocking query */
    KEY_LOCK_HELD,
};

/* The difference between an exclusive lock and a semaphore. @entries is from key_lock_read(). */
struct key_lock_kind {
    const char *name;
    uint64_t flags; /* the value of Flags by which Consul's clients recognize the keys */
    int (*try_acquire)(struct key_lock *lock,
                       const json_t *entries,
                       enum key_lock_state *state,
                       struct errmsg *e);
    bool (*is_held)(struct key_lock *lock, const json_t *entries);
};

extern const struct key_lock_kind key_lock_exclusive;

/* The owner sets the public fields and zeroes the others. All pointers are borrowed. */
struct key_lock {
    const struct key_lock_transport *transport;
    const struct key_lock_kind *kind;
    const char *key;
    const char *prefix; /* read all keys with this prefix; NULL: read only @key */
    const char *value;  /* stored in the keys that are acquired; may be NULL */
    bool check_flags;   /* read the key first, and reject it if it has another use */
    /* clock_boot_ms() when the last successful renewal was sent. May be in shared memory. */
    _Atomic uint64_t *renewed_ms;
    /* The following fields are read-only for the owner. */
    char session[KEY_LOCK_SESSION_SIZE];
    bool renewing; /* the last request of key_lock_monitor_request() is a renewal */
    bool read_due; /* a renewal has succeeded, so the next request is a read */
    uint64_t sent_ms;
};

/* The functions that return int also return the errors of the transport. */

/* Creates the session from the JSON text @definition. E_PROTO: the response has no session ID. */
int key_lock_create_session(struct key_lock *lock, const char *definition, struct errmsg *e);

/* Destroys the session. If that fails, the session expires by its TTL. */
void key_lock_destroy_session(struct key_lock *lock);

/* Tries at least once to acquire the lock, waits up to @timeout_ms, and renews the session
 * meanwhile. E_TIMEOUT: the lock is busy. E_NOTFOUND: the session was invalidated. E_INVAL: the key
 * has another use. The caller must check the lease before it starts the protected work. */
int key_lock_acquire(struct key_lock *lock, int64_t timeout_ms, struct errmsg *e);

/* Releases an exclusive lock without a lock delay. It is not an error if the lock is lost. */
int key_lock_release(struct key_lock *lock, struct errmsg *e);

/* Returns the time since the last successful renewal was sent, including suspension. */
int64_t key_lock_lease_age_ms(const struct key_lock *lock);

/* ---- Monitoring a held lock. These two functions do no I/O, so an event loop can use them. ----
 */

/* Returns the request to send now: a renewal, or a read that blocks until a renewal is due. */
struct key_lock_request key_lock_monitor_request(struct key_lock *lock);

/* Processes the response to that request. E_NOTFOUND: the lock is lost. E_PROTO: the status or the
 * body is unexpected. */
int key_lock_monitor_response(struct key_lock *lock,
                              int status,
                              struct slice body,
                              struct errmsg *e);

/* ---- Single steps of an exclusive lock, for an event loop. They do no I/O either. ---- */

/* Returns the request that creates the session. The lease starts with this call. */
struct key_lock_request key_lock_session_request(struct key_lock *lock, const char *definition);
/* Stores the session's ID. E_PROTO: @body has none. */
int key_lock_session_response(struct key_lock *lock, struct slice body, struct errmsg *e);

/* Returns the request that renews the session. */
struct key_lock_request key_lock_renewal_request(struct key_lock *lock);
/* Extends the lease. E_NOTFOUND: the session was invalidated. E_PROTO: unexpected @status. */
int key_lock_renewal_response(struct key_lock *lock, int status, struct errmsg *e);

/* Returns a read of the entries that blocks for up to @wait_ms. */
struct key_lock_request key_lock_poll_request(const struct key_lock *lock, int64_t wait_ms);

/* These return the requests that acquire and release the key, and that destroy the session. */
struct key_lock_request key_lock_acquire_request(const struct key_lock *lock, const char *key);
struct key_lock_request key_lock_release_request(const struct key_lock *lock);
struct key_lock_request key_lock_destroy_request(const struct key_lock *lock);

/* ---- Building blocks for other kinds of locks. ---- */

/* Reads the lock's entries into the array *@entries, which the caller releases. All numbers in it
 * are reals, because Flags can exceed jansson's integers. */
int key_lock_read(struct key_lock *lock, json_t **entries, struct errmsg *e);

/* Returns the entry of the lock's key in @entries, or NULL. */
const json_t *key_lock_find_entry(const struct key_lock *lock, const json_t *entries);

/* Returns the string @field of @entry, or "" if either is missing. */
const char *key_lock_entry_text(const json_t *entry, const char *field);

/* Returns E_INVAL if the lock's key exists in @entries and has another use. */
int key_lock_check_flags(const struct key_lock *lock, const json_t *entries, struct errmsg *e);

/* Sends a write, and sets *@applied (may be NULL) to the server's result. */
int key_lock_write(struct key_lock *lock,
                   const struct key_lock_request *request,
                   bool *applied,
                   struct errmsg *e);

/* Tries once to lock @key with the session. */
int key_lock_acquire_key(struct key_lock *lock, const char *key, bool *acquired, struct errmsg *e);

#endif
