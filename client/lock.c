/* The library's locks: one task runs the protocol of key_lock.h, from the session's creation to its
 * destruction. The session has a TTL and no checks, so that it outlives the server that created it.
 * Its lock delay is one second longer than the lease.
 *
 *     CREATING --> ACQUIRING --> HELD --> RELEASING --> DESTROYING
 *                   ^     |
 *                   |     v
 *                   WAITING <--> RENEWING
 *
 * A slow acquisition also passes through RENEWING. If the key stays busy, the next state is
 * DESTROYING. After any other failure or a cancellation, it is RELEASING, because a request that
 * acquires the key may have been applied. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/list.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/follow.h"
#include "client/key_lock.h"
#include "client/values.h"

static const char session_definition[] =
    "{\"Name\":\"librollcall\",\"TTL\":\"15s\",\"LockDelay\":\"15s\","
    "\"Behavior\":\"release\",\"Checks\":[],\"NodeChecks\":[]}";

enum lock_state {
    LOCK_CREATING,
    LOCK_ACQUIRING,
    LOCK_WAITING,
    LOCK_RENEWING,
    LOCK_HELD, /* the program has the handle, even if the lock is lost */
    LOCK_RELEASING,
    LOCK_DESTROYING,
};

struct rollcall_lock {
    struct task task;
    struct key_lock protocol;
    struct rollcall *client;
    char *key;
    char *value; /* may be NULL */
    void (*on_lost)(void *arg);
    void *arg;
    enum lock_state state;
    uint32_t wait_ms;
    uint64_t wait_until_ms;    /* the end of the wait for a busy key */
    uint64_t request_until_ms; /* of this state's request, before HELD; 0: not sent yet */
    bool is_acquired;
    bool was_free;    /* the last read found no holder */
    bool is_unlocked; /* the completion belongs to the release */
    struct follow follow;
    _Atomic uint64_t renewed_ms;
    atomic_bool lost;
    atomic_bool expired; /* once set, a late response does not revive the lease */
};

static struct rollcall_lock *lock_of(struct task *task)
{
    return container_of(task, struct rollcall_lock, task);
}

static void lock_enter(struct rollcall_lock *lock, enum lock_state state)
{
    lock->state = state;
    lock->request_until_ms = 0;
    lock->task.due_ms = 0;
}

/* Any thread may call this. */
static bool lease_has_expired(struct rollcall_lock *lock)
{
    if (key_lock_lease_age_ms(&lock->protocol) >= KEY_LOCK_LEASE_MS) {
        atomic_store(&lock->expired, true);
    }
    return atomic_load(&lock->expired);
}

/* ---- release ---- */

/* Starts the cleanup with @state. The task closes within the client's timeout. */
static void lock_begin_cleanup(struct rollcall_lock *lock, enum lock_state state)
{
    lock->task.closing = lock->state == LOCK_CREATING; /* an unknown session expires by its TTL */
    lock->task.lease_end_ms = 0;
    lock->task.close_by_ms = client_until(lock->client);
    lock_enter(lock, state);
}

static void on_cancel(struct task *task)
{
    struct rollcall_lock *lock = lock_of(task);
    const uint64_t until_ms = client_until(lock->client);
    if (lock->state < LOCK_RELEASING) {
        lock_begin_cleanup(lock, LOCK_RELEASING);
        task_interrupt(task);
    } else if (until_ms < task->close_by_ms) {
        task->close_by_ms = until_ms;
    }
}

static void on_release_response(struct rollcall_lock *lock, const struct answer *answer)
{
    struct rollcall_result *result = &lock->task.completion.result;
    if (lock->is_unlocked) {
        result->error.text[0] = '\0';
        result->code = answer->http.status == 200 ? 0 : refused(answer, &result->error);
    }
    lock_enter(lock, LOCK_DESTROYING);
}

/* ---- acquisition ---- */

/* Ends the acquisition with @code, whose message is already in the result. */
static void lock_give_up(struct rollcall_lock *lock, int code)
{
    lock->task.completion.result.code = code;
    lock_begin_cleanup(lock, code == ROLLCALL_ECONFLICT ? LOCK_DESTROYING : LOCK_RELEASING);
}

static void lock_hand_over(struct rollcall_lock *lock)
{
    struct completion *completion = &lock->task.completion;
    if (lease_has_expired(lock)) {
        lock_give_up(lock, fail(&completion->result.error, ROLLCALL_ETIMEOUT,
                                "the lease on %s expired during its acquisition", lock->key));
        return;
    }
    lock_enter(lock, LOCK_HELD);
    lock->task.lease_end_ms = atomic_load(&lock->renewed_ms) + KEY_LOCK_LEASE_MS;
    lock->follow = (struct follow){.index = 0};
    completion->result.lock = lock;
    completion->is_ready = true;
}

