/* Acquisition is a blocking loop: renew the session if that is due, wait for the entries to
 * change, and try again. Monitoring alternates between renewals and blocking reads. */
#include "client/key_lock.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/clock_boot.h"

/* ---- entries ---- */

const char *key_lock_entry_text(const json_t *entry, const char *field)
{
    const char *text = json_string_value(json_object_get(entry, field));
    return text != NULL ? text : "";
}

const json_t *key_lock_find_entry(const struct key_lock *lock, const json_t *entries)
{
    for (size_t i = 0; i < json_array_size(entries); i++) {
        const json_t *entry = json_array_get(entries, i);
        if (lock->prefix == NULL || strcmp(key_lock_entry_text(entry, "Key"), lock->key) == 0) {
            return entry;
        }
    }
    return NULL;
}

int key_lock_check_flags(const struct key_lock *lock, const json_t *entries, struct errmsg *e)
{
    /* This compares the upper 53 bits, which is enough to recognize a random constant. */
    const json_t *entry = key_lock_find_entry(lock, entries);
    if (entry == NULL ||
        json_number_value(json_object_get(entry, "Flags")) == (double)lock->kind->flags) {
        return 0;
    }
    return err_set(e, E_INVAL, "Existing key does not match %s use", lock->kind->name);
}

static int decode_entries(int status, struct slice body, json_t **entries, struct errmsg *e)
{
    if (status != 200 && status != 404) {
        return err_set(e, E_PROTO, "unexpected status %d", status);
    }
    if (status == 404) {
        body = SLICE_LIT("[]");
    }
    json_error_t error;
    *entries = json_loadb(body.len > 0 ? body.p : "", body.len,
                          JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &error);
    if (*entries == NULL) {
        return err_set(e, E_PROTO, "line %d, column %d: %s", error.line, error.column, error.text);
    }
    return 0;
}

/* ---- reads and writes ---- */

static struct key_lock_request entries_request(const struct key_lock *lock)
{
    if (lock->prefix == NULL) {
        return (struct key_lock_request){
            .method = "GET", .path = "/v1/kv/", .id = lock->key, .allow_404 = true};
    }
    return (struct key_lock_request){.method = "GET",
                                     .path = "/v1/kv/",
                                     .id = lock->prefix,
                                     .query = "recurse=",
                                     .allow_404 = true};
}

struct key_lock_request key_lock_poll_request(const struct key_lock *lock, int64_t wait_ms)
{
    struct key_lock_request request = entries_request(lock);
    request.wait_ms = wait_ms > 0 ? (uint32_t)wait_ms : 0;
    request.polled = true;
    return request;
}

static int fetch_entries(struct key_lock *lock,
                         const struct key_lock_request *request,
                         json_t **entries,
                         struct errmsg *e)
{
    struct key_lock_response response;
    int rc = lock->transport->send(lock, request, &response, e);
    if (rc != 0) {
        return rc;
    }
    rc = decode_entries(response.status, buf_slice(&response.body), entries, e);
    buf_fini(&response.body);
    return rc;
}

int key_lock_read(struct key_lock *lock, json_t **entries, struct errmsg *e)
{
    const struct key_lock_request request = entries_request(lock);
    return fetch_entries(lock, &request, entries, e);
}

int key_lock_write(struct key_lock *lock,
                   const struct key_lock_request *request,
                   bool *applied,
                   struct errmsg *e)
{
    struct key_lock_response response;
    const int rc = lock->transport->send(lock, request, &response, e);
    if (rc != 0) {
        return rc;
    }
    if (applied != NULL) {
        *applied = slice_starts(buf_slice(&response.body), SLICE_LIT("true"));
    }
    buf_fini(&response.body);
    return 0;
}

/* Returns a request that acquires or releases @key, depending on @action. */
static struct key_lock_request ownership_request(const struct key_lock *lock,
                                                 const char *action,
                                                 const char *key)
{
    struct key_lock_request request = {
        .method = "PUT", .path = "/v1/kv/", .id = key, .session_arg = action};
    (void)snprintf(request.query, sizeof request.query, "flags=%" PRIu64, lock->kind->flags);
    return request;
}

struct key_lock_request key_lock_acquire_request(const struct key_lock *lock, const char *key)
{
    struct key_lock_request request = ownership_request(lock, "acquire", key);
    request.body = lock->value;
    return request;
}

int key_lock_acquire_key(struct key_lock *lock, const char *key, bool *acquired, struct errmsg *e)
{
    const struct key_lock_request request = key_lock_acquire_request(lock, key);
    return key_lock_write(lock, &request, acquired, e);
}

