/* A polled request goes to the current address only, with a short timeout, so that the loop around
 * it can renew the session in time. Other requests try each address once, or a single address three
 * times, because it may belong to a load balancer. */
#include "cli/kv/lock_client.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock_boot.h"
#include "base/list.h"

enum {
    FAILOVER_S = 2,        /* how long one of several servers may take to respond to a holder */
    SLOW_SERVER_S = 5,     /* the same for a single server, or after all servers have failed */
    LAST_SERVER_S = 15,    /* how long the last server may take when no lease is at risk */
    SESSION_EXPIRY_S = 30, /* twice the TTL */
    SINGLE_ADDRESS_ATTEMPTS = 3,
    UNVERIFIED_MAX_MS = 2 * KEY_LOCK_LEASE_MS,
};

static const char session_ttl[] = "15s";
static const char session_lock_delay[] = "20s";

static struct lock_client *lock_client_of(struct key_lock *lock)
{
    return container_of(lock, struct lock_client, semaphore.lock);
}

/* ---- the transport ---- */

/* Writes the path and the query of @request to @target. Returns how many seconds it may block. */
static int format_target(const struct lock_client *client,
                         const struct key_lock_request *request,
                         struct buf *target)
{
    char separator = '?';
    int wait_s = 0;
    buf_add_str(target, request->path);
    if (request->id != NULL) {
        http_escape_path(target, slice_str(request->id));
    }
    if (request->session_arg != NULL) {
        buf_printf(target, "?%s=%s", request->session_arg, client->semaphore.lock.session);
        separator = '&';
    }
    if (request->query[0] != '\0') {
        buf_printf(target, "%c%s", separator, request->query);
        separator = '&';
    }
    if (strcmp(request->method, "GET") == 0) {
        buf_printf(target, "%cconsistent=", separator);
    }
    if (client->index > 0 && request->wait_ms > 0) {
        buf_printf(target, "&index=%" PRIu64 "&wait=%" PRIu32 "ms", client->index,
                   request->wait_ms);
        wait_s = (int)((request->wait_ms + 500) / 1000);
    }
    buf_add_char(target, '\0');
    return wait_s;
}

/* Sends the request to the current address, and selects the next address if that fails. Returns 0
 * for a result, E_CONN if another server or a later attempt may succeed, or another error. */
static int send_to_current(const struct lock_client *client,
                           const struct key_lock_request *request,
                           const char *target,
                           int timeout_s,
                           struct http_answer *answer,
                           struct errmsg *e)
{
    struct http_addresses *all = client->client.to;
    const unsigned current = atomic_load(&client->lease->address);
    struct http_addresses one = {.n = 1, .proxies = all->proxies};
    struct http_client http = client->client;
    const struct http_server *server = &client->servers[current];
    one.items[0] = all->items[server->address];
    memcpy(one.ip, server->ip, sizeof one.ip);
    http.warn = NULL; /* the timeout is shorter than a probe */
    http.to = &one;
    http.progress_s = timeout_s;
    const struct slice body = slice_str(request->body != NULL ? request->body : "");
    const int rc = http_call_ok(&http, request->method, target, body, answer, e);
    if (rc == 0 || (answer->status == 404 && request->allow_404)) {
        all->warned = false;
        return 0;
    }
    const unsigned next = (current + 1) % client->n_servers;
    atomic_store(&client->lease->address, next);
    if (rc != E_CONN && rc != E_EOF && answer->status != 429 && answer->status < 500) {
        return rc;
    }
    if (next != current || request->polled) { /* otherwise the caller prints the error */
        http_failover_report(&client->client, server,
                             answer->status == 0 ? "does not respond" : "cannot serve the lock",
                             next != current ? &client->servers[next] : NULL);
    }
    return E_CONN;
}

static int attempt_timeout_s(const struct lock_client *client, bool polled, unsigned attempts_left)
{
    const unsigned addresses = client->n_servers;
    if (polled && client->fenced) {
        return FAILOVER_S; /* it has no lease to lose, and a standby must react quickly */
    }
    if (polled) {
        return addresses > 1 && client->failures < addresses ? FAILOVER_S : SLOW_SERVER_S;
    }
    return attempts_left > 1 || client->is_giving_up ? FAILOVER_S : LAST_SERVER_S;
}