/* Selects the next state after an attempt or a read, but not before @not_before_ms. */
static void lock_continue(struct rollcall_lock *lock, uint64_t not_before_ms, uint64_t now_ms)
{
    const int64_t age_ms = key_lock_lease_age_ms(&lock->protocol);
    if (lock->is_acquired && age_ms < KEY_LOCK_LEASE_MS / 2) {
        lock_hand_over(lock);
    } else if (lock->is_acquired) {
        lock_enter(lock, LOCK_RENEWING);
    } else if (now_ms >= lock->wait_until_ms) {
        lock_give_up(lock, fail(&lock->task.completion.result.error, ROLLCALL_ECONFLICT,
                                "another session holds the lock %s", lock->key));
    } else {
        lock_enter(lock, age_ms >= KEY_LOCK_RENEW_MS ? LOCK_RENEWING : LOCK_WAITING);
        lock->task.due_ms =
            not_before_ms < lock->wait_until_ms ? not_before_ms : lock->wait_until_ms;
    }
}

static void on_session_response(struct rollcall_lock *lock, struct slice body, uint64_t now_ms)
{
    struct errmsg why;
    if (key_lock_session_response(&lock->protocol, body, &why) != 0) {
        lock_give_up(lock,
                     fail(&lock->task.completion.result.error, ROLLCALL_EREFUSED, "%s", why.text));
        return;
    }
    lock->wait_until_ms = now_ms + lock->wait_ms;
    lock_enter(lock, LOCK_ACQUIRING);
}

static void on_acquire_response(struct rollcall_lock *lock, struct slice body, uint64_t now_ms)
{
    lock->is_acquired = slice_starts(body, SLICE_LIT("true"));
    /* A free key may have a lock delay, whose end does not wake a blocking query. */
    lock->follow.index = 0;
    lock_continue(lock, lock->was_free ? now_ms + KEY_LOCK_RETRY_MS : now_ms, now_ms);
}

static bool on_wait_response(struct rollcall_lock *lock,
                             const struct answer *answer,
                             uint64_t now_ms)
{
    struct values v = {.count = 0};
    if (answer->http.status == 200 && !values_decode(buf_slice(&answer->http.body), &v)) {
        return false;
    }
    const bool is_unchanged = answer->index == lock->follow.index || answer->index == 0;
    const uint64_t paced_ms = follow_answered(&lock->follow, answer->index, now_ms);
    lock->was_free = v.session[0] == '\0';
    lock->is_acquired = strcmp(v.session, lock->protocol.session) == 0;
    values_fini(&v);
    if (lock->was_free) {
        lock_enter(lock, LOCK_ACQUIRING);
    } else {
        lock_continue(lock, is_unchanged ? paced_ms : now_ms, now_ms);
    }
    return true;
}

static void on_renewal_response(struct rollcall_lock *lock)
{
    struct errmsg ignored;
    (void)key_lock_renewal_response(&lock->protocol, 200, &ignored); /* 200 cannot fail */
    if (lock->is_acquired) {
        lock_hand_over(lock);
    } else {
        lock_enter(lock, LOCK_WAITING);
    }
}

/* ---- monitoring ---- */

static void report_loss(struct rollcall_lock *lock, const char *reason)
{
    lock->task.lease_end_ms = 0;
    lock->task.due_ms = TASK_RESTS;
    if (atomic_exchange(&lock->lost, true)) {
        return;
    }
    loop_log(lock->task.loop, "lost the lock %s: %s", lock->key, reason);
    if (lock->on_lost != NULL && !lock->is_unlocked) {
        loop_callback_begin(lock->task.loop);
        lock->on_lost(lock->arg);
        loop_callback_end(lock->task.loop);
    }
}

static bool report_loss_if_expired(struct rollcall_lock *lock)
{
    const bool expired = lock->state == LOCK_HELD && lease_has_expired(lock);
    if (expired) {
        report_loss(lock, "no server renewed the session in time");
    }
    return expired;
}

static void on_monitor_response(struct rollcall_lock *lock,
                                const struct answer *answer,
                                uint64_t now_ms)
{
    struct task *task = &lock->task;
    struct errmsg ignored;
    const int rc = key_lock_monitor_response(&lock->protocol, answer->http.status,
                                             buf_slice(&answer->http.body), &ignored);
    if (!lock->protocol.renewing && rc == 0) {
        task->due_ms = follow_answered(&lock->follow, answer->index, now_ms);
    } else if (!lock->protocol.renewing) {
        report_loss(lock, "the session no longer holds the key");
    } else if (rc == 0) {
        task->lease_end_ms = atomic_load(&lock->renewed_ms) + KEY_LOCK_LEASE_MS;
        task->due_ms = now_ms;
    } else if (rc == E_NOTFOUND) {
        report_loss(lock, "the session was invalidated");
    } else {
        task->due_ms = now_ms + KEY_LOCK_RETRY_MS;
    }
}

