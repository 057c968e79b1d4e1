/* Group commit: the jobs that arrive while one fdatasync runs share the next. */
#include "raft/log/writer.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/thread.h"

static int writer_run_job(struct writer *writer,
                          struct writer_job *job,
                          bool *unsynced,
                          struct errmsg *e)
{
    switch (job->kind) {
        case WRITER_APPEND:
            *unsynced = true;
            return logstore_append(writer->store, job->entries, job->n, e);
        case WRITER_TRUNCATE:
            *unsynced = false; /* cutting syncs what is in front of the cut */
            return logstore_truncate(writer->store, job->index, e);
        case WRITER_SNAPSHOT:
            return logstore_snapshot(writer->store, &job->meta, job->discard, e);
        case WRITER_ERASE:
            return logstore_erase(writer->store, job->index, &job->boundary, e);
    }
    return err_set(e, E_INVAL, "unknown job");
}

/* Run @jobs, then make them durable. */
static int writer_run_batch(struct writer *writer, struct list *jobs, struct errmsg *e)
{
    bool unsynced = false;
    for (struct list *at = jobs->next; at != jobs; at = at->next) {
        int rc = writer_run_job(writer, container_of(at, struct writer_job, link), &unsynced, e);
        if (rc != 0) {
            return rc;
        }
    }
    if (!unsynced) {
        return 0;
    }
    const uint64_t began_ns = clock_mono_ns();
    int rc = logstore_sync(writer->store, e);
    metrics_observe_ns(writer->metric_sync, clock_mono_ns() - began_ns);
    return rc;
}

/* The log store is this thread's from the first job on: before that the core may use it, to write
 * the first entry of a new log. */
static void *writer_thread(void *arg)
{
    struct writer *writer = arg;
    struct owner *owner = logstore_owner(writer->store);
    struct list jobs;
    list_init(&jobs);
    while (queue_wait(&writer->jobs, &jobs) > 0) {
        struct errmsg e = {""};
        owner_take(owner);
        const int rc = writer_run_batch(writer, &jobs, &e);
        /* The checks follow the sync, so that they cover a loss during it. The segment alone could
         * have been created in a directory that has replaced ours. */
        votefile_require_in_place(writer->vote);
        logstore_require_in_place(writer->store);
        if (rc != 0) {
            log_fatal("raft", "Cannot write the Raft log, exiting: error=\"%s\"", e.text);
        }
        struct list *link;
        while ((link = list_pop(&jobs)) != NULL) {
            (void)queue_push_reply(writer->done, link); /* it is closed after writer_stop() */
        }
    }
    owner_leave(owner);
    return NULL;
}

int writer_start(struct writer *writer,
                 struct logstore *store,
                 const struct votefile *vote,
                 struct queue *done)
{
    writer->store = store;
    writer->vote = vote;
    writer->done = done;
    writer->metric_sync = metrics_declare(&(struct metric_spec){
        .kind = METRIC_SUMMARY,
        .name = "rollcall.log.sync",
        .help = "Time to sync a write to the Raft log to disk, in milliseconds.",
    });
    queue_init(&writer->jobs, WRITER_JOBS_MAX, NULL, NULL);
    if (!thread_start(&writer->thread, "raft-writer", writer_thread, writer)) {
        queue_fini(&writer->jobs);
        return E_NOMEM;
    }
    return 0;
}

void writer_stop(struct writer *writer)
{
    queue_close(&writer->jobs);
    (void)pthread_join(writer->thread, NULL); /* fails only for a thread that does not exist */
    queue_fini(&writer->jobs);
}

void writer_push(struct writer *writer, struct writer_job *job)
{
    int rc = queue_push(&writer->jobs, &job->link);
    if (rc != 0) {
        log_fatal("raft", "Cannot queue a write to the Raft log, exiting: error=\"%s\" jobs=%d",
                  err_text(rc), WRITER_JOBS_MAX);
    }
}

size_t writer_jobs_run(struct queue *done)
{
    struct list jobs;
    list_init(&jobs);
    size_t n = queue_take(done, &jobs);
    struct list *link;
    while ((link = list_pop(&jobs)) != NULL) {
        struct writer_job *job = container_of(link, struct writer_job, link);
        job->done(job);
    }
    return n;
}
