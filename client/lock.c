/* A lock is a key held by a session. The session has a TTL and no checks, so that it outlives the
 * registry server that it was made at.
 *
 * Getting it goes on in the caller's thread: try, wait for the key to change, renew the session,
 * try again. Keeping it is a task that alternately renews the session and waits for a change of the
 * key.
 *
 * A successful renewal proves only that the session existed when the request was sent: an operator
 * or the removal of its node can invalidate it at any later time. Another client can acquire the
 * key one lock delay after that. The lease therefore starts when the renewal is sent, and is one
 * second shorter than the lock delay. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <jansson.h>

#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/list.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/follow.h"
#include "client/values.h"

enum {
    LEASE_MS = 14000,
    WAIT_MS = 3000, /* between renewals; the rest of the lease covers three servers that hang */
    RETRY_MAX_MS = 500,
    DELAY_MS = 1000,
    SESSION_SIZE = 64,
};

/* By this mark Consul's own clients know their locks, and refuse others. */
static const char flags[] = "3304740253564472344";

struct rollcall_lock {
    struct task task;
    struct rollcall *client;
    char *key;
    char session[SESSION_SIZE];
    void (*on_lost)(void *arg);
    void *arg;
    atomic_bool lost;
    bool renewing; /* the request under way, else it waits for a change */
    struct follow follow;
    uint64_t asked_ms;           /* by clock_boot_ms(), as the next */
    _Atomic uint64_t renewed_ms; /* when the last successful renewal was sent */
    atomic_bool expired;         /* once set, a late response does not revive the lease */
};

static struct rollcall_lock *lock_of(struct task *t)
{
    return container_of(t, struct rollcall_lock, task);
}

/* ---- keeping it ---- */

/* Any thread. */
static bool lease_has_expired(struct rollcall_lock *l)
{
    if (atomic_load(&l->renewed_ms) + LEASE_MS <= clock_boot_ms()) {
        atomic_store(&l->expired, true);
    }
    return atomic_load(&l->expired);
}

static void lose(struct rollcall_lock *l, const char *why)
{
    l->task.lease_end_ms = 0;
    l->task.due_ms = TASK_RESTS;
    if (!atomic_exchange(&l->lost, true)) {
        loop_log(l->task.loop, "lost the lock %s: %s", l->key, why);
        if (l->on_lost != NULL) {
            loop_callback_begin(l->task.loop);
            l->on_lost(l->arg);
            loop_callback_end(l->task.loop);
        }
    }
}

static bool lose_if_expired(struct rollcall_lock *l)
{
    const bool expired = lease_has_expired(l);
    if (expired) {
        lose(l, "no server renewed the session in time");
    }
    return expired;
}

static bool ask(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    struct rollcall_lock *l = lock_of(t);
    (void)to; /* any will do */
    if (lose_if_expired(l)) {
        return false;
    }
    const uint64_t renew_at_ms = atomic_load(&l->renewed_ms) + WAIT_MS;
    l->asked_ms = clock_boot_ms();
    l->renewing = l->asked_ms >= renew_at_ms;
    if (l->renewing) {
        request_init(r, "PUT", "/v1/session/renew/", l->session);
    } else {
        request_init(r, "GET", "/v1/kv/", l->key);
        follow_ask(&l->follow, r, (uint32_t)(renew_at_ms - l->asked_ms), now_ms);
    }
    return true;
}

static bool is_ours(const struct rollcall_lock *l, const struct answer *a)
{
    struct values v;
    if (a->status != 200 || !values_decode(buf_slice(&a->body), &v)) {
        return false;
    }
    bool ours = v.count == 1 && strcmp(v.session, l->session) == 0;
    values_fini(&v);
    return ours;
}

static bool answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_lock *l = lock_of(t);
    if (answer_is_trouble(a)) {
        return false;
    }
    if (lose_if_expired(l)) {
        return true;
    }
    if (l->renewing && a->status == 404) {
        lose(l, "the session was invalidated");
    } else if (l->renewing && a->status == 200) {
        atomic_store(&l->renewed_ms, l->asked_ms);
        t->lease_end_ms = l->asked_ms + LEASE_MS;
        t->due_ms = now_ms;
    } else if (l->renewing) {
        t->due_ms = now_ms + DELAY_MS;
    } else if (!is_ours(l, a)) {
        lose(l, "the session no longer holds the key");
    } else {
        t->due_ms = follow_answered(&l->follow, a->index, now_ms);
    }
    return true;
}