/* ---- the task ---- */

static struct key_lock_request lock_next_request(struct rollcall_lock *lock, uint64_t now_ms)
{
    struct key_lock *protocol = &lock->protocol;
    const int64_t left_ms = (int64_t)(lock->wait_until_ms - now_ms);
    switch (lock->state) {
        case LOCK_CREATING:
            return key_lock_session_request(protocol, session_definition);
        case LOCK_ACQUIRING:
            return key_lock_acquire_request(protocol, lock->key);
        case LOCK_WAITING:
            return key_lock_poll_request(protocol,
                                         left_ms < KEY_LOCK_RENEW_MS ? left_ms : KEY_LOCK_RENEW_MS);
        case LOCK_RENEWING:
            return key_lock_renewal_request(protocol);
        case LOCK_HELD:
            return key_lock_monitor_request(protocol);
        case LOCK_RELEASING:
            return key_lock_release_request(protocol);
        case LOCK_DESTROYING:
            break;
    }
    return key_lock_destroy_request(protocol);
}

static bool on_due(struct task *task,
                   const struct server *server,
                   struct request *request,
                   uint64_t now_ms)
{
    struct rollcall_lock *lock = lock_of(task);
    (void)server;
    if (report_loss_if_expired(lock)) {
        return false;
    }
    const struct key_lock_request next = lock_next_request(lock, now_ms);
    request_init(request, next.method, next.path, next.id);
    if (next.session_arg != NULL) {
        request_param(request, next.session_arg, lock->protocol.session);
    }
    if (next.query[0] != '\0') {
        buf_printf(&request->target, "%c%s", next.session_arg != NULL ? '&' : '?', next.query);
    }
    if (next.wait_ms > 0) {
        follow_ask(&lock->follow, request, next.wait_ms, now_ms);
    }
    if (next.body != NULL) {
        buf_add_str(&request->body, next.body);
    }
    if (lock->state < LOCK_HELD) {
        if (lock->request_until_ms == 0) {
            lock->request_until_ms = client_until(lock->client) + next.wait_ms;
        }
        call_limit_request(request, lock->request_until_ms, now_ms);
    }
    return true;
}

static bool on_response(struct task *task, const struct answer *answer, uint64_t now_ms)
{
    struct rollcall_lock *lock = lock_of(task);
    const struct slice body = buf_slice(&answer->http.body);
    const int status = answer->http.status;
    if (answer_is_trouble(answer)) {
        return false;
    }
    if (report_loss_if_expired(lock)) {
        return true;
    }
    if (lock->state < LOCK_HELD && status != 200 &&
        !(lock->state == LOCK_WAITING && status == 404)) {
        lock_give_up(lock, refused(answer, &task->completion.result.error));
        return true;
    }
    switch (lock->state) {
        case LOCK_CREATING:
            on_session_response(lock, body, now_ms);
            break;
        case LOCK_ACQUIRING:
            on_acquire_response(lock, body, now_ms);
            break;
        case LOCK_WAITING:
            return on_wait_response(lock, answer, now_ms);
        case LOCK_RENEWING:
            on_renewal_response(lock);
            break;
        case LOCK_HELD:
            on_monitor_response(lock, answer, now_ms);
            break;
        case LOCK_RELEASING:
            on_release_response(lock, answer);
            break;
        case LOCK_DESTROYING:
            task->closing = true;
            break;
    }
    return true;
}

static void on_failure(struct task *task, int code, const char *reason, uint64_t now_ms)
{
    struct rollcall_lock *lock = lock_of(task);
    struct rollcall_result *result = &task->completion.result;
    if (report_loss_if_expired(lock)) {
        return;
    }
    if (lock->request_until_ms == 0) { /* no server has an address, so nothing was sent */
        lock->request_until_ms = client_until(lock->client);
    }
    const uint64_t until_ms = lock->state < LOCK_HELD ? lock->request_until_ms : task->close_by_ms;
    if (call_schedule_retry(task, code, until_ms, now_ms) || lock->state == LOCK_HELD) {
        return;
    }
    if (lock->state < LOCK_HELD) {
        lock_give_up(lock, fail(&result->error, code, "%s", reason));
        return;
    }
    if (lock->state == LOCK_RELEASING && lock->is_unlocked) {
        result->code = fail(&result->error, code, "%s", reason);
    }
    task->closing = true;
}

static void on_task_free(struct task *task)
{
    struct rollcall_lock *lock = lock_of(task);
    free(lock->key);
    free(lock->value);
    free(lock);
}

