/* The writer thread: the only one that touches the log's files after start-up.
 *
 * Takes everything that waits, writes it, calls fdatasync once, and hands the jobs back through the
 * owner's queue. Jobs are done in the order they came. A job that fails ends the process. No entry
 * that was acknowledged is lost by that, and no client relies on the others yet. */
#ifndef RAFT_LOG_WRITER_H_
#define RAFT_LOG_WRITER_H_

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/queue.h"
#include "raft/log/logstore.h"
#include "raft/log/votefile.h"

enum writer_kind { WRITER_APPEND, WRITER_TRUNCATE, WRITER_SNAPSHOT, WRITER_ERASE };

/* Embed it. Everything it points to stays until it comes back. */
struct writer_job {
    struct list link;
    enum writer_kind kind;
    /* APPEND */
    const struct segment_entry *entries;
    unsigned n;
    /* TRUNCATE: this index and all behind it */
    uint64_t index;
    /* ERASE: @index is the last entry to erase; the result of logstore_erase() */
    uint64_t boundary;
    /* SNAPSHOT */
    struct snapshot_meta meta;
    bool discard;
    /* On the owner's thread, by writer_jobs_run(). May free the job. */
    void (*done)(struct writer_job *job);
};

struct writer {
    /* Private. */
    struct queue jobs;
    struct queue *done;
    struct logstore *store;
    const struct votefile *vote;
    pthread_t thread;
    unsigned metric_sync;
};

/* At most this many jobs wait: one entry is in flight on a leader, and a follower's leader waits
 * for its answers; beyond that something is broken. */
enum { WRITER_JOBS_MAX = 4096 };

/* Borrows @store, @vote and @done. Returns 0 or E_NOMEM. */
int writer_start(struct writer *writer,
                 struct logstore *store,
                 const struct votefile *vote,
                 struct queue *done);
/* Finish what waits, end the thread. */
void writer_stop(struct writer *writer);

/* Any thread. Ends the process when WRITER_JOBS_MAX jobs wait. */
void writer_push(struct writer *writer, struct writer_job *job);

/* Call done() of each job in the queue given to writer_start(). Returns how many. */
size_t writer_jobs_run(struct queue *done);

#endif