static void failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct rollcall_lock *l = lock_of(t);
    (void)code;
    (void)why;
    if (!lose_if_expired(l) && t->due_ms > now_ms + RETRY_MAX_MS) {
        t->due_ms = now_ms + RETRY_MAX_MS;
    }
}

static void end(struct task *t)
{
    rollcall_unlock(lock_of(t));
}

static void let_go(struct task *t)
{
    struct rollcall_lock *l = lock_of(t);
    free(l->key);
    free(l);
}

/* ---- getting it ---- */

static int make_session(struct rollcall_lock *l, struct rollcall_error *e)
{
    struct request r;
    struct answer a;
    request_init(&r, "PUT", "/v1/session/create", NULL);
    buf_add_str(&r.body,
                "{\"Name\":\"librollcall\",\"TTL\":\"15s\",\"LockDelay\":\"15s\","
                "\"Behavior\":\"release\",\"Checks\":[],\"NodeChecks\":[]}");
    atomic_store(&l->renewed_ms, clock_boot_ms());
    int rc = call(&l->client->loop, &r, client_until(l->client), &a, e);
    if (rc != 0) {
        return rc;
    }
    json_t *root = json_loadb(a.body.p, a.body.len, 0, NULL);
    const char *id = json_string_value(json_object_get(root, "ID"));
    if (a.status != 200 || id == NULL || strlen(id) >= SESSION_SIZE) {
        rc = refused(&a, e);
    } else {
        (void)snprintf(l->session, sizeof l->session, "%s", id); /* fits */
    }
    json_decref(root);
    answer_fini(&a);
    return rc;
}

/* Ask something about the lock for which the status alone matters. */
static int tell(struct rollcall_lock *l, const char *path, const char *id, struct rollcall_error *e)
{
    struct request r;
    struct answer a;
    request_init(&r, "PUT", path, id);
    int rc = call(&l->client->loop, &r, client_until(l->client), &a, e);
    if (rc == 0) {
        rc = a.status == 200 ? 0 : refused(&a, e);
        answer_fini(&a);
    }
    return rc;
}

/* ROLLCALL_ECONFLICT: somebody else has it. */
static int try_once(struct rollcall_lock *l, const char *value, struct rollcall_error *e)
{
    struct request r;
    struct answer a;
    request_init(&r, "PUT", "/v1/kv/", l->key);
    request_param(&r, "acquire", l->session);
    request_param(&r, "flags", flags);
    buf_add_str(&r.body, value != NULL ? value : "");
    int rc = call(&l->client->loop, &r, client_until(l->client), &a, e);
    if (rc == 0) {
        bool got = slice_starts(buf_slice(&a.body), SLICE_LIT("true"));
        rc = a.status != 200 ? refused(&a, e)
             : got           ? 0
                   : fail(e, ROLLCALL_ECONFLICT, "another session holds the lock %s", l->key);
        answer_fini(&a);
    }
    return rc;
}

/* Wait until the key may be free, for @wait_ms at most. After the end of a session that was not
 * released the registry holds the key back for a while, though nobody has it: that is waited out in
 * steps. */
static int wait_free(struct rollcall_lock *l, uint64_t wait_ms, struct rollcall_error *e)
{
    struct request r;
    struct answer a;
    request_init(&r, "GET", "/v1/kv/", l->key);
    follow_ask(&l->follow, &r, wait_ms < WAIT_MS ? (uint32_t)wait_ms : WAIT_MS, clock_mono_ms());
    int rc = call(&l->client->loop, &r, client_until(l->client) + WAIT_MS, &a, e);
    if (rc != 0) {
        return rc;
    }
    (void)follow_answered(&l->follow, a.index, clock_mono_ms());
    struct values v = {.count = 0};
    bool free_now =
        a.status == 404 || (values_decode(buf_slice(&a.body), &v) && v.session[0] == '\0');
    values_fini(&v);
    answer_fini(&a);
    if (free_now) {
        uint64_t pause = wait_ms < DELAY_MS ? wait_ms : DELAY_MS;
        const struct timespec t = {.tv_sec = (time_t)(pause / 1000),
                                   .tv_nsec = (long)(pause % 1000) * 1000000};
        (void)nanosleep(&t, NULL); /* a signal may shorten it */
    }
    return 0;
}

