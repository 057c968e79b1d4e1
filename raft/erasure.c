/* The log is erased in three steps:
 *
 *  1. The writer starts a new segment after the purge. Its first entry is the boundary.
 *  2. The log is trimmed to the boundary (trim.h).
 *  3. The writer deletes the spare segments and clears the unused end of the last segment.
 *
 * logstore_erase() determines from the files whether step 1 or step 3 is due. Nothing else is
 * stored, and a restart resumes at the right step. */
#include "raft/erasure.h"

#include "raft/core.h"
#include "registry/disk/disk.h"
#include "registry/disk/erasure.h"

enum {
    RETRY_MS = 2000,
    AWAIT_MS = 30000,
    WAITERS_MAX = 1024,
    FREE_BYTES_MIN = 32 * 1024 * 1024 /* a failed allocation of a segment ends the process */
};

void erasure_init(struct repl *repl)
{
    list_init(&repl->erasure.waiters);
    repl->erasure.status.state = REG_ERASURE_RUNNING;
}

static void on_job_done(struct writer_job *job)
{
    struct erasure *erasure = container_of(job, struct erasure, job);
    const uint64_t now_ms = core_now_ms(container_of(erasure, struct repl, erasure));
    erasure->job_busy = false;
    if (job->boundary == 0) {
        erasure->log_index = erasure->job_index;
    } else if (job->boundary == erasure->boundary) {
        erasure->retry_ms = now_ms + RETRY_MS; /* the snapshot has failed */
    }
    erasure->boundary = job->boundary;
    erasure->trim_requested = false;
}

static void start_job(struct repl *repl, const struct reg_erasure *request)
{
    struct erasure *erasure = &repl->erasure;
    struct reg_space space;
    reg_space(repl->options.store, &space);
    erasure->no_space = space.left < FREE_BYTES_MIN;
    if (erasure->no_space) {
        erasure->retry_ms = core_now_ms(repl) + RETRY_MS;
        return;
    }
    if (erasure->boundary == 0) { /* otherwise a stream of purges would never let one complete */
        erasure->job = (struct writer_job){
            .kind = WRITER_ERASE, .index = request->raft_index, .done = on_job_done};
        erasure->job_index = request->index;
    }
    list_init(&erasure->job.link);
    erasure->job_busy = true;
    writer_push(&repl->io.writer, &erasure->job);
}

static void advance_log(struct repl *repl, const struct reg_erasure *request)
{
    struct erasure *erasure = &repl->erasure;
    /* After a state transfer, the store can be ahead of the log. */
    if (!repl->running || erasure->job_busy || repl->io.puts > 0 || repl->install.busy ||
        repl->raft.last_stored < request->raft_index || core_now_ms(repl) < erasure->retry_ms) {
        return;
    }
    if (erasure->boundary != 0 && !erasure->trim_requested) {
        trim_request(repl, erasure->boundary);
        erasure->trim_requested = true;
    } else if (erasure->boundary == 0 || !trim_is_pending(repl)) {
        start_job(repl, request);
    }
}

static void update_status(struct repl *repl, const struct reg_erasure *store)
{
    struct erasure *erasure = &repl->erasure;
    const bool transient =
        store->error == 0 || store->error == E_BUSY || store->error == E_CANCELED;
    erasure->status.erased_index =
        store->erased_index < erasure->log_index ? store->erased_index : erasure->log_index;
    if (repl->install.busy) {
        erasure->status.erased_index = 0; /* the incoming file may contain purged data */
    }
    if (erasure->no_space || store->error == E_NOSPACE) {
        erasure->status.state = REG_ERASURE_NO_SPACE;
    } else {
        erasure->status.state = transient ? REG_ERASURE_RUNNING : REG_ERASURE_FAILED;
    }
}

static bool any_server_is_erasing(const struct reg_cluster_view *view, uint64_t index)
{
    for (unsigned i = 0; i < view->n; i++) {
        if (reg_server_is_expected(view, &view->servers[i]) &&
            reg_server_erasure(&view->servers[i], index) == REG_ERASURE_RUNNING) {
            return true;
        }
    }
    return false;
}

static struct reg_cluster_req *oldest_waiter(struct erasure *erasure)
{
    return container_of(erasure->waiters.next, struct reg_cluster_req, reply.link);
}

static void release_oldest_waiter(struct erasure *erasure)
{
    struct reg_cluster_req *request = oldest_waiter(erasure);
    list_remove(&request->reply.link);
    erasure->n_waiters--;
    admin_reply(request, 0, "");
}

void erasure_release_waiters(struct repl *repl)
{
    while (repl->erasure.n_waiters > 0) {
        release_oldest_waiter(&repl->erasure);
    }
}

void erasure_await(struct repl *repl, struct reg_cluster_req *request)
{
    struct erasure *erasure = &repl->erasure;
    if (erasure->n_waiters == WAITERS_MAX) {
        release_oldest_waiter(erasure);
    }
    list_push(&erasure->waiters, &request->reply.link);
    erasure->n_waiters++;
}

void erasure_step(struct repl *repl)
{
    struct erasure *erasure = &repl->erasure;
    struct reg_erasure store;
    reg_erasure(repl->options.store, &store);
    if (erasure->seen_index != store.index) {
        erasure->seen_index = store.index;
        compactor_wake(&repl->machine.fsm.compactor);
    }
    if (erasure->log_index < store.index) {
        advance_log(repl, &store);
    }
    update_status(repl, &store);
    while (erasure->n_waiters > 0) {
        const struct reg_cluster_req *request = oldest_waiter(erasure);
        if (!atomic_load(&repl->members.stopping) &&
            core_now_ms(repl) < request->submitted_ms + AWAIT_MS &&
            any_server_is_erasing(&repl->view, request->index)) {
            break;
        }
        release_oldest_waiter(erasure);
    }
}
