/* librollcall: the C client for Rollcall and Consul. It registers services, discovers the
 * instances of other services, reads and writes keys, and holds locks.
 *
 * Each client has a background thread that does all network I/O. If a server crashes, hangs or
 * loses contact with its cluster, the thread switches to the next server.
 *
 *     struct rollcall *c;
 *     struct rollcall_registration *r;
 *     struct rollcall_error e;
 *     const struct rollcall_service me = {
 *         .size = sizeof me, .name = "hello", .port = 9001, .http = "/health",
 *         .routes = (const char *const[]){"hello GET /hello/{name}", NULL}};
 *     if (rollcall_new(NULL, &c, &e) != 0 || rollcall_register(c, &me, &r, &e) != 0) {
 *         errx(1, "%s", e.text);
 *     }
 *     if (rollcall_registered(r, 3000, &e) != 0) {
 *         warnx("not registered yet: %s", e.text);
 *     }
 *     ... serve until SIGTERM, and continue to serve during the next two calls ...
 *     rollcall_drain(r, 5000);
 *     rollcall_drained(r, UINT32_MAX, &e);
 *     rollcall_free(c);
 *
 * These rules apply to all functions.
 *
 * Errors. A function that can fail returns 0 or a negative enum rollcall_code. After a failure, @e
 * contains a message, unless @e is NULL. Any such function can return ROLLCALL_EINVAL,
 * ROLLCALL_ENOMEM, ROLLCALL_ELIMIT and ROLLCALL_EPLACE. Its comment lists the other codes.
 *
 * Ownership. A function borrows its arguments until it returns. A failed call keeps no reference
 * and writes no result.
 *
 * Threads. All functions are thread-safe, but the call that frees a handle must be its last use.
 *
 * Callbacks. They run on the background thread, one at a time. Keep them short, because they delay
 * heartbeats. A blocking function returns ROLLCALL_EPLACE in a callback, unless its comment says
 * otherwise. Freeing a handle waits for a running callback, so do not hold a mutex that a callback
 * needs.
 *
 * Event loops. Each function that waits for a server has a form that does not. Its name contains
 * "try" or ends with "async", or it has a @wait_ms that can be 0. See rollcall_done_fn.
 *
 * Forks. A child process must create its own client. With an inherited handle, functions return
 * ROLLCALL_EPLACE, and freeing the handle does nothing. exec() closes all descriptors. fork() waits
 * until the library's threads hold no lock, and up to a second for a pending name lookup.
 *
 * Global state. The library installs a fork handler, and uses OpenSSL for HTTPS. It neither raises
 * nor handles signals, and its threads receive none.
 *
 * Compatibility. A struct with a `size` field can grow in later versions. Set that field to the
 * sizeof the struct, and leave unused fields zero. */
#ifndef ROLLCALL_H_
#define ROLLCALL_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define ROLLCALL_API __attribute__((visibility("default")))
#else
#define ROLLCALL_API
#endif

/* The version of this header. Version 1.2.3 has the number 10203. */
#define ROLLCALL_VERSION_MAJOR 0
#define ROLLCALL_VERSION_MINOR 5
#define ROLLCALL_VERSION_PATCH 0
#define ROLLCALL_VERSION_NUMBER \
    (ROLLCALL_VERSION_MAJOR * 10000 + ROLLCALL_VERSION_MINOR * 100 + ROLLCALL_VERSION_PATCH)

/* Returns the ROLLCALL_VERSION_NUMBER of the library that is running. Does not block. */
ROLLCALL_API uint32_t rollcall_version(void);

enum rollcall_code {
    /* An argument is invalid. The message names it. */
    ROLLCALL_EINVAL = -1,
    /* Memory, a thread or a file descriptor could not be allocated. */
    ROLLCALL_ENOMEM = -2,
    /* The client has 1,024 handles and pending calls, or a response is larger than 16 MiB. */
    ROLLCALL_ELIMIT = -3,
    /* The function is not allowed in a callback, or the handle belongs to the parent process. */
    ROLLCALL_EPLACE = -4,
    /* No server completed the request in time. The message contains the last error. */
    ROLLCALL_ETIMEOUT = -5,
    /* A server refused the request, for example for a missing permission. The message contains
     * its response. */
    ROLLCALL_EREFUSED = -6,
    /* The key does not exist, or the service has no healthy instance with a share of its split. */
    ROLLCALL_ENOTFOUND = -7,
    /* Another client has changed the key or holds the lock. */
    ROLLCALL_ECONFLICT = -8,
    /* A server failed during a write. The write may have been applied, or may still be. */
    ROLLCALL_EUNKNOWN = -9,
    /* rollcall_free() has canceled or rejected an asynchronous call. A canceled write may have been
     * applied, or may still be. */
    ROLLCALL_ECANCELED = -10,
};