static int renew(struct rollcall_lock *l, struct rollcall_error *e)
{
    const uint64_t sent_ms = clock_boot_ms();
    int rc = tell(l, "/v1/session/renew/", l->session, e);
    if (rc == 0) {
        atomic_store(&l->renewed_ms, sent_ms);
    }
    return rc;
}

static int get_lock(struct rollcall_lock *l,
                    const char *value,
                    uint32_t wait_ms,
                    struct rollcall_error *e)
{
    uint64_t until = clock_mono_ms() + wait_ms;
    for (;;) {
        int rc = try_once(l, value, e);
        uint64_t now = clock_mono_ms();
        if (rc != ROLLCALL_ECONFLICT || now >= until) {
            return rc;
        }
        rc = wait_free(l, until - now, e);
        rc = rc == 0 ? renew(l, e) : rc;
        if (rc != 0) {
            return rc;
        }
    }
}

/* ---- the interface ---- */

int rollcall_lock(struct rollcall *c,
                  const char *key,
                  const char *value,
                  uint32_t wait_ms,
                  void (*on_lost)(void *arg),
                  void *arg,
                  struct rollcall_lock **out,
                  struct rollcall_error *e)
{
    static const struct task_kind kind = {ask, answered, failed, end, let_go};
    int rc = loop_usable(&c->loop, true, e);
    if (rc == 0 && key[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the key is empty");
    }
    struct rollcall_lock *l = rc == 0 ? calloc(1, sizeof *l) : NULL;
    if (l == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    l->task.kind = &kind;
    l->client = c;
    l->on_lost = on_lost;
    l->arg = arg;
    l->key = strdup(key);
    rc = l->key == NULL ? fail(e, ROLLCALL_ENOMEM, "out of memory") : make_session(l, e);
    if (rc == 0) {
        rc = get_lock(l, value, wait_ms, e);
        /* A slow acquisition must not return a lease that is about to expire. */
        if (rc == 0 && clock_boot_ms() - atomic_load(&l->renewed_ms) >= LEASE_MS / 2) {
            rc = renew(l, e);
        }
        if (rc == 0 && lease_has_expired(l)) {
            rc = fail(e, ROLLCALL_ETIMEOUT, "the lease on %s expired during its acquisition", key);
        }
        l->task.lease_end_ms = atomic_load(&l->renewed_ms) + LEASE_MS;
        l->follow = (struct follow){.index = 0};
        rc = rc == 0 ? task_start(&c->loop, &l->task, e) : rc;
        if (rc != 0) {
            (void)tell(l, "/v1/session/destroy/", l->session, NULL); /* else it ends by its TTL */
        }
    }
    if (rc != 0) {
        let_go(&l->task);
        return rc;
    }
    *out = l;
    return 0;
}

bool rollcall_locked(struct rollcall_lock *l)
{
    return !atomic_load(&l->lost) && !lease_has_expired(l);
}

void rollcall_unlock(struct rollcall_lock *l)
{
    if (l == NULL || loop_usable(l->task.loop, false, NULL) != 0) {
        return;
    }
    if (loop_usable(l->task.loop, true, NULL) == 0) {
        /* Destroying alone would hold the key back for the lock delay. */
        struct request r;
        struct answer a;
        atomic_store(&l->lost, true); /* on purpose: no callback */
        request_init(&r, "PUT", "/v1/kv/", l->key);
        request_param(&r, "release", l->session);
        if (call(&l->client->loop, &r, client_until(l->client), &a, NULL) == 0) {
            answer_fini(&a);
        }
        (void)tell(l, "/v1/session/destroy/", l->session, NULL); /* else it ends by its TTL */
    }
    task_close(&l->task);
}
