/* The thread checks for work once a second, and when it is woken. An erasure has priority, because
 * its rewrite also reclaims all unused space. */
#include "raft/compactor.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"
#include "registry/storage/erasure.h"

/* The delay doubles after each failure, up to its maximum. A full disk is retried at a fixed short
 * interval, because it needs the space that can be reclaimed without a new file. */
enum {
    POLL_MS = 1000,
    DISK_FULL_RETRY_MS = 3000,
    RETRY_MIN_MS = 5000,
    RECLAIM_RETRY_MAX_MS = 600 * 1000,
    ERASE_RETRY_MAX_MS = 60 * 1000,
    ERASE_PAUSE_MAX_MS = 5000,
    WARN_INTERVAL_MS = 60 * 1000
};

/* The schedule of one kind of work. */
struct task {
    const char *failure; /* the log message */
    uint64_t retry_max_ms;
    uint64_t retry_ms; /* the delay after the previous failure; 0 after a success */
    uint64_t due_ms;
    uint64_t warn_ms;
};

/* Sleep until @due_ms or a wake-up. Returns false if the thread must stop. */
static bool wait_until(struct compactor *compactor, uint64_t due_ms)
{
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t wait_ms = due_ms > now_ms ? due_ms - now_ms : 0;
    struct timespec until;
    (void)clock_gettime(CLOCK_MONOTONIC, &until); /* never fails */
    until.tv_nsec += (long)(wait_ms % 1000) * 1000000;
    until.tv_sec += (time_t)(wait_ms / 1000) + until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    pthread_mutex_lock(&compactor->lock);
    while (!compactor->stopping && !compactor->woken &&
           pthread_cond_timedwait(&compactor->changed, &compactor->lock, &until) != ETIMEDOUT) {
    }
    compactor->woken = false;
    const bool running = !compactor->stopping;
    pthread_mutex_unlock(&compactor->lock);
    return running;
}

static void schedule(struct task *task, int rc, const struct errmsg *error)
{
    const uint64_t now_ms = clock_mono_ms();
    task->due_ms = now_ms + POLL_MS;
    if (rc == 0) {
        task->retry_ms = 0;
    }
    if (rc == 0 || rc == E_BUSY) {
        return;
    }
    task->retry_ms = task->retry_ms == 0 ? RETRY_MIN_MS : 2 * task->retry_ms;
    if (task->retry_ms > task->retry_max_ms) {
        task->retry_ms = task->retry_max_ms;
    }
    task->due_ms = now_ms + (rc == E_NOSPACE ? DISK_FULL_RETRY_MS : task->retry_ms);
    if (now_ms >= task->warn_ms) {
        log_warn("raft", "%s, will retry: error=\"%s\"", task->failure, error->text);
        task->warn_ms = now_ms + WARN_INTERVAL_MS;
    }
}

static bool erasure_is_pending(struct reg *store)
{
    struct reg_erasure erasure;
    reg_erasure(store, &erasure);
    return erasure.erased_index < erasure.index;
}

static void run_erasure(struct reg *store, struct task *task)
{
    struct errmsg error;
    const uint64_t start_ms = clock_mono_ms();
    const int rc = reg_erase(store, &error);
    schedule(task, rc, &error);
    if (rc == 0) {
        /* Pause for as long as the erasure took, so that a stream of purges shares rewrites. */
        const uint64_t now_ms = clock_mono_ms();
        const uint64_t pause_ms = now_ms - start_ms;
        task->due_ms = now_ms + (pause_ms < ERASE_PAUSE_MAX_MS ? pause_ms : ERASE_PAUSE_MAX_MS);
    }
}

static void *compactor_thread(void *arg)
{
    struct compactor *compactor = arg;
    struct reg *store = compactor->store;
    struct task erase = {.failure = "Cannot erase purged data", .retry_max_ms = ERASE_RETRY_MAX_MS};
    struct task reclaim = {.failure = "Cannot reclaim unused disk space",
                           .retry_max_ms = RECLAIM_RETRY_MAX_MS,
                           .due_ms = clock_mono_ms() + POLL_MS};
    uint64_t due_ms = reclaim.due_ms;
    while (wait_until(compactor, due_ms)) {
        if (erasure_is_pending(store) && clock_mono_ms() >= erase.due_ms) {
            run_erasure(store, &erase);
        }
        if (clock_mono_ms() >= reclaim.due_ms) {
            struct errmsg error;
            schedule(&reclaim, reg_give_back_due(store) ? reg_give_back(store, &error) : 0, &error);
        }
        due_ms = clock_mono_ms() + POLL_MS;
        if (erasure_is_pending(store) && erase.due_ms < due_ms) {
            due_ms = erase.due_ms;
        }
    }
    return NULL;
}

int compactor_start(struct compactor *compactor, struct reg *store)
{
    pthread_condattr_t steady;
    memset(compactor, 0, sizeof *compactor);
    compactor->store = store;
    /* These fail only for attributes that do not exist. */
    (void)pthread_condattr_init(&steady);
    (void)pthread_condattr_setclock(&steady, CLOCK_MONOTONIC);
    (void)pthread_mutex_init(&compactor->lock, NULL);
    (void)pthread_cond_init(&compactor->changed, &steady);
    (void)pthread_condattr_destroy(&steady);
    if (pthread_create(&compactor->thread, NULL, compactor_thread, compactor) != 0) {
        return E_NOMEM;
    }
    (void)pthread_setname_np(compactor->thread, "raft-compact"); /* only for display */
    return 0;
}

void compactor_wake(struct compactor *compactor)
{
    pthread_mutex_lock(&compactor->lock);
    compactor->woken = true;
    pthread_cond_signal(&compactor->changed);
    pthread_mutex_unlock(&compactor->lock);
}

void compactor_stop(struct compactor *compactor)
{
    reg_give_back_leave(compactor->store);
    pthread_mutex_lock(&compactor->lock);
    compactor->stopping = true;
    pthread_cond_signal(&compactor->changed);
    pthread_mutex_unlock(&compactor->lock);
    (void)pthread_join(compactor->thread, NULL); /* fails only for a thread that does not exist */
    pthread_mutex_destroy(&compactor->lock);
    pthread_cond_destroy(&compactor->changed);
}
