/* The thread checks for work once a second, and when it is woken. An erasure has priority, because
 * its rewrite also reclaims all unused space. */
#include "raft/compactor.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/log/task_metric.h"
#include "registry/disk/disk.h"
#include "registry/disk/erasure.h"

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

static void schedule(struct compactor_task *task, int rc, const struct errmsg *error)
{
    const uint64_t now_ms = clock_mono_ms();
    task->due_ms = now_ms + POLL_MS;
    if (rc == 0) {
        task->retry_ms = 0;
    }
    if (rc == E_BUSY) { /* an earlier error remains */
        task_set_failing(task->name, task->retry_ms != 0);
    } else {
        task_set_error(task->name, rc != 0 ? error->text : NULL);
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

static void run_erasure(struct reg *store, struct compactor_task *task)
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

static uint64_t compactor_step(struct worker *worker)
{
    struct compactor *c = container_of(worker, struct compactor, worker);
    struct reg *store = c->store;
    if (!erasure_is_pending(store)) {
        task_set_error(c->erase.name, NULL);
    } else if (clock_mono_ms() >= c->erase.due_ms) {
        run_erasure(store, &c->erase);
    }
    if (clock_mono_ms() >= c->reclaim.due_ms) {
        struct errmsg error;
        schedule(&c->reclaim, reg_give_back_due(store) ? reg_give_back(store, &error) : 0, &error);
    }
    const uint64_t poll_ms = clock_mono_ms() + POLL_MS;
    return erasure_is_pending(store) && c->erase.due_ms < poll_ms ? c->erase.due_ms : poll_ms;
}

int compactor_start(struct compactor *compactor, struct reg *store)
{
    const uint64_t first_ms = clock_mono_ms() + POLL_MS;
    *compactor = (struct compactor){.store = store,
                                    .erase = {.name = "erasure",
                                              .failure = "Cannot erase purged data",
                                              .retry_max_ms = ERASE_RETRY_MAX_MS,
                                              .due_ms = erasure_is_pending(store) ? first_ms : 0},
                                    .reclaim = {.name = "compaction",
                                                .failure = "Cannot reclaim unused disk space",
                                                .retry_max_ms = RECLAIM_RETRY_MAX_MS,
                                                .due_ms = first_ms}};
    worker_init(&compactor->worker, compactor_step);
    return worker_start(&compactor->worker, "raft-compact");
}

void compactor_wake(struct compactor *compactor)
{
    worker_wake(&compactor->worker);
}

void compactor_stop(struct compactor *compactor)
{
    reg_give_back_leave(compactor->store);
    worker_stop(&compactor->worker);
}
