#include "cli/kv/kv_lock.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock_boot.h"
#include "cli/api_call.h"
#include "cli/input.h"

enum {
    RENEW_MS = 3000,
    RETRY_MS = 1000,
    FAILOVER_S = 2,     /* how long one of several servers may take to respond to a holder */
    SLOW_SERVER_S = 5,  /* the same for a single server, or after all servers have failed */
    LAST_SERVER_S = 15, /* how long the last server may take when no lease is at risk */
    SESSION_ID_LEN = 36,
};

/* What Consul's library keeps beside the values, to know its own keys. */
static const uint64_t lock_flags = 0x2ddccbc058a50c18;
static const uint64_t semaphore_flags = 0xe0f69a2baa414de0;

static void lock_rest(int ms)
{
    const struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L};
    (void)nanosleep(&t, NULL); /* a shorter one does no harm */
}

static uint64_t kv_flags(const struct kv_lock *l)
{
    return l->n == 1 ? lock_flags : semaphore_flags;
}

/* ---- requests ---- */

/* "/v1/kv/PREFIX/@name" */
static void add_lock_path(const struct kv_lock *l, struct buf *path, const char *name)
{
    buf_add_str(path, "/v1/kv/");
    http_escape_path(path, slice_str(l->prefix));
    buf_printf(path, "/%s", name);
}

struct lock_request {
    const char *method;
    struct buf path; /* freed by the function that sends the request */
    struct slice body;
    int wait_s;       /* how long the server may block the request */
    bool may_be_gone; /* 404 is a result, not an error */
    /* 0: try each address once. Otherwise, try only the current address, for this long. */
    int timeout_s;
};

/* Sends @r to the current address only, and selects the next address if that fails. Returns 0 for
 * a result, E_CONN if another server or a later attempt may succeed, or another error. */
static int send_to_current(const struct kv_lock *l,
                           const struct lock_request *r,
                           int timeout_s,
                           struct http_answer *a,
                           struct errmsg *e)
{
    const unsigned at = atomic_load(&l->lease->address);
    struct http_addresses one = {.n = 1, .proxies = l->client.to->proxies};
    struct http_client client = l->client;
    one.items[0] = l->client.to->items[at];
    client.to = &one;
    client.progress_s = r->wait_s + timeout_s;
    a->status = 0;
    int rc = http_call_ok(&client, r->method, r->path.p, r->body, a, e);
    if (rc == 0 || (a->status == 404 && r->may_be_gone)) {
        return 0;
    }
    atomic_store(&l->lease->address, (at + 1) % l->client.to->n);
    return rc == E_EOF || a->status == 429 || a->status >= 500 ? E_CONN : rc;
}

/* Every request of a lock may be repeated: a second session expires unused, and the result of an
 * acquisition or of a check-and-set is read back. On success the caller frees a->body. */
static int lock_send(const struct kv_lock *l,
                     struct lock_request *r,
                     struct http_answer *a,
                     struct errmsg *e)
{
    buf_add_char(&r->path, '\0');
    int rc = buf_ok(&r->path) ? E_CONN : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    for (unsigned left = r->timeout_s > 0 ? 1 : l->client.to->n; rc == E_CONN && left > 0; left--) {
        const int timeout_s = r->timeout_s > 0 ? r->timeout_s
                              : left > 1       ? FAILOVER_S
                                               : LAST_SERVER_S;
        rc = send_to_current(l, r, timeout_s, a, e);
    }
    buf_fini(&r->path);
    return rc;
}

/* Send a write; false when the server answers so. */
static int lock_write(const struct kv_lock *l,
                      const char *method,
                      struct buf *path,
                      struct slice body,
                      bool *done,
                      struct errmsg *e)
{
    struct http_answer a;
    struct lock_request r = {.method = method, .path = *path, .body = body};
    int rc = lock_send(l, &r, &a, e);
    if (rc == 0) {
        *done = a.body.len >= 4 && memcmp(a.body.p, "true", 4) == 0;
        buf_fini(&a.body);
    }
    return rc;
}

static int64_t lease_age_ms(const struct kv_lock *l)
{
    const uint64_t renewed_ms = atomic_load(&l->lease->renewed_ms);
    return (int64_t)(clock_boot_ms() - renewed_ms);
}