struct key_lock_request key_lock_release_request(const struct key_lock *lock)
{
    /* The request carries the flags, because a write without them resets them to 0. */
    return ownership_request(lock, "release", lock->key);
}

int key_lock_release(struct key_lock *lock, struct errmsg *e)
{
    const struct key_lock_request request = key_lock_release_request(lock);
    return key_lock_write(lock, &request, NULL, e);
}

/* ---- the session ---- */

struct key_lock_request key_lock_session_request(struct key_lock *lock, const char *definition)
{
    atomic_store(lock->renewed_ms, clock_boot_ms());
    return (struct key_lock_request){
        .method = "PUT", .path = "/v1/session/create", .body = definition};
}

int key_lock_session_response(struct key_lock *lock, struct slice body, struct errmsg *e)
{
    json_t *root = json_loadb(body.p, body.len, 0, NULL);
    const int len =
        snprintf(lock->session, sizeof lock->session, "%s", key_lock_entry_text(root, "ID"));
    json_decref(root);
    if (len <= 0 || (size_t)len >= sizeof lock->session) {
        return err_set(e, E_PROTO, "the response contains no session ID");
    }
    return 0;
}

int key_lock_create_session(struct key_lock *lock, const char *definition, struct errmsg *e)
{
    const struct key_lock_request request = key_lock_session_request(lock, definition);
    struct key_lock_response response;
    int rc = lock->transport->send(lock, &request, &response, e);
    if (rc == 0) {
        rc = key_lock_session_response(lock, buf_slice(&response.body), e);
        buf_fini(&response.body);
    }
    return rc;
}

struct key_lock_request key_lock_destroy_request(const struct key_lock *lock)
{
    return (struct key_lock_request){
        .method = "PUT", .path = "/v1/session/destroy/", .id = lock->session};
}

void key_lock_destroy_session(struct key_lock *lock)
{
    const struct key_lock_request request = key_lock_destroy_request(lock);
    struct errmsg ignored;
    (void)key_lock_write(lock, &request, NULL, &ignored); /* the TTL is the fallback */
}

int64_t key_lock_lease_age_ms(const struct key_lock *lock)
{
    const uint64_t renewed_ms = atomic_load(lock->renewed_ms);
    return (int64_t)(clock_boot_ms() - renewed_ms);
}

struct key_lock_request key_lock_renewal_request(struct key_lock *lock)
{
    lock->sent_ms = clock_boot_ms();
    return (struct key_lock_request){.method = "PUT",
                                     .path = "/v1/session/renew/",
                                     .id = lock->session,
                                     .allow_404 = true,
                                     .polled = true};
}

int key_lock_renewal_response(struct key_lock *lock, int status, struct errmsg *e)
{
    if (status == 404) {
        return err_set(e, E_NOTFOUND, "session %s has been invalidated", lock->session);
    }
    if (status != 200) {
        return err_set(e, E_PROTO, "unexpected status %d", status);
    }
    atomic_store(lock->renewed_ms, lock->sent_ms);
    return 0;
}

static int renew_if_due(struct key_lock *lock, struct errmsg *e)
{
    if (key_lock_lease_age_ms(lock) < KEY_LOCK_RENEW_MS) {
        return 0;
    }
    const struct key_lock_request request = key_lock_renewal_request(lock);
    struct key_lock_response response;
    const int rc = lock->transport->send(lock, &request, &response, e);
    if (rc != 0) {
        return rc;
    }
    buf_fini(&response.body);
    return key_lock_renewal_response(lock, response.status, e);
}

/* ---- the exclusive lock ---- */

static const char *exclusive_holder(const struct key_lock *lock, const json_t *entries)
{
    return key_lock_entry_text(key_lock_find_entry(lock, entries), "Session");
}

static bool exclusive_is_held(struct key_lock *lock, const json_t *entries)
{
    return strcmp(exclusive_holder(lock, entries), lock->session) == 0;
}

static int exclusive_try_acquire(struct key_lock *lock,
                                 const json_t *entries,
                                 enum key_lock_state *state,
                                 struct errmsg *e)
{
    if (exclusive_holder(lock, entries)[0] != '\0') {
        *state = exclusive_is_held(lock, entries) ? KEY_LOCK_HELD : KEY_LOCK_BUSY;
        return 0;
    }
    bool acquired = false;
    const int rc = key_lock_acquire_key(lock, lock->key, &acquired, e);
    if (rc == 0) {
        *state = acquired ? KEY_LOCK_HELD : KEY_LOCK_DELAYED;
    }
    return rc;
}

