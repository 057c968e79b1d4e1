/* One thread, which looks once a second whether this server leads and a snapshot is due. */
#include "agent/backups.h"

#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "base/log/progress.h"
#include "base/log/task_metric.h"
#include "base/worker.h"
#include "registry/snapshot/snapshot.h"
#include "registry/snapshot/snapshot_file.h"
#include "registry/snapshot/snapshot_schedule.h"

#define TASK "snapshot"
#define DIRECTORY_TASK "snapshot_directory" /* fails while it belongs to another cluster */

enum { POLL_MS = 1000, CHECK_MS = 5000, RETRY_MAX_MS = 5 * 60 * 1000, MS_NS = 1000000 };

struct backups {
    struct backups_options options;
    struct worker worker;
    pthread_mutex_t lock; /* of the next two */
    bool stopping;
    struct reg_snapshot *snapshot; /* being written */
    _Atomic uint64_t due_ms; /* like @next_ms, but a failure does not change it; 0: a follower */
    /* The thread's. */
    bool leads;
    uint64_t next_ms; /* monotonic: when the next one is due */
    uint64_t check_ms; /* monotonic: when the directory is checked next */
    bool is_unwritable; /* at the last check */
    bool has_failed;    /* the last snapshot of this leader */
    unsigned metric_saved;
    unsigned metric_failures;
};

struct backup {
    struct backups *of;
    struct snapshot_file *file;
    struct progress progress;
    struct errmsg e;
};

static int backup_write(void *arg, struct slice bytes)
{
    struct backup *b = arg;
    uint64_t done;
    uint64_t size;
    snapshot_file_progress(b->file, &done, &size);
    progress_log(&b->progress, "agent", "Saving a scheduled snapshot", done, size);
    return snapshot_file_add(b->file, bytes, &b->e);
}

/* Let backups_stop() cancel @s; NULL: none is under way. False: it came before. */
static bool backups_note(struct backups *b, struct reg_snapshot *s)
{
    pthread_mutex_lock(&b->lock);
    b->snapshot = s;
    bool stopping = b->stopping;
    pthread_mutex_unlock(&b->lock);
    return !stopping;
}

static int backups_save(struct backups *b, struct scheduled_snapshot *file, struct errmsg *e)
{
    struct backup one = {.of = b};
    struct reg_snapshot *s = NULL;
    struct archive_meta meta;
    const struct archive_sink sink = {backup_write, &one};
    const struct reg_snapshot_by by = {.server_id = b->options.node_id,
                                       .server_address = b->options.address,
                                       .wall_ns = clock_wall_ns()};
    int rc = snapshot_file_open(&one.file, file->path, e);
    rc = rc == 0 ? reg_snapshot_open(b->options.store, &s, e) : rc;
    if (rc == 0 && b->options.settings.history && !reg_snapshot_with_past(s)) {
        log_warn("agent", "Scheduled snapshots contain no history, because history.max_size is 0");
    }
    if (rc == 0) {
        rc = backups_note(b, s) ? reg_snapshot_put(s, &sink, &by, e) : E_CANCELED;
        *e = one.e.text[0] != '\0' ? one.e : *e;
        (void)backups_note(b, NULL);
    }
    reg_snapshot_close(s);
    if (rc != 0) {
        snapshot_file_drop(one.file);
        return rc;
    }
    rc = snapshot_file_keep(one.file, &meta, e);
    return rc == 0 ? snapshot_schedule_finish(file, &meta, e) : rc;
}

/* Save one, and let old ones go. Returns when to look again, in ms. */
static uint64_t backups_run(struct backups *b)
{
    struct errmsg e = {""};
    const uint64_t began_ms = clock_mono_ms();
    const uint64_t interval_ms = (uint64_t)(b->options.settings.interval_ns / MS_NS);
    struct scheduled_snapshot file = {.dir = b->options.settings.dir,
                                      .date_ns = clock_wall_ns(),
                                      .retain = (unsigned)b->options.settings.retain};
    int rc = snapshot_schedule_begin(&file, &e);
    rc = rc == 0 ? backups_save(b, &file, &e) : rc;
    if (rc == 0) {
        metrics_gauge_set(b->metric_saved, (double)(clock_wall_ns() / 1000000000));
        log_info("agent", "Saved a scheduled snapshot: path=%s took_ms=%" PRIu64, file.path,
                 clock_mono_ms() - began_ms);
        task_set_error(DIRECTORY_TASK, file.diverted
                                           ? "the directory holds the snapshots of another cluster"
                                           : NULL);
        problem_clear(CONDITION_BACKUP_FAILED, SLICE_LIT(""));
        b->due_ms = began_ms + interval_ms;
    }
    if (rc == E_CANCELED) {
        return UINT64_MAX;
    }
    task_set_failing(TASK, rc != 0);
    b->has_failed = rc != 0;
    b->check_ms = 0;
    if (rc != 0) {
        metrics_count(b->metric_failures, 1);
        log_error("agent", "Failed to save a scheduled snapshot: error=\"%s\"", e.text);
        problem_report(FROM_COMPONENT, CONDITION_BACKUP_FAILED, SLICE_LIT(""),
                       "The last scheduled snapshot has failed: %s", e.text);
        return clock_mono_ms() + (interval_ms < RETRY_MAX_MS ? interval_ms : RETRY_MAX_MS);
    }
    return began_ms + interval_ms;
}