/* Renews the session. E_NOTFOUND: it has been invalidated. */
static int lock_renew(struct kv_lock *l, int timeout_s, struct errmsg *e)
{
    struct http_answer a;
    struct lock_request r = {.method = "PUT", .may_be_gone = true, .timeout_s = timeout_s};
    buf_printf(&r.path, "/v1/session/renew/%s", l->session);
    const uint64_t sent_ms = clock_boot_ms();
    int rc = lock_send(l, &r, &a, e);
    if (rc != 0) {
        return rc;
    }
    buf_fini(&a.body);
    if (a.status == 404) {
        return err_set(e, E_NOTFOUND, "session %s has been invalidated", l->session);
    }
    atomic_store(&l->lease->renewed_ms, sent_ms);
    return 0;
}

/* The entry, or with a semaphore all below the prefix, as a list that the caller releases. With
 * *@index from before it waits for a change, up to @wait_ms. */
static int lock_read(struct kv_lock *l,
                     uint64_t *index,
                     int64_t wait_ms,
                     int timeout_s,
                     json_t **list,
                     struct errmsg *e)
{
    struct http_answer a;
    struct lock_request r = {.method = "GET", .may_be_gone = true, .timeout_s = timeout_s};
    add_lock_path(l, &r.path, l->n == 1 ? ".lock?consistent=" : "?recurse=&consistent=");
    if (*index > 0 && wait_ms > 0) {
        buf_printf(&r.path, "&index=%llu&wait=%lldms", (unsigned long long)*index,
                   (long long)wait_ms);
        r.wait_s = (int)((wait_ms + 500) / 1000);
    }
    *index = 0;
    int rc = lock_send(l, &r, &a, e);
    if (rc != 0) {
        return rc;
    }
    *list = a.status == 404 ? json_array() : input_json(buf_slice(&a.body), e);
    *index = a.index;
    buf_fini(&a.body);
    return *list == NULL ? E_PROTO : 0;
}

/* Of a list, the entry that the lock is; NULL: it is not there. */
static const json_t *lock_entry(const struct kv_lock *l, const json_t *list)
{
    size_t n = strlen(l->prefix);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *key = answer_str(json_array_get(list, i), "Key");
        if (strncmp(key, l->prefix, n) == 0 && strcmp(key + n, "/.lock") == 0) {
            return json_array_get(list, i);
        }
    }
    return NULL;
}

static int check_use(const struct kv_lock *l, const json_t *entry, struct errmsg *e)
{
    uint64_t flags = 0;
    bool ours = entry == NULL ||
                (input_u64(json_object_get(entry, "Flags"), &flags) && flags == kv_flags(l));
    return ours ? 0
                : err_set(e, E_INVAL, "Existing key does not match %s use",
                          l->n == 1 ? "lock" : "semaphore");
}

/* Locks the key @name below the prefix with our session. */
static int acquire_entry(const struct kv_lock *l, const char *name, bool *done, struct errmsg *e)
{
    struct buf path = BUF_INIT;
    add_lock_path(l, &path, name);
    buf_printf(&path, "?acquire=%s&flags=%llu", l->session, (unsigned long long)kv_flags(l));
    return lock_write(l, "PUT", &path, slice_str(""), done, e);
}

static int delete_entry(const struct kv_lock *l, const char *name, struct errmsg *e)
{
    struct buf path = BUF_INIT;
    bool unused;
    add_lock_path(l, &path, name);
    return lock_write(l, "DELETE", &path, slice_str(""), &unused, e);
}

/* ---- the holders of a semaphore ---- */

/* {"Limit": n, "Holders": {...}} as it is stored; the caller releases it. NULL: @e says why. */
static json_t *holders_read(const struct kv_lock *l, const json_t *list, struct errmsg *e)
{
    const json_t *entry = lock_entry(l, list);
    const char *stored = answer_str(entry, "Value");
    if (stored[0] == '\0') {
        return json_pack("{s:I,s:{}}", "Limit", (json_int_t)l->n, "Holders");
    }
    struct buf text = BUF_INIT;
    buf_add_str(&text, stored);
    json_t *all =
        buf_ok(&text) && input_base64(&text) == 0 ? input_json(buf_slice(&text), e) : NULL;
    buf_fini(&text);
    if (!json_is_object(json_object_get(all, "Holders"))) {
        json_decref(all);
        (void)err_set(e, E_PROTO, "lock decoding failed");
        return NULL;
    }
    return all;
}

static bool has_contender_entry(const json_t *list, const char *session)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (strcmp(answer_str(json_array_get(list, i), "Session"), session) == 0) {
            return true;
        }
    }
    return false;
}

/* Removes from @holders the invalidated sessions whose lock delay has expired, and sets *@delayed
 * if others remain. The servers know nothing of slots, but they apply the delay to the contender
 * entry of the session. The delay has therefore expired when we can lock that key. */