const struct key_lock_kind key_lock_exclusive = {
    .name = "lock",
    .flags = 0x2ddccbc058a50c18,
    .try_acquire = exclusive_try_acquire,
    .is_held = exclusive_is_held,
};

/* ---- acquisition ---- */

/* Tries to lock the key without reading it, which saves a request when the lock is free. */
static int try_without_reading(struct key_lock *lock, enum key_lock_state *state, struct errmsg *e)
{
    bool acquired = false;
    const int rc = key_lock_acquire_key(lock, lock->key, &acquired, e);
    *state = acquired ? KEY_LOCK_HELD : KEY_LOCK_BUSY;
    return rc;
}

/* Waits up to @left_ms, or until the next attempt is due, and then tries to acquire the lock. */
static int wait_and_try(struct key_lock *lock,
                        int64_t left_ms,
                        enum key_lock_state *state,
                        struct errmsg *e)
{
    int64_t wait_ms = left_ms < KEY_LOCK_RENEW_MS ? left_ms : KEY_LOCK_RENEW_MS;
    if (*state == KEY_LOCK_DELAYED && wait_ms > 0) {
        const int64_t ms = wait_ms < KEY_LOCK_RETRY_MS ? wait_ms : KEY_LOCK_RETRY_MS;
        const struct timespec pause = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
        (void)nanosleep(&pause, NULL); /* a shorter pause does no harm */
        wait_ms = 0;
    }
    *state = KEY_LOCK_BUSY;
    const struct key_lock_request request = key_lock_poll_request(lock, wait_ms);
    json_t *entries = NULL;
    int rc = fetch_entries(lock, &request, &entries, e);
    if (rc == 0 && lock->check_flags) {
        rc = key_lock_check_flags(lock, entries, e);
    }
    if (rc == 0) {
        rc = lock->kind->try_acquire(lock, entries, state, e);
    }
    json_decref(entries);
    return rc;
}

int key_lock_acquire(struct key_lock *lock, int64_t timeout_ms, struct errmsg *e)
{
    const struct key_lock_transport *transport = lock->transport;
    const uint64_t start_ms = clock_boot_ms();
    enum key_lock_state state = KEY_LOCK_BUSY;
    for (bool first = true;; first = false) {
        const int64_t left_ms = timeout_ms - (int64_t)(clock_boot_ms() - start_ms);
        const bool held_before = state == KEY_LOCK_HELD;
        if (left_ms <= 0 && !first && !held_before) {
            return err_set(e, E_TIMEOUT, "%s", err_text(E_TIMEOUT));
        }
        int rc = renew_if_due(lock, e);
        if (rc == 0 && !held_before) {
            rc = first && !lock->check_flags ? try_without_reading(lock, &state, e)
                                             : wait_and_try(lock, left_ms, &state, e);
        }
        /* After a slow acquisition the lease is about to expire, so the loop renews it first. */
        if (rc == 0 && state == KEY_LOCK_HELD &&
            (held_before || key_lock_lease_age_ms(lock) < KEY_LOCK_LEASE_MS / 2)) {
            return 0;
        }
        if (transport->should_continue != NULL ? !transport->should_continue(lock, rc) : rc != 0) {
            return rc;
        }
    }
}

/* ---- monitoring ---- */

struct key_lock_request key_lock_monitor_request(struct key_lock *lock)
{
    const int64_t until_renewal_ms = KEY_LOCK_RENEW_MS - key_lock_lease_age_ms(lock);
    /* A read follows every renewal, so that slow renewals cannot hide the loss of the key. */
    lock->renewing = until_renewal_ms <= 0 && !lock->read_due;
    lock->read_due = false;
    return lock->renewing ? key_lock_renewal_request(lock)
                          : key_lock_poll_request(lock, until_renewal_ms);
}

int key_lock_monitor_response(struct key_lock *lock,
                              int status,
                              struct slice body,
                              struct errmsg *e)
{
    if (lock->renewing) {
        const int rc = key_lock_renewal_response(lock, status, e);
        lock->read_due = rc == 0;
        return rc;
    }
    json_t *entries = NULL;
    int rc = decode_entries(status, body, &entries, e);
    if (rc == 0 && !lock->kind->is_held(lock, entries)) {
        rc = err_set(e, E_NOTFOUND, "session %s no longer holds the key", lock->session);
    }
    json_decref(entries);
    return rc;
}
