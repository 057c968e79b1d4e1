/* Two buffers: requests fill one while the thread writes the other. What cannot be written is tried
 * again until it can be, and meanwhile the first buffer fills: only then are lines lost. */
#include "api/http/audit/audit.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/escape.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "base/thread.h"

enum { WAITING_MAX = 4 * 1024 * 1024 }; /* bytes */

struct audit {
    unsigned metric_lost;
    unsigned metric_failed;
    pthread_mutex_t lock;
    pthread_cond_t more; /* or stop */
    struct buf filling;
    uint64_t seq;
    uint64_t lost;
    bool stop;
    pthread_t thread;
    /* The thread's own. */
    struct audit_options o;
    struct buf writing;
    struct audit_file file;
    uint64_t told; /* of those that were lost */
};

void audit_append(struct audit *a, const struct buf *line)
{
    pthread_mutex_lock(&a->lock);
    size_t before = a->filling.len;
    buf_printf(&a->filling, "{\"seq\":%llu", (unsigned long long)++a->seq);
    escape_add(&a->filling, buf_slice(line), ESCAPE_LINES);
    if (!buf_ok(&a->filling) || !buf_ok(line)) { /* full: this one is lost, the others stay */
        a->filling.failed = false;
        a->filling.len = before;
        a->lost++;
        metrics_count(a->metric_lost, 1);
    }
    if (before == 0) {
        pthread_cond_signal(&a->more);
    }
    pthread_mutex_unlock(&a->lock);
}

/* ---- the thread ---- */

/* True: this is the end. Tells of lines that were lost since it was asked last. */
static bool look_up(struct audit *a)
{
    pthread_mutex_lock(&a->lock);
    uint64_t lost = a->lost;
    bool stop = a->stop;
    pthread_mutex_unlock(&a->lock);
    if (lost > a->told) {
        log_error("audit", "Audit log records were dropped: lines=%llu",
                  (unsigned long long)(lost - a->told));
        problem_report(FROM_EVENT, CONDITION_AUDIT_FAILING, SLICE_LIT("dropped"),
                       "Lines of the audit log were dropped");
        a->told = lost;
    }
    return stop;
}

/* At the end it goes on as long as some of it is taken. */
static void write_file(struct audit *a)
{
    struct slice lines = buf_slice(&a->writing);
    struct errmsg e = {""};
    bool failing = false;
    bool stop = false;
    size_t left = lines.len;
    int rc;
    while ((rc = audit_file_write(&a->file, &lines, clock_wall_ns(), &e)) != 0) {
        if (rc != E_AGAIN) {
            metrics_count(a->metric_failed, 1);
        }
        if (rc != E_AGAIN && !failing) {
            failing = true;
            log_error("audit", "Cannot write the audit log, retrying: error=\"%s\"", e.text);
            problem_report(FROM_COMPONENT, CONDITION_AUDIT_FAILING, SLICE_LIT(""),
                           "The audit log cannot be written: %s", e.text);
        }
        if (stop && lines.len >= left) {
            log_error("audit", "Stopped before the last audit log records were written: bytes=%zu",
                      lines.len);
            return;
        }
        left = lines.len;
        stop = look_up(a);
        audit_file_wait(&a->file, rc);
    }
    if (failing) {
        problem_clear(CONDITION_AUDIT_FAILING, SLICE_LIT(""));
    }
    if (failing) {
        log_info("audit", "Writing the audit log succeeded again");
    }
}

/* A log line is split at spaces and colons, so a client's text must not contain a space. */
static void write_log(struct audit *a)
{
    struct slice s = buf_slice(&a->writing);
    struct buf line = BUF_INIT;
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] == ' ') {
            buf_add_str(&line, "\\u0020");
        } else if (s.p[i] != '\n') {
            buf_add_char(&line, s.p[i]);
        } else if (line.len > 0) {
            log_unfiltered("audit", buf_slice(&line));
            buf_reset(&line);
        }
    }
    buf_fini(&line);
}

static void *run(void *arg)
{
    struct audit *a = arg;
    bool stop = false;
    while (!stop) {
        pthread_mutex_lock(&a->lock);
        while (a->filling.len == 0 && !a->stop) {
            pthread_cond_wait(&a->more, &a->lock);
        }
        struct buf full = a->filling;
        a->filling = a->writing;
        a->writing = full;
        stop = a->stop;
        pthread_mutex_unlock(&a->lock);
        if (a->o.path != NULL) {
            write_file(a);
        } else {
            write_log(a);
        }
        (void)look_up(a); /* whether it ends is known */
        buf_reset(&a->writing);
    }
    return NULL;
}

/* ---- its life ---- */

static unsigned declare(const char *name, const char *help)
{
    return metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER, .name = name, .help = help});
}

int audit_open(struct audit **out, const struct audit_options *o, struct errmsg *e)
{
    unsigned lost =
        declare("rollcall.audit.lost", "Audit log records dropped because the queue was full.");
    unsigned failed = declare("rollcall.audit.failed", "Failed writes to the audit log.");
    *out = NULL;
    if (o == NULL) {
        return 0;
    }
    struct audit *a = calloc(1, sizeof *a);
    if (a == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    a->o = *o;
    a->file = (struct audit_file){.o = &a->o, .fd = -1};
    a->filling.max = a->writing.max = WAITING_MAX;
    a->metric_lost = lost;
    a->metric_failed = failed;
    (void)pthread_mutex_init(&a->lock, NULL); /* these fail only for bad attributes */
    (void)pthread_cond_init(&a->more, NULL);
    int rc = o->path != NULL ? audit_file_open(&a->file, clock_wall_ns(), e) : 0;
    if (rc == 0 && !thread_start(&a->thread, "audit", run, a)) {
        rc = err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(errno));
    }
    if (rc != 0) {
        audit_file_close(&a->file);
        free(a);
        return rc;
    }
    *out = a;
    return 0;
}

void audit_close(struct audit *a)
{
    if (a == NULL) {
        return;
    }
    pthread_mutex_lock(&a->lock);
    a->stop = true;
    pthread_cond_signal(&a->more);
    pthread_mutex_unlock(&a->lock);
    (void)pthread_join(a->thread, NULL); /* it is our own, and joinable */
    audit_file_close(&a->file);
    buf_fini(&a->filling);
    buf_fini(&a->writing);
    (void)pthread_mutex_destroy(&a->lock); /* nobody is left to hold it */
    (void)pthread_cond_destroy(&a->more);
    free(a);
}