static int holders_prune(const struct kv_lock *l,
                         const json_t *list,
                         json_t *holders,
                         bool *delayed,
                         struct errmsg *e)
{
    const char *holder;
    json_t *v;
    void *next;
    json_object_foreach_safe(holders, next, holder, v)
    {
        if (has_contender_entry(list, holder)) {
            continue;
        }
        bool expired = true;
        if (strlen(holder) == SESSION_ID_LEN &&
            strspn(holder, "0123456789abcdefABCDEF-") == SESSION_ID_LEN) {
            int rc = acquire_entry(l, holder, &expired, e);
            rc = rc == 0 && expired ? delete_entry(l, holder, e) : rc;
            if (rc != 0) {
                return rc;
            }
        }
        if (expired) {
            (void)json_object_del(holders, holder); /* it is there */
        }
        *delayed = *delayed || !expired;
    }
    return 0;
}

/* Store @all in the place of what @list showed. */
static int holders_write(const struct kv_lock *l,
                         const json_t *list,
                         const json_t *all,
                         bool *done,
                         struct errmsg *e)
{
    struct buf path = BUF_INIT;
    char *text = json_dumps(all, JSON_COMPACT);
    add_lock_path(l, &path, ".lock");
    buf_printf(&path, "?flags=%llu&cas=%lld", (unsigned long long)semaphore_flags,
               answer_int(lock_entry(l, list), "ModifyIndex"));
    path.failed = path.failed || text == NULL;
    int rc = lock_write(l, "PUT", &path, slice_str(text != NULL ? text : ""), done, e);
    free(text);
    return rc;
}

static int take_place(struct kv_lock *l,
                      const json_t *list,
                      bool *held,
                      bool *delayed,
                      struct errmsg *e)
{
    json_t *all = holders_read(l, list, e);
    json_t *holders = json_object_get(all, "Holders");
    int rc = all == NULL ? E_PROTO : 0;
    if (rc == 0 && answer_int(all, "Limit") != (long long)l->n) {
        rc = err_set(e, E_INVAL, "semaphore limit conflict (lock: %lld, local: %llu)",
                     answer_int(all, "Limit"), (unsigned long long)l->n);
    }
    rc = rc == 0 ? holders_prune(l, list, holders, delayed, e) : rc;
    /* An earlier write may have succeeded although its response was lost. */
    *held = rc == 0 && json_object_get(holders, l->session) != NULL &&
            has_contender_entry(list, l->session);
    if (rc == 0 && !*held && json_object_size(holders) < l->n) {
        (void)json_object_set_new(holders, l->session, json_true()); /* else the look shows it */
        rc = holders_write(l, list, all, held, e);
    }
    json_decref(all);
    return rc;
}

/* ---- taking ---- */

int kv_lock_open(struct kv_lock *l, const char *name, struct errmsg *e)
{
    struct http_answer a;
    char ttl[16];
    char delay[16];
    (void)snprintf(ttl, sizeof ttl, "%ds", (int)KV_LOCK_TTL_S); /* both fit */
    (void)snprintf(delay, sizeof delay, "%ds", (int)KV_LOCK_DELAY_S);
    json_t *o = json_pack("{s:s,s:s,s:s}", "Name", name, "TTL", ttl, "LockDelay", delay);
    if (l->client.to->n > 1) {
        /* The session must outlive the server that creates it. Without memory it does not. */
        (void)json_object_set_new(o, "NodeChecks", json_array());
    }
    if (l->n > 1) {
        (void)json_object_set_new(o, "Behavior", json_string("delete")); /* else a key stays */
    }
    char *body = json_dumps(o, JSON_COMPACT);
    json_decref(o);
    atomic_store(&l->lease->renewed_ms, clock_boot_ms());
    int rc = body == NULL ? err_set(e, E_INVAL, "the name is not valid UTF-8") : 0;
    if (rc == 0) {
        struct lock_request r = {.method = "PUT", .body = slice_str(body)};
        buf_add_str(&r.path, "/v1/session/create");
        rc = lock_send(l, &r, &a, e);
    }
    free(body);
    if (rc == 0) {
        json_t *got = input_json(buf_slice(&a.body), e);
        int n = snprintf(l->session, sizeof l->session, "%s", answer_str(got, "ID"));
        rc = n > 0 && (size_t)n < sizeof l->session
                 ? 0
                 : err_set(e, E_PROTO, "the response contains no session ID");
        json_decref(got);
        buf_fini(&a.body);
    }
    if (rc != 0) {
        err_prefix(e, "failed to create session");
    }
    return rc;
}