static int send_with_failover(struct key_lock *lock,
                              const struct key_lock_request *request,
                              struct key_lock_response *response,
                              struct errmsg *e)
{
    struct lock_client *client = lock_client_of(lock);
    struct http_answer answer = {.status = 0};
    struct buf target = BUF_INIT;
    const int wait_s = format_target(client, request, &target);
    int rc = buf_ok(&target) ? E_CONN : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    const unsigned attempts =
        client->n_servers > 1 || client->is_giving_up ? client->n_servers : SINGLE_ADDRESS_ATTEMPTS;
    for (unsigned left = request->polled ? 1 : attempts; rc == E_CONN && left > 0; left--) {
        const int timeout_s = wait_s + attempt_timeout_s(client, request->polled, left);
        rc = send_to_current(client, request, target.p, timeout_s, &answer, e);
    }
    buf_fini(&target);
    if (strcmp(request->method, "GET") == 0) {
        client->index = rc == 0 ? answer.index : 0;
    }
    *response = (struct key_lock_response){.status = answer.status, .body = answer.body};
    return rc;
}

/* Counts a failure, and pauses when each address has been tried. */
static void count_failure(struct lock_client *client)
{
    if (++client->failures % client->n_servers == 0) {
        const struct timespec pause = {.tv_sec = KEY_LOCK_RETRY_MS / 1000};
        (void)nanosleep(&pause, NULL); /* a shorter pause does no harm */
    }
}

/* Continues an acquisition after a temporary error, until the session must have expired. */
static bool continue_while_session_lives(struct key_lock *lock, int rc)
{
    struct lock_client *client = lock_client_of(lock);
    if (rc == 0) {
        client->failures = 0;
        return true;
    }
    if (rc != E_CONN || client->fenced || key_lock_lease_age_ms(lock) / 1000 >= SESSION_EXPIRY_S ||
        client->failures / client->n_servers >= SESSION_EXPIRY_S) {
        return false;
    }
    count_failure(client);
    return true;
}

/* ---- opening and closing ---- */

static int create_named_session(struct lock_client *client, const char *name, struct errmsg *e)
{
    json_t *definition =
        json_pack("{s:s,s:s,s:s}", "Name", name, "TTL", client->fenced ? "10s" : session_ttl,
                  "LockDelay", client->fenced ? "0s" : session_lock_delay);
    if (client->n_servers > 1 || client->fenced) {
        /* The session must outlive the server that creates it. Without memory it does not. */
        (void)json_object_set_new(definition, "NodeChecks", json_array());
    }
    if (client->limit > 1) {
        /* Without memory, the contender entry of a crashed holder is left behind. */
        (void)json_object_set_new(definition, "Behavior", json_string("delete"));
    }
    char *text = json_dumps(definition, JSON_COMPACT);
    json_decref(definition);
    if (text == NULL) {
        return err_set(e, E_INVAL, "the name is not valid UTF-8");
    }
    const int rc = key_lock_create_session(&client->semaphore.lock, text, e);
    free(text);
    return rc;
}

static char *key_below(const char *prefix, const char *name)
{
    char *key = NULL;
    return asprintf(&key, "%s/%s", prefix, name) < 0 ? NULL : key;
}

int lock_client_open(struct lock_client *client, const char *name, struct errmsg *e)
{
    static const struct key_lock_transport transport = {
        .send = send_with_failover, .should_continue = continue_while_session_lives};
    const bool exclusive = client->limit == 1;
    client->n_servers = http_failover_servers(&client->client, 0, client->servers);
    client->key = key_below(client->prefix, ".lock");
    client->key_prefix = key_below(client->prefix, "");
    client->semaphore.limit = client->limit;
    client->semaphore.lock = (struct key_lock){
        .transport = &transport,
        .kind = exclusive ? &key_lock_exclusive : &semaphore_kind,
        .key = client->key,
        .prefix = exclusive ? NULL : client->key_prefix,
        .check_flags = true,
        .renewed_ms = &client->lease->renewed_ms,
    };
    const int rc = client->key != NULL && client->key_prefix != NULL
                       ? create_named_session(client, name, e)
                       : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    if (rc != 0) {
        err_prefix(e, "failed to create session");
        free(client->key);
        free(client->key_prefix);
    }
    return rc;
}