struct rollcall_error {
    char text[512]; /* a NUL-terminated message of one line */
};

/* The result of an asynchronous call. It contains no borrowed pointer, so a callback can copy it
 * and pass the copy to another thread. */
struct rollcall_result {
    int code; /* 0, or the error that the blocking form of the call would return */
    /* After a successful rollcall_get_async(), the value. Free it with rollcall_value_free(). */
    struct rollcall_value *value;
    /* After a successful rollcall_lock_async(), the lock. Release it as after rollcall_lock(). */
    struct rollcall_lock *lock;
    struct rollcall_error error; /* the message, if @code is not 0 */
};

/* The completion callback of a function whose name ends with "async".
 *
 * Such a function copies its arguments, does not block, and is allowed in a callback. If it returns
 * an error, @done is never called. If it returns 0, @done is called exactly once on the background
 * thread, possibly before the function has returned. To continue in an event loop, store the result
 * and wake the loop, for example with uv_async_send().
 *
 * Calls run concurrently, and in no defined order. If one call depends on another, start it after
 * the other has completed. @done may be NULL, unless the call returns a value or a lock. */
typedef void rollcall_done_fn(void *arg, const struct rollcall_result *result);

/* ---- client ---- */

struct rollcall;

struct rollcall_options {
    size_t size;
    /* Up to 16 server addresses, separated by commas. The default is CONSUL_HTTP_ADDR from the
     * environment, or 127.0.0.1:8500. An address has one of these forms:
     *   "host:port" or "https://host:port". Write an IPv6 address in brackets.
     *   "http://gateway/path", for servers behind a gateway. The default port is 80 or 443.
     *   "unix:///path", for a Unix socket.
     * If a host name resolves to several addresses, each of them is a server. "user:password@"
     * before the host, or CONSUL_HTTP_AUTH, adds basic authentication. */
    const char *addresses;
    /* The ACL token. The default is CONSUL_HTTP_TOKEN, or the content of the file that
     * CONSUL_HTTP_TOKEN_FILE names. The library reads that file again before each request. */
    const char *token;
    /* The datacenter for discovery, keys and locks. The default is that of the servers. */
    const char *datacenter;
    /* The time limit of a call, including all retries. The default is 10,000. */
    uint32_t timeout_ms;
    /* An optional callback for failovers, refused requests and warnings. @line has no newline, and
     * never contains a token. */
    void (*log)(void *arg, const char *line);
    void *log_arg;

    /* The following fields configure HTTPS. If a field is false or NULL, the environment variable
     * in its comment applies. Files are in PEM format. The library reads a changed file again
     * before the next connection. */

    /* Use HTTPS for all servers, regardless of their scheme (CONSUL_HTTP_SSL=true). */
    bool https;
    /* Do not verify server certificates (CONSUL_HTTP_SSL_VERIFY=false). This is insecure: the token
     * is sent to any host that accepts the connection. */
    bool unverified;
    /* A file (CONSUL_CACERT) and a directory (CONSUL_CAPATH) with the trusted CA certificates.
     * Without either, the library trusts the system's CAs. */
    const char *ca_file;
    const char *ca_path;
    /* The client certificate (CONSUL_CLIENT_CERT) and its key (CONSUL_CLIENT_KEY), for mTLS. */
    const char *cert_file;
    const char *key_file;
    /* The name to expect in server certificates (CONSUL_TLS_SERVER_NAME). The default is the host
     * of each address. */
    const char *server_name;
};

/* Creates a client with the options @o, or with the defaults if @o is NULL. Does not block, and
 * succeeds even if no server is running. Free *@c with rollcall_free().
 *
 * ROLLCALL_EINVAL: an option is invalid, or a certificate or token file cannot be read. */
ROLLCALL_API int rollcall_new(const struct rollcall_options *o,
                              struct rollcall **c,
                              struct rollcall_error *e);