/* When the next one is due for a server that has just begun to lead. */
static uint64_t backups_first_due(const struct backups *b)
{
    const int64_t now_ns = clock_wall_ns();
    int64_t age_ns = now_ns - snapshot_schedule_newest(b->options.settings.dir, now_ns);
    bool rests = age_ns >= 0 && age_ns < b->options.settings.interval_ns;
    return clock_mono_ms() +
           (rests ? (uint64_t)((b->options.settings.interval_ns - age_ns) / MS_NS) : 0);
}

/* Returns 0 if this process may create files in the directory @dir, or may create it. */
static int backups_check_access(const char *dir, struct errmsg *e)
{
    char parent[PATH_MAX];
    struct stat status;
    (void)snprintf(parent, sizeof parent, "%s", dir); /* a longer path fails in stat() */
    const char *path = stat(dir, &status) != 0 && errno == ENOENT ? dirname(parent) : dir;
    if (stat(path, &status) != 0 || (S_ISDIR(status.st_mode) && access(path, W_OK | X_OK) != 0)) {
        return err_set(e, E_IO, "%s: %s", path, strerror(errno));
    }
    return S_ISDIR(status.st_mode) ? 0 : err_set(e, E_IO, "%s: %s", path, strerror(ENOTDIR));
}

/* A follower checks the directory too, because it can become the leader at any time. A leader
 * repeats a failed snapshot as soon as the directory is repaired. */
static void backups_check_directory(struct backups *b)
{
    struct errmsg e = {""};
    const bool was_unwritable = b->is_unwritable;
    b->is_unwritable = backups_check_access(b->options.settings.dir, &e) != 0;
    b->check_ms = clock_mono_ms() + CHECK_MS;
    if (b->has_failed) {
        b->next_ms = was_unwritable && !b->is_unwritable ? 0 : b->next_ms;
    } else if (b->is_unwritable) {
        problem_report(FROM_COMPONENT, CONDITION_BACKUP_FAILED, SLICE_LIT(""),
                       "The snapshot directory is not writable, so snapshots fail while this server leads: %s", e.text);
    } else {
        problem_clear(CONDITION_BACKUP_FAILED, SLICE_LIT(""));
    }
    if (b->is_unwritable && !was_unwritable && !b->has_failed) {
        log_warn("agent", "The snapshot directory is not writable: error=\"%s\"", e.text);
    }
}

static uint64_t backups_step(struct worker *worker)
{
    struct backups *b = container_of(worker, struct backups, worker);
    struct repl_info info;
    repl_info(b->options.repl, &info);
    if (info.leader != b->leads) {
        b->leads = info.leader;
        b->next_ms = b->leads ? backups_first_due(b) : 0;
        task_set_failing(TASK, false);
        task_set_error(DIRECTORY_TASK, NULL);
        b->has_failed = false;
        b->check_ms = 0;
        b->due_ms = b->next_ms;
    } else if (b->leads && clock_mono_ms() >= b->next_ms) {
        b->next_ms = backups_run(b);
    }
    if (clock_mono_ms() >= b->check_ms) {
        backups_check_directory(b);
    }
    return clock_mono_ms() + POLL_MS;
}

int backups_start(struct backups **out, const struct backups_options *o, struct errmsg *e)
{
    struct backups *b = calloc(1, sizeof *b);
    if (b == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    b->options = *o;
    b->metric_saved = metrics_declare(
        &(struct metric_spec){.kind = METRIC_GAUGE,
                              .name = "rollcall.snapshot.saved_time",
                              .help = "Unix time of the last scheduled snapshot that this server "
                                      "saved, or 0 if it has saved none."});
    b->metric_failures = metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER,
                              .name = "rollcall.snapshot.failures",
                              .help = "Scheduled snapshots that could not be saved."});
    (void)pthread_mutex_init(&b->lock, NULL); /* fails only for bad attributes */
    worker_init(&b->worker, backups_step);
    if (worker_start(&b->worker, "backups") != 0) {
        free(b);
        return err_set(e, E_NOMEM, "cannot start the thread for scheduled snapshots");
    }
    *out = b;
    return 0;
}

uint64_t backups_overdue_ms(const struct backups *b)
{
    const uint64_t due_ms = b->due_ms;
    const uint64_t now_ms = clock_mono_ms();
    return due_ms != 0 && now_ms > due_ms ? now_ms - due_ms : 0;
}

void backups_stop(struct backups *b)
{
    if (b == NULL) {
        return;
    }
    pthread_mutex_lock(&b->lock);
    b->stopping = true;
    if (b->snapshot != NULL) {
        reg_snapshot_cancel(b->snapshot);
    }
    pthread_mutex_unlock(&b->lock);
    worker_stop(&b->worker);
    pthread_mutex_destroy(&b->lock);
    free(b);
}