/* ---- the public functions ---- */

/* Call this with the loop's lock. */
static void lock_begin_unlock(struct rollcall_lock *lock)
{
    if (!lock->is_unlocked) {
        lock->is_unlocked = true;
        atomic_store(&lock->lost, true); /* suppresses the callback */
        lock_begin_cleanup(lock, LOCK_RELEASING);
        task_interrupt(&lock->task);
    }
}

static void on_client_free(struct task *task)
{
    struct loop *loop = task->loop;
    (void)pthread_mutex_lock(&loop->lock);
    lock_begin_unlock(lock_of(task));
    (void)pthread_mutex_unlock(&loop->lock);
}

/* Starts the task for a copy of @given, which has the client, the wait and the callback. */
static int lock_start(const struct rollcall_lock *given,
                      const char *key,
                      const char *value,
                      rollcall_done_fn *done,
                      void *done_arg,
                      struct rollcall_error *e)
{
    static const struct task_kind kind = {on_due, on_response, on_failure, on_client_free,
                                          on_task_free};
    struct loop *loop = &given->client->loop;
    int rc = loop_usable(loop, done == call_wake, e);
    if (rc == 0 && key[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the key is empty");
    }
    struct rollcall_lock *lock = rc == 0 ? malloc(sizeof *lock) : NULL;
    if (lock == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    *lock = *given;
    lock->task.kind = &kind;
    lock->task.completion.cancel = on_cancel;
    lock->key = strdup(key);
    lock->value = value != NULL ? strdup(value) : NULL;
    lock->protocol = (struct key_lock){.kind = &key_lock_exclusive,
                                       .key = lock->key,
                                       .value = lock->value,
                                       .renewed_ms = &lock->renewed_ms};
    rc = lock->key == NULL || (value != NULL && lock->value == NULL)
             ? fail(e, ROLLCALL_ENOMEM, "out of memory")
             : task_start_async(loop, &lock->task, done, done_arg, e);
    if (rc != 0) {
        on_task_free(&lock->task);
    }
    return rc;
}

int rollcall_lock_async(struct rollcall *c,
                        const char *key,
                        const char *value,
                        uint32_t wait_ms,
                        void (*lost)(void *arg),
                        rollcall_done_fn *done,
                        void *arg,
                        struct rollcall_error *e)
{
    const struct rollcall_lock given = {
        .client = c, .wait_ms = wait_ms, .on_lost = lost, .arg = arg};
    return done != NULL ? lock_start(&given, key, value, done, arg, e)
                        : fail(e, ROLLCALL_EINVAL, "done is NULL, but must receive the lock");
}

int rollcall_lock(struct rollcall *c,
                  const char *key,
                  const char *value,
                  uint32_t wait_ms,
                  void (*lost)(void *arg),
                  void *arg,
                  struct rollcall_lock **l,
                  struct rollcall_error *e)
{
    const struct rollcall_lock given = {
        .client = c, .wait_ms = wait_ms, .on_lost = lost, .arg = arg};
    struct call_waiter waiter = {.loop = &c->loop};
    int rc = lock_start(&given, key, value, call_wake, &waiter, e);
    rc = rc == 0 ? call_wait(&waiter, e) : rc;
    if (rc == 0) {
        *l = waiter.result.lock;
    }
    return rc;
}

bool rollcall_locked(struct rollcall_lock *l)
{
    return loop_usable(l->task.loop, false, NULL) == 0 && !atomic_load(&l->lost) &&
           !lease_has_expired(l);
}

int rollcall_unlock_async(struct rollcall_lock *l,
                          rollcall_done_fn *done,
                          void *arg,
                          struct rollcall_error *e)
{
    if (l == NULL) {
        return fail(e, ROLLCALL_EINVAL, "the lock is NULL");
    }
    struct loop *loop = l->task.loop;
    int rc = loop_usable(loop, false, e);
    if (rc != 0) {
        return rc;
    }
    (void)pthread_mutex_lock(&loop->lock);
    rc = task_add_completion(&l->task, done, arg, e);
    if (rc == 0) {
        lock_begin_unlock(l);
    }
    (void)pthread_mutex_unlock(&loop->lock);
    return rc;
}

void rollcall_unlock(struct rollcall_lock *l)
{
    if (l == NULL) {
        return;
    }
    /* If rollcall_free() rejects the call, it releases the lock itself. */
    struct call_waiter waiter = {.loop = l->task.loop};
    const bool waits = loop_usable(waiter.loop, true, NULL) == 0;
    if (rollcall_unlock_async(l, waits ? call_wake : NULL, &waiter, NULL) == 0 && waits) {
        (void)call_wait(&waiter, NULL); /* the session's TTL is the fallback */
    }
}