/* Deregisters the client's services, releases its locks, and frees all its handles and @c itself.
 * @c may be NULL. No other thread may be in a call that uses @c. Pending asynchronous calls
 * complete first, with ROLLCALL_ECANCELED, while all handles are still valid.
 *
 * Blocks for up to timeout_ms, even if a server or a name lookup hangs, and also waits for a
 * running callback. In a callback, it does nothing. In an exit handler, OpenSSL may already have
 * shut down, and the library then cannot contact HTTPS servers. */
ROLLCALL_API void rollcall_free(struct rollcall *c);

/* ---- registration ---- */

enum rollcall_status { ROLLCALL_PASSING, ROLLCALL_WARNING, ROLLCALL_CRITICAL };

/* The definition of a service instance. Each list is optional, and ends with NULL. */
struct rollcall_service {
    size_t size;
    /* The service name, by which callers discover the instance. Required. */
    const char *name;
    /* The instance ID. Keep it across restarts, so that a new process replaces the previous
     * registration. The default is "<name>-<host name>-<port>". */
    const char *id;
    /* The address to advertise. The default is the local address of the connection to the
     * registry, and follows the host to a new address. If the registry runs on this host, the
     * default is the address of its node. */
    const char *address;
    uint16_t port;
    /* The instance's share of requests, relative to the other instances. The default is 1. */
    uint16_t weight;
    const char *const *tags;
    /* Entries "key=value". A key consists of letters, digits, '-' and '_'. */
    const char *const *meta;
    /* Routes for gateways: "[<id>] [METHOD[,METHOD...]] /path [key=value...]". The word before the
     * path is an ID unless it is a method in upper case, or a list of methods. */
    const char *const *routes;
    /* An HTTP check, which passes with a 2xx status: a path on this instance, such as "/health", or
     * a URL. */
    const char *http;
    /* A gRPC check (grpc.health.v1): "/" or "/<service>" on this instance, or
     * "host:port/<service>". */
    const char *grpc;
    /* The interval at which the registry runs these checks: at least 1,000, by default 10,000. */
    uint32_t interval_ms;
    /* A TTL check: the instance becomes critical after this time without a heartbeat. The library
     * sends three heartbeats per TTL. The minimum is 1,000. The default is 15,000 if the instance
     * has no other check, and otherwise no TTL check. */
    uint32_t ttl_ms;
    /* The registry deregisters the instance after it has been critical for this time: at least
     * 60,000, by default 600,000. */
    uint32_t forget_ms;
    /* Named ports, as entries "name=port". `port` remains the default port. If no entry has its
     * number, it gets the name "default". */
    const char *const *ports;
    /* A TCP check, which passes if a connection is accepted: "" for this instance's address and
     * port, or "host:port". It runs every interval_ms. */
    const char *tcp;
    /* Rollcall sends the instance a rising share of requests for this time after its checks have
     * started to pass: 1,000 to 3,600,000. It uses the meta key "warmup". The default is none. */
    uint32_t warmup_ms;

    /* The following fields apply to the HTTP, gRPC and TCP checks. */

    /* The time limit of a probe. The default is interval_ms, but at most 5,000. */
    uint32_t check_timeout_ms;
    /* The number of consecutive results that change the status. By default, one is enough.
     * The first success after a registration always is. failures_before_warning needs a
     * failures_before_critical that is at least as large. */
    uint16_t success_before_passing;
    uint16_t failures_before_warning;
    uint16_t failures_before_critical;
    /* Probe with TLS. If `http` is a URL, its scheme decides instead. */
    bool check_tls;
    /* Do not verify the instance's certificate. */
    bool check_tls_skip_verify;
    /* The name to expect in that certificate. The default is the host of the check's target. */
    const char *check_tls_server_name;
};

struct rollcall_registration;

/* Validates and copies @s, and registers it in the background as soon as a server responds. Does
 * not block. The library then sends the heartbeats, and registers the instance again if the
 * registry loses it. @r may be NULL. rollcall_deregister() or rollcall_free() frees *@r.
 *
 * If several processes on a host register one ID, the latest owns the instance. The others neither
 * update nor deregister it. They register it again if it disappears or its TTL expires.
 *
 * ROLLCALL_EINVAL: a field or a route is invalid. */