/* One look at it. @free: nobody holds it, and still it cannot be had yet. */
static int try_take(struct kv_lock *l,
                    const json_t *list,
                    bool *held,
                    bool *free_,
                    struct errmsg *e)
{
    const json_t *entry = lock_entry(l, list);
    int rc = check_use(l, entry, e);
    if (rc != 0 || l->n > 1) {
        return rc != 0 ? rc : take_place(l, list, held, free_, e);
    }
    const char *holder = answer_str(entry, "Session");
    *held = strcmp(holder, l->session) == 0;
    if (holder[0] != '\0') {
        return 0;
    }
    rc = acquire_entry(l, ".lock", held, e);
    *free_ = !*held;
    return rc;
}

/* Returns how long the current server may take after @failures consecutive failures. */
static int timeout_after(const struct kv_lock *l, uint64_t failures)
{
    return l->client.to->n > 1 && failures < l->client.to->n ? FAILOVER_S : SLOW_SERVER_S;
}

/* Counts a failure, and pauses when each address has been tried. */
static void note_failure(const struct kv_lock *l, uint64_t *failures)
{
    if (++*failures % l->client.to->n == 0) {
        lock_rest(RETRY_MS);
    }
}

/* Waits up to @wait_ms for a change and then tries to acquire the lock. */
static int wait_and_try(struct kv_lock *l,
                        uint64_t *index,
                        int64_t wait_ms,
                        int timeout_s,
                        bool *held,
                        struct errmsg *e)
{
    json_t *list = NULL;
    bool delayed = false;
    int rc = lock_read(l, index, wait_ms, timeout_s, &list, e);
    rc = rc == 0 ? try_take(l, list, held, &delayed, e) : rc;
    json_decref(list);
    if (rc == 0 && delayed && !*held) {
        *index = 0; /* the end of a lock delay does not wake a blocking query */
        lock_rest(wait_ms <= 0 ? 0 : wait_ms < RETRY_MS ? (int)wait_ms : RETRY_MS);
    }
    return rc;
}

int kv_lock_take(struct kv_lock *l, int64_t timeout_ms, struct errmsg *e)
{
    const int64_t start_ms = (int64_t)clock_boot_ms();
    uint64_t index = 0;
    uint64_t failures = 0;
    bool held = false;
    if (l->n > 1) {
        bool made = false;
        int rc = acquire_entry(l, l->session, &made, e);
        if (rc != 0 || !made) {
            return rc != 0 ? rc : err_set(e, E_BUSY, "failed to make contender entry");
        }
    }
    for (bool tried = false;; tried = true) {
        const int64_t left_ms =
            timeout_ms == 0 ? RENEW_MS : timeout_ms - ((int64_t)clock_boot_ms() - start_ms);
        const int timeout_s = timeout_after(l, failures);
        if (left_ms <= 0 && tried && !held) {
            return err_set(e, E_TIMEOUT, "%s", err_text(E_TIMEOUT));
        }
        int rc = lease_age_ms(l) >= RENEW_MS ? lock_renew(l, timeout_s, e) : 0;
        if (rc == 0 && !held) {
            rc = wait_and_try(l, &index, left_ms < RENEW_MS ? left_ms : RENEW_MS, timeout_s, &held,
                              e);
        }
        /* A slow acquisition must not hand the caller a lease that is about to expire. */
        if (rc == 0 && held && lease_age_ms(l) < KV_LOCK_LEASE_MS / 2) {
            return 0;
        }
        const bool hopeless = lease_age_ms(l) >= 2 * KV_LOCK_TTL_S * 1000 ||
                              failures / l->client.to->n >= 2 * KV_LOCK_TTL_S;
        if (rc != 0 && (rc != E_CONN || hopeless)) {
            return rc;
        }
        if (rc != 0) {
            note_failure(l, &failures);
        } else {
            failures = 0;
        }
    }
}

/* ---- having it ---- */

static bool lock_is_held(const struct kv_lock *l, const json_t *list)
{
    struct errmsg unused; /* then it is not ours */
    if (l->n == 1) {
        return strcmp(answer_str(lock_entry(l, list), "Session"), l->session) == 0;
    }
    json_t *all = holders_read(l, list, &unused);
    bool held = json_object_get(json_object_get(all, "Holders"), l->session) != NULL;
    json_decref(all);
    return held && has_contender_entry(list, l->session);
}