void lock_client_close(struct lock_client *client)
{
    key_lock_destroy_session(&client->semaphore.lock);
    free(client->key);
    free(client->key_prefix);
}

void lock_client_select(struct lock_client *client, const struct http_server *server)
{
    for (unsigned i = 0; i < client->n_servers; i++) {
        const struct http_server *listed = &client->servers[i];
        if (listed->address == server->address &&
            (listed->ip[0] == '\0' || strcmp(listed->ip, server->ip) == 0)) {
            atomic_store(&client->lease->address, i);
            return;
        }
    }
}

/* ---- the lock ---- */

int lock_client_acquire(struct lock_client *client, int64_t timeout_ms, struct errmsg *e)
{
    if (client->limit > 1) {
        const int rc = semaphore_join(&client->semaphore, e);
        if (rc != 0) {
            return rc;
        }
    }
    return key_lock_acquire(&client->semaphore.lock, timeout_ms > 0 ? timeout_ms : INT64_MAX, e);
}

void lock_client_monitor(struct lock_client *client)
{
    struct key_lock *lock = &client->semaphore.lock;
    uint64_t verified_ms = clock_boot_ms();
    client->index = 0;
    client->failures = 0;
    /* A holder that can renew but not read would never notice that its key was deleted. */
    while (clock_boot_ms() - verified_ms < UNVERIFIED_MAX_MS) {
        const struct key_lock_request request = key_lock_monitor_request(lock);
        struct key_lock_response response;
        struct errmsg ignored;
        int rc = send_with_failover(lock, &request, &response, &ignored);
        if (rc == 0) {
            rc = key_lock_monitor_response(lock, response.status, buf_slice(&response.body),
                                           &ignored);
            buf_fini(&response.body);
        }
        if (rc != 0) {
            if (rc == E_NOTFOUND || (client->failures + 1) / client->n_servers > client->retries) {
                return;
            }
            count_failure(client);
        } else if (!lock->renewing) {
            client->failures = 0;
            verified_ms = clock_boot_ms();
        }
    }
}

int lock_client_release(struct lock_client *client, struct errmsg *e)
{
    if (client->limit > 1) {
        return semaphore_leave(&client->semaphore, e);
    }
    const int rc = key_lock_release(&client->semaphore.lock, e);
    if (rc != 0) {
        err_prefix(e, "failed to release lock");
    }
    return rc;
}

static int delete_if_unused(struct lock_client *client, const json_t *entries, struct errmsg *e)
{
    struct key_lock *lock = &client->semaphore.lock;
    const json_t *entry = key_lock_find_entry(lock, entries);
    int rc = key_lock_check_flags(lock, entries, e);
    if (rc != 0 || entry == NULL) {
        return rc;
    }
    if (client->limit > 1) {
        rc = semaphore_check_unused(&client->semaphore, entries, e);
    } else if (key_lock_entry_text(entry, "Session")[0] != '\0') {
        rc = err_set(e, E_BUSY, "Lock in use");
    }
    if (rc != 0) {
        return rc;
    }
    struct key_lock_request request = {.method = "DELETE", .path = "/v1/kv/", .id = lock->key};
    (void)snprintf(request.query, sizeof request.query, "cas=%.0f",
                   json_number_value(json_object_get(entry, "ModifyIndex")));
    bool deleted = false;
    rc = key_lock_write(lock, &request, &deleted, e);
    return rc == 0 && !deleted ? err_set(e, E_BUSY, "Lock in use") : rc;
}

int lock_client_delete_key(struct lock_client *client, struct errmsg *e)
{
    json_t *entries = NULL;
    int rc = key_lock_read(&client->semaphore.lock, &entries, e);
    if (rc == 0) {
        rc = delete_if_unused(client, entries, e);
    }
    json_decref(entries);
    return rc;
}