ROLLCALL_API int rollcall_register(struct rollcall *c,
                                   const struct rollcall_service *s,
                                   struct rollcall_registration **r,
                                   struct rollcall_error *e);

/* Returns 0 once the instance is registered. Blocks for up to @wait_ms. With a @wait_ms of 0, it
 * does not block and is allowed in a callback.
 *
 * ROLLCALL_ETIMEOUT: the instance is not registered yet.
 * ROLLCALL_EREFUSED: a server refused the registration. The library keeps retrying. */
ROLLCALL_API int rollcall_registered(struct rollcall_registration *r,
                                     uint32_t wait_ms,
                                     struct rollcall_error *e);

/* Sets the status of the TTL check. The library sends it at once and with each later heartbeat.
 * Does not block, and has no effect without a TTL check. @note is the check's output for
 * operators. It may be NULL, and is truncated to 255 bytes. */
ROLLCALL_API void rollcall_report(struct rollcall_registration *r,
                                  enum rollcall_status status,
                                  const char *note);

/* Makes the TTL check depend on the program's own loop. After the first call, the program must
 * call this function at least three times per TTL, or the check becomes critical within the TTL.
 * The next call restores the status. Does not block, and normally only reads a clock.
 *
 * ROLLCALL_EINVAL: the instance has no TTL check. */
ROLLCALL_API int rollcall_heartbeat(struct rollcall_registration *r, struct rollcall_error *e);

/* Starts to take the instance out of lookups, before the program stops. Does not block. Keep
 * serving until rollcall_drained() no longer returns ROLLCALL_ETIMEOUT, and then deregister.
 *
 * The instance stays registered, in maintenance mode. The drain ends @drain_ms after the servers
 * have confirmed that, so that gateways and DNS caches stop sending requests. 5,000 is usual. The
 * registry adds at most 4 s. An instance that was never registered needs no wait.
 *
 * A further call only replaces @drain_ms. A drain cannot be undone. */
ROLLCALL_API void rollcall_drain(struct rollcall_registration *r, uint32_t drain_ms);

/* Returns 0 once the drain has ended. Blocks for up to @wait_ms. With a @wait_ms of 0, it does not
 * block and is allowed in a callback.
 *
 * ROLLCALL_ETIMEOUT: the drain continues. After any other result, the program should stop.
 * ROLLCALL_EUNKNOWN, ROLLCALL_EREFUSED: the time is up, but no server has confirmed the removal
 * from lookups. */
ROLLCALL_API int rollcall_drained(struct rollcall_registration *r,
                                  uint32_t wait_ms,
                                  struct rollcall_error *e);

/* Deregisters the instance and frees @r, which may be NULL. Blocks for up to timeout_ms, except in
 * a callback. If no server responds, the instance remains until it has been critical for
 * forget_ms. An instance in an operator's maintenance stays registered, so that the maintenance
 * survives a restart. */
ROLLCALL_API void rollcall_deregister(struct rollcall_registration *r);

/* The asynchronous form of rollcall_deregister(). After a return value of 0, the caller must not
 * use @r. The result's code is ROLLCALL_ETIMEOUT or ROLLCALL_EREFUSED if the instance could not be
 * deregistered. If rollcall_free() cancels the call, it still deregisters the instance. */
ROLLCALL_API int rollcall_deregister_async(struct rollcall_registration *r,
                                           rollcall_done_fn *done,
                                           void *arg,
                                           struct rollcall_error *e);

/* ---- discovery ---- */

/* An instance of a service. It is immutable, and each list ends with NULL. */
struct rollcall_instance {
    const char *id;
    const char *address;
    uint16_t port;
    uint16_t weight; /* as registered, also during a warm-up */
    const char *const *tags;
    const char *const *meta;  /* entries "key=value" */
    const char *const *ports; /* entries "name=port"; empty if the instance has no named ports */
};

/* Returns the port of @i that has the name @name, or 0 if there is none. Does not block. */
ROLLCALL_API uint16_t rollcall_port(const struct rollcall_instance *i, const char *name);

/* An immutable snapshot of the healthy instances of a service: those whose checks all pass. If
 * there are none, Rollcall returns the instances with a warning instead. Consul does not. A traffic
 * split for lookups omits the instances without a share. */
struct rollcall_instances {
    size_t count;
    const struct rollcall_instance *const *all; /* in the order of the server's response */
};