/* Waits up to @wait_ms for a change of the lock. E_NOTFOUND: we no longer hold it. */
static int lock_verify(struct kv_lock *l,
                       uint64_t *index,
                       int64_t wait_ms,
                       int timeout_s,
                       struct errmsg *e)
{
    json_t *list = NULL;
    int rc = lock_read(l, index, wait_ms, timeout_s, &list, e);
    rc = rc == 0 && !lock_is_held(l, list) ? E_NOTFOUND : rc;
    json_decref(list);
    return rc;
}

void kv_lock_watch(struct kv_lock *l)
{
    uint64_t index = 0;
    uint64_t failures = 0;
    uint64_t verified_ms = clock_boot_ms();
    /* A holder that can renew but not read would never notice that its key was deleted. */
    while (clock_boot_ms() - verified_ms < 2 * KV_LOCK_LEASE_MS) {
        struct errmsg e; /* the cause makes no difference */
        const int timeout_s = timeout_after(l, failures);
        int rc = lease_age_ms(l) >= RENEW_MS ? lock_renew(l, timeout_s, &e) : 0;
        rc = rc == 0 ? lock_verify(l, &index, RENEW_MS - lease_age_ms(l), timeout_s, &e) : rc;
        if (rc == 0) {
            failures = 0;
            verified_ms = clock_boot_ms();
        } else if (rc == E_NOTFOUND || (failures + 1) / l->client.to->n > l->retries) {
            return;
        } else {
            note_failure(l, &failures);
        }
    }
}

/* ---- its end ---- */

static int leave_place(struct kv_lock *l, struct errmsg *e)
{
    enum { TRIES_MAX = 1000 }; /* each is lost to another holder's success */
    bool done = false;
    int rc = 0;
    for (int i = 0; rc == 0 && !done && i < TRIES_MAX; i++) {
        uint64_t index = 0;
        json_t *list = NULL;
        rc = lock_read(l, &index, 0, 0, &list, e);
        json_t *all = rc == 0 ? holders_read(l, list, e) : NULL;
        rc = rc == 0 && all == NULL ? E_PROTO : rc;
        done = json_object_del(json_object_get(all, "Holders"), l->session) != 0; /* no more */
        rc = rc == 0 && !done ? holders_write(l, list, all, &done, e) : rc;
        json_decref(all);
        json_decref(list);
    }
    return rc == 0 ? delete_entry(l, l->session, e) : rc;
}

int kv_lock_release(struct kv_lock *l, struct errmsg *e)
{
    if (l->n > 1) {
        return leave_place(l, e);
    }
    struct buf path = BUF_INIT;
    bool unused; /* it may be lost already */
    add_lock_path(l, &path, ".lock");
    buf_printf(&path, "?release=%s&flags=%llu", l->session, (unsigned long long)lock_flags);
    int rc = lock_write(l, "PUT", &path, slice_str(""), &unused, e);
    if (rc != 0) {
        err_prefix(e, "failed to release lock");
    }
    return rc;
}

int kv_lock_clean(struct kv_lock *l, struct errmsg *e)
{
    uint64_t index = 0;
    json_t *list = NULL;
    int rc = lock_read(l, &index, 0, 0, &list, e);
    const json_t *entry = lock_entry(l, list);
    rc = rc == 0 ? check_use(l, entry, e) : rc;
    if (rc == 0 && entry != NULL && l->n == 1 && answer_str(entry, "Session")[0] != '\0') {
        rc = err_set(e, E_BUSY, "Lock in use");
    }
    if (rc == 0 && entry != NULL && l->n > 1) {
        json_t *all = holders_read(l, list, e);
        json_t *holders = json_object_get(all, "Holders");
        bool delayed = false;
        (void)holders_prune(l, list, holders, &delayed, e); /* on failure the holders remain */
        bool used = json_object_size(holders) > 0;
        rc = all == NULL ? E_PROTO : used ? err_set(e, E_BUSY, "Semaphore in use") : 0;
        json_decref(all);
    }
    if (rc == 0 && entry != NULL) {
        struct buf path = BUF_INIT;
        bool done = false;
        add_lock_path(l, &path, ".lock");
        buf_printf(&path, "?cas=%lld", answer_int(entry, "ModifyIndex"));
        rc = lock_write(l, "DELETE", &path, slice_str(""), &done, e);
        rc = rc == 0 && !done ? err_set(e, E_BUSY, "Lock in use") : rc;
    }
    json_decref(list);
    return rc;
}

void kv_lock_close(struct kv_lock *l)
{
    struct buf path = BUF_INIT;
    struct errmsg unused; /* it ends by itself, soon */
    bool done;
    buf_printf(&path, "/v1/session/destroy/%s", l->session);
    (void)lock_write(l, "PUT", &path, slice_str(""), &done, &unused); /* the same */
}
