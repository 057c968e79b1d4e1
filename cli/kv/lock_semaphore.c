/* Contenders change the list of holders with check-and-set. */
#include "cli/kv/lock_semaphore.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/list.h"
#include "cli/input.h"
#include "cli/object.h"

enum {
    SESSION_ID_LEN = 36,
    LEAVE_ATTEMPTS_MAX = 1000, /* an attempt fails only when another contender's write succeeds */
};

/* ---- contender entries ---- */

/* Locks the contender entry of @session with our own session if @acquired is not NULL, and deletes
 * the entry otherwise. */
static int write_contender(struct key_lock *lock,
                           const char *session,
                           bool *acquired,
                           struct errmsg *e)
{
    char *key = NULL;
    if (asprintf(&key, "%s%s", lock->prefix, session) < 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const struct key_lock_request deletion = {.method = "DELETE", .path = "/v1/kv/", .id = key};
    const int rc = acquired != NULL ? key_lock_acquire_key(lock, key, acquired, e)
                                    : key_lock_write(lock, &deletion, NULL, e);
    free(key);
    return rc;
}

static bool has_contender(const json_t *entries, const char *session)
{
    for (size_t i = 0; i < json_array_size(entries); i++) {
        if (strcmp(key_lock_entry_text(json_array_get(entries, i), "Session"), session) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- the record of holders ---- */

/* Returns the value of PREFIX/.lock, which the caller releases, or NULL if it is invalid. */
static json_t *decode_holders(const struct semaphore *semaphore,
                              const json_t *entries,
                              struct errmsg *e)
{
    const char *value =
        key_lock_entry_text(key_lock_find_entry(&semaphore->lock, entries), "Value");
    if (value[0] == '\0') {
        return json_pack("{s:I,s:{}}", "Limit", (json_int_t)semaphore->limit, "Holders");
    }
    struct buf text = BUF_INIT;
    buf_add_str(&text, value);
    json_t *record =
        buf_ok(&text) && input_base64(&text) == 0 ? input_json(buf_slice(&text), e) : NULL;
    buf_fini(&text);
    if (!json_is_object(json_object_get(record, "Holders"))) {
        json_decref(record);
        (void)err_set(e, E_PROTO, "lock decoding failed");
        return NULL;
    }
    return record;
}

/* Stores @record, unless the key has changed since @entries were read. */
static int store_holders(struct key_lock *lock,
                         const json_t *entries,
                         const json_t *record,
                         bool *applied,
                         struct errmsg *e)
{
    char *text = json_dumps(record, JSON_COMPACT);
    if (text == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const json_t *index = json_object_get(key_lock_find_entry(lock, entries), "ModifyIndex");
    struct key_lock_request request = {
        .method = "PUT", .path = "/v1/kv/", .id = lock->key, .body = text};
    (void)snprintf(request.query, sizeof request.query, "flags=%" PRIu64 "&cas=%.0f",
                   lock->kind->flags, json_number_value(index));
    const int rc = key_lock_write(lock, &request, applied, e);
    free(text);
    return rc;
}

static bool is_session_id(const char *text)
{
    return strlen(text) == SESSION_ID_LEN &&
           strspn(text, "0123456789abcdefABCDEF-") == SESSION_ID_LEN;
}

/* Removes from @holders the invalidated sessions whose lock delay has expired, and sets *@delayed
 * if other invalidated sessions remain. The servers apply the delay to a session's contender entry,
 * so it has expired when we can lock that key. */
static int prune_holders(struct key_lock *lock,
                         const json_t *entries,
                         json_t *holders,
                         bool *delayed,
                         struct errmsg *e)
{
    const char *holder;
    json_t *value;
    void *next;
    json_object_foreach_safe(holders, next, holder, value)
    {
        if (has_contender(entries, holder)) {
            continue;
        }
        bool expired = true;
        if (is_session_id(holder)) {
            int rc = write_contender(lock, holder, &expired, e);
            if (rc == 0 && expired) {
                rc = write_contender(lock, holder, NULL, e);
            }
            if (rc != 0) {
                return rc;
            }
        }
        if (expired) {
            (void)json_object_del(holders, holder); /* the member exists */
        } else {
            *delayed = true;
        }
    }
    return 0;
}

/* ---- slots ---- */

static bool holds_slot(const struct key_lock *lock, const json_t *entries, const json_t *record)
{
    return json_object_get(json_object_get(record, "Holders"), lock->session) != NULL &&
           has_contender(entries, lock->session);
}

static int claim_slot(struct semaphore *semaphore,
                      const json_t *entries,
                      json_t *record,
                      enum key_lock_state *state,
                      struct errmsg *e)
{
    struct key_lock *lock = &semaphore->lock;
    if (object_int(record, "Limit") != (long long)semaphore->limit) {
        return err_set(e, E_INVAL, "semaphore limit conflict (lock: %lld, local: %" PRIu64 ")",
                       object_int(record, "Limit"), semaphore->limit);
    }
    json_t *holders = json_object_get(record, "Holders");
    bool delayed = false;
    int rc = prune_holders(lock, entries, holders, &delayed, e);
    if (rc != 0) {
        return rc;
    }
    /* An earlier write may have succeeded although its response was lost. */
    bool held = holds_slot(lock, entries, record);
    if (!held && json_object_size(holders) < semaphore->limit) {
        if (json_object_set_new(holders, lock->session, json_true()) != 0) {
            return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
        }
        rc = store_holders(lock, entries, record, &held, e);
    }
    if (held) {
        *state = KEY_LOCK_HELD;
    } else if (rc == 0) {
        *state = delayed ? KEY_LOCK_DELAYED : KEY_LOCK_BUSY;
    }
    return rc;
}

static int semaphore_try_acquire(struct key_lock *lock,
                                 const json_t *entries,
                                 enum key_lock_state *state,
                                 struct errmsg *e)
{
    struct semaphore *semaphore = container_of(lock, struct semaphore, lock);
    json_t *record = decode_holders(semaphore, entries, e);
    const int rc = record != NULL ? claim_slot(semaphore, entries, record, state, e) : E_PROTO;
    json_decref(record);
    return rc;
}

static bool semaphore_is_held(struct key_lock *lock, const json_t *entries)
{
    struct errmsg ignored; /* an invalid record has no holders */
    json_t *record = decode_holders(container_of(lock, struct semaphore, lock), entries, &ignored);
    const bool held = holds_slot(lock, entries, record);
    json_decref(record);
    return held;
}

const struct key_lock_kind semaphore_kind = {
    .name = "semaphore",
    .flags = 0xe0f69a2baa414de0,
    .try_acquire = semaphore_try_acquire,
    .is_held = semaphore_is_held,
};

int semaphore_join(struct semaphore *semaphore, struct errmsg *e)
{
    bool created = false;
    const int rc = write_contender(&semaphore->lock, semaphore->lock.session, &created, e);
    if (rc == 0 && !created) {
        return err_set(e, E_BUSY, "failed to make contender entry");
    }
    return rc;
}

/* Tries once to remove our session from the holders, and sets *@removed if it is no longer one. */
static int try_release_slot(struct semaphore *semaphore, bool *removed, struct errmsg *e)
{
    struct key_lock *lock = &semaphore->lock;
    json_t *entries = NULL;
    int rc = key_lock_read(lock, &entries, e);
    if (rc != 0) {
        return rc;
    }
    json_t *record = decode_holders(semaphore, entries, e);
    if (record == NULL) {
        rc = E_PROTO;
    } else if (json_object_del(json_object_get(record, "Holders"), lock->session) != 0) {
        *removed = true;
    } else {
        rc = store_holders(lock, entries, record, removed, e);
    }
    json_decref(record);
    json_decref(entries);
    return rc;
}

int semaphore_leave(struct semaphore *semaphore, struct errmsg *e)
{
    bool removed = false;
    for (int i = 0; !removed && i < LEAVE_ATTEMPTS_MAX; i++) {
        const int rc = try_release_slot(semaphore, &removed, e);
        if (rc != 0) {
            return rc;
        }
    }
    return write_contender(&semaphore->lock, semaphore->lock.session, NULL, e);
}

int semaphore_check_unused(struct semaphore *semaphore, const json_t *entries, struct errmsg *e)
{
    json_t *record = decode_holders(semaphore, entries, e);
    if (record == NULL) {
        return E_PROTO;
    }
    json_t *holders = json_object_get(record, "Holders");
    bool delayed = false;
    (void)prune_holders(&semaphore->lock, entries, holders, &delayed, e); /* else they remain */
    const bool used = json_object_size(holders) > 0;
    json_decref(record);
    return used ? err_set(e, E_BUSY, "Semaphore in use") : 0;
}