struct rollcall_discovery;

/* Starts to track the healthy instances of the service @name. If @tag is not NULL, only instances
 * with that tag are included, and no traffic split applies. Does not block. Changes arrive within
 * milliseconds. While no server responds, the last known instances and split remain in use.
 *
 * @changed may be NULL. It is called after the first response and after each change of the
 * instances or the split, and borrows @now until it returns. rollcall_forget() or rollcall_free()
 * frees *@d. */
ROLLCALL_API int rollcall_discover(struct rollcall *c,
                                   const char *name,
                                   const char *tag,
                                   void (*changed)(void *arg, const struct rollcall_instances *now),
                                   void *arg,
                                   struct rollcall_discovery **d,
                                   struct rollcall_error *e);

/* Returns the status of the last response for @d. Blocks for up to @wait_ms until the first one has
 * arrived and @changed has processed it. With a @wait_ms of 0, it does not block and is allowed in
 * a callback.
 *
 * ROLLCALL_ETIMEOUT: no server has responded yet.
 * ROLLCALL_EREFUSED: a server refused the lookup. The library retries every 10 s, and any instances
 * from an earlier response remain in use. */
ROLLCALL_API int rollcall_discovered(struct rollcall_discovery *d,
                                     uint32_t wait_ms,
                                     struct rollcall_error *e);

/* Selects an instance of @d by weighted round robin. An instance has a reduced weight during its
 * warm-up, and is avoided after a failed call (see rollcall_report_call()). *@i stays valid until
 * rollcall_release(), even after the instance is deregistered or the client is freed.
 *
 * If the service has a traffic split for lookups, the pick first selects a tag of the split by its
 * percentage, and then an instance with that tag.
 *
 * Blocks until the first response has arrived, but only until timeout_ms after the first call that
 * waited for @d. Later calls never block. In a callback, it works like rollcall_try_pick().
 *
 * ROLLCALL_ENOTFOUND: the service has no healthy instance.
 * ROLLCALL_ETIMEOUT: no server has responded yet.
 * ROLLCALL_EREFUSED: a server refused the lookup, and there is no earlier response. */
ROLLCALL_API int rollcall_pick(struct rollcall_discovery *d,
                               const struct rollcall_instance **i,
                               struct rollcall_error *e);

/* Works like rollcall_pick(), but never blocks. */
ROLLCALL_API int rollcall_try_pick(struct rollcall_discovery *d,
                                   const struct rollcall_instance **i,
                                   struct rollcall_error *e);

/* Reports the result of a call to @i, which rollcall_pick() has returned and which is not released
 * yet. Report successes too. Report a failure if the instance is at fault, for example after a
 * timeout, a refused connection or a 503, but not for an invalid request. Does not block. @i may be
 * NULL. The function is safe after rollcall_forget() and rollcall_free(), and then has no effect.
 *
 * After a failure, picks avoid the instance for 500 ms, so a retry gets another one. One pick then
 * returns it as a trial. If the trial succeeds, the instance gets its share again. If the trial
 * fails, the pause doubles, up to 30 s. Results of earlier calls do not change the pause.
 *
 * In a traffic split, the other instances with the same tag receive the share of an avoided one. If
 * all of them are avoided, the other tags above 0% do.
 *
 * Picks never avoid the last remaining instance. Lists include avoided instances. A trial has its
 * own pointer, so compare instances by their fields. */
ROLLCALL_API void rollcall_report_call(const struct rollcall_instance *i, bool succeeded);

/* Releases the result of rollcall_pick(). @i may be NULL. Does not block. */
ROLLCALL_API void rollcall_release(const struct rollcall_instance *i);

/* Returns all instances of @d in *@all, which stays valid until rollcall_release_all(). Blocks and
 * fails like rollcall_pick(), except that an empty list is not an error. */
ROLLCALL_API int rollcall_list(struct rollcall_discovery *d,
                               const struct rollcall_instances **all,
                               struct rollcall_error *e);

/* Works like rollcall_list(), but never blocks. */
ROLLCALL_API int rollcall_try_list(struct rollcall_discovery *d,
                                   const struct rollcall_instances **all,
                                   struct rollcall_error *e);

/* Releases the result of rollcall_list(). @all may be NULL. Does not block. */
ROLLCALL_API void rollcall_release_all(const struct rollcall_instances *all);

/* Returns the milliseconds since a server last confirmed the instances of @d, or UINT64_MAX before
 * the first response. The result stays below 35,000 while a server responds. Does not block. */
ROLLCALL_API uint64_t rollcall_age_ms(struct rollcall_discovery *d);

/* Stops and frees @d, which may be NULL. Its callback is not called again after this function has
 * returned. Waits for a running callback, but not for a server. It is allowed in a callback. */
ROLLCALL_API void rollcall_forget(struct rollcall_discovery *d);

/* The asynchronous form of rollcall_forget(). After a return value of 0, the caller must not use
 * @d. Its callback can still be running, but has returned for the last time when @done runs. */
ROLLCALL_API int rollcall_forget_async(struct rollcall_discovery *d,
                                       rollcall_done_fn *done,
                                       void *arg,
                                       struct rollcall_error *e);

/* ---- KV store ---- */

struct rollcall_value {
    const char *key;
    const char *data; /* @size bytes, followed by a NUL */
    size_t size;
    uint64_t index; /* increases with each change of the key; for rollcall_cas() */
};

/* Reads @key. Blocks for up to timeout_ms. Free *@v with rollcall_value_free().
 *
 * ROLLCALL_ENOTFOUND: the key does not exist.
 * ROLLCALL_ETIMEOUT, ROLLCALL_EREFUSED: no server responded, or a server refused the request. */
ROLLCALL_API int rollcall_get(struct rollcall *c,
                              const char *key,
                              struct rollcall_value **v,
                              struct rollcall_error *e);

/* Frees @v, which may be NULL. Does not block. */
ROLLCALL_API void rollcall_value_free(struct rollcall_value *v);

/* Writes @size bytes, at most 512 KiB, to @key. Blocks for up to timeout_ms. A failover can repeat
 * the write, so use rollcall_cas() if other clients write the same key.
 *
 * ROLLCALL_ETIMEOUT, ROLLCALL_EREFUSED: as for rollcall_get(). */
ROLLCALL_API int rollcall_put(struct rollcall *c,
                              const char *key,
                              const void *data,
                              size_t size,
                              struct rollcall_error *e);

/* Writes like rollcall_put(), but only if the key still has the index @index. With an @index of 0,
 * the key must not exist. Blocks for up to timeout_ms. The write is never sent twice.
 *
 * ROLLCALL_ECONFLICT: the key has another index.
 * ROLLCALL_EUNKNOWN: a server failed, and the write can still be applied. Repeat the call with the
 * same @index. If that returns ROLLCALL_ECONFLICT, read the key to learn the outcome.
 * ROLLCALL_ETIMEOUT, ROLLCALL_EREFUSED: as for rollcall_get(). */
ROLLCALL_API int rollcall_cas(struct rollcall *c,
                              const char *key,
                              const void *data,
                              size_t size,
                              uint64_t index,
                              struct rollcall_error *e);

/* Deletes @key. A missing key is not an error. Blocks for up to timeout_ms.
 *
 * ROLLCALL_ETIMEOUT, ROLLCALL_EREFUSED: as for rollcall_get(). */
ROLLCALL_API int rollcall_delete(struct rollcall *c, const char *key, struct rollcall_error *e);

/* The asynchronous forms of these four functions. A client sends up to 8 of their requests at a
 * time, and queues the others. The time in the queue counts toward timeout_ms. */
ROLLCALL_API int rollcall_get_async(struct rollcall *c,
                                    const char *key,
                                    rollcall_done_fn *done,
                                    void *arg,
                                    struct rollcall_error *e);
ROLLCALL_API int rollcall_put_async(struct rollcall *c,
                                    const char *key,
                                    const void *data,
                                    size_t size,
                                    rollcall_done_fn *done,
                                    void *arg,
                                    struct rollcall_error *e);
ROLLCALL_API int rollcall_cas_async(struct rollcall *c,
                                    const char *key,
                                    const void *data,
                                    size_t size,
                                    uint64_t index,
                                    rollcall_done_fn *done,
                                    void *arg,
                                    struct rollcall_error *e);
ROLLCALL_API int rollcall_delete_async(struct rollcall *c,
                                       const char *key,
                                       rollcall_done_fn *done,
                                       void *arg,
                                       struct rollcall_error *e);

struct rollcall_watch;
/* In C++, the function rollcall_watch() hides the name of the struct. */
typedef struct rollcall_watch rollcall_watch_handle;

/* Starts to watch @key, or all keys with that prefix if it ends with '/'. Does not block.
 *
 * @changed is called with the current values, and again after each change. Changes in quick
 * succession can be coalesced. The callback borrows the @count values until it returns. A @count of
 * 0 means that no key exists. rollcall_unwatch() or rollcall_free() frees *@w. */
ROLLCALL_API int rollcall_watch(struct rollcall *c,
                                const char *key,
                                void (*changed)(void *arg,
                                                const struct rollcall_value *const *values,
                                                size_t count),
                                void *arg,
                                struct rollcall_watch **w,
                                struct rollcall_error *e);

/* Returns the status of the last response for @w. Blocks and fails like rollcall_discovered(). A
 * refused watch does not call @changed, so use this function to detect a missing permission. */
ROLLCALL_API int rollcall_watched(struct rollcall_watch *w,
                                  uint32_t wait_ms,
                                  struct rollcall_error *e);

/* Stops and frees @w, which may be NULL. Its callback is not called again after this function has
 * returned. Waits for a running callback, but not for a server. It is allowed in a callback. */
ROLLCALL_API void rollcall_unwatch(struct rollcall_watch *w);

/* The asynchronous form of rollcall_unwatch(). See rollcall_forget_async(). */
ROLLCALL_API int rollcall_unwatch_async(struct rollcall_watch *w,
                                        rollcall_done_fn *done,
                                        void *arg,
                                        struct rollcall_error *e);

/* ---- locks ---- */

struct rollcall_lock;
/* In C++, the function rollcall_lock() hides the name of the struct. */
typedef struct rollcall_lock rollcall_lock_handle;

/* Acquires an exclusive lock on @key, and renews it in the background. @value becomes the key's
 * value, and may be NULL. Blocks for up to @wait_ms while another client holds the lock. With a
 * @wait_ms of 0, it tries once. Each request can take timeout_ms in addition. rollcall_unlock() or
 * rollcall_free() releases and frees *@l.
 *
 * @lost may be NULL. It is called once if the lock is lost: either an operator has removed it, or
 * the last successful renewal was sent 14 s ago. Unless an operator deletes or releases the key,
 * another client acquires the lock 15 s after that renewal at the earliest. If the session expires
 * by its TTL, that time is 45 s.
 *
 * ROLLCALL_ECONFLICT: another client holds the lock.
 * ROLLCALL_ETIMEOUT, ROLLCALL_EREFUSED: as for rollcall_get(). */
ROLLCALL_API int rollcall_lock(struct rollcall *c,
                               const char *key,
                               const char *value,
                               uint32_t wait_ms,
                               void (*lost)(void *arg),
                               void *arg,
                               struct rollcall_lock **l,
                               struct rollcall_error *e);

/* The asynchronous form of rollcall_lock(). Both callbacks receive @arg. @lost is called only after
 * @done has received the lock. */
ROLLCALL_API int rollcall_lock_async(struct rollcall *c,
                                     const char *key,
                                     const char *value,
                                     uint32_t wait_ms,
                                     void (*lost)(void *arg),
                                     rollcall_done_fn *done,
                                     void *arg,
                                     struct rollcall_error *e);

/* Returns true until the lock is lost. Call it before each step of the protected work. It reads a
 * clock that includes suspension, so the result is correct even if @lost has not run yet. In a
 * forked child, it returns false. Does not block. */
ROLLCALL_API bool rollcall_locked(struct rollcall_lock *l);

/* Releases the lock and frees @l, which may be NULL. Blocks for up to timeout_ms. In a callback, it
 * does not block, and the release continues in the background. If no server responds, the lock
 * remains until its session expires. */
ROLLCALL_API void rollcall_unlock(struct rollcall_lock *l);

/* The asynchronous form of rollcall_unlock(). After a return value of 0, the caller must not use
 * @l. Its @lost callback has returned for the last time when @done runs. The result's code is 0 if
 * a server has confirmed the release. @l is freed in any case. */
ROLLCALL_API int rollcall_unlock_async(struct rollcall_lock *l,
                                       rollcall_done_fn *done,
                                       void *arg,
                                       struct rollcall_error *e);

#ifdef __cplusplus
}
#endif

#endif
