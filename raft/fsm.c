/* It has a lock of its own instead of a base/queue.h, since three parties wait for three things:
 * the state-machine thread for entries, the core until it may push, others until an index is
 * committed. */
#include "raft/fsm.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/thread.h"
#include "registry/batch.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"

/* What restores have left goes by the way: so little at once that no write waits long for it. */
enum { TIDY_NS = 2000000, TIDY_EACH_MS = 5 };

struct fsm_entry {
    struct list link;
    uint64_t index;
    uint64_t term;
    struct list proposals; /* one for each command, or empty */
    unsigned n_proposals;
    size_t len;
    char bytes[];
};

static struct fsm_entry *fsm_entry_of(struct list *link)
{
    return container_of(link, struct fsm_entry, link);
}

/* While there is something to tidy up, only that long. */
static void fsm_rest(struct fsm *fsm)
{
    (void)thread_wait(&fsm->more, &fsm->lock, clock_mono_ms() + TIDY_EACH_MS);
}

/* Wait for entries and move to @out what goes into one transaction; none: there is only to tidy up,
 * if @untidy. False: nothing will come. */
static bool fsm_next_batch(struct fsm *fsm, struct list *out, bool untidy)
{
    pthread_mutex_lock(&fsm->lock);
    fsm->idle_since_ns = clock_mono_ns();
    if (untidy && list_empty(&fsm->entries) && fsm->install == NULL && !fsm->stopping) {
        fsm_rest(fsm);
    }
    while (!untidy && list_empty(&fsm->entries) && fsm->install == NULL && !fsm->stopping) {
        pthread_cond_wait(&fsm->more, &fsm->lock);
    }
    fsm->idle_ns += clock_mono_ns() - fsm->idle_since_ns;
    fsm->idle_since_ns = 0;
    size_t bytes = 0;
    while (!list_empty(&fsm->entries) && bytes < FSM_TXN_BYTES) {
        struct list *link = list_pop(&fsm->entries);
        bytes += fsm_entry_of(link)->len;
        list_push(out, link);
    }
    bool more = !list_empty(out) || fsm->install != NULL || (untidy && !fsm->stopping);
    pthread_mutex_unlock(&fsm->lock);
    return more;
}

static void fsm_apply_entry(struct fsm *fsm, struct fsm_entry *en)
{
    unsigned n = 0;
    reg_apply(fsm->store, en->index, en->term, slice_of(en->bytes, en->len), fsm->results,
              en->n_proposals, &n);
    if (en->n_proposals == 0) {
        return;
    }
    assert(n == en->n_proposals);
    unsigned i = 0;
    for (struct list *at = en->proposals.next; at != &en->proposals; at = at->next) {
        struct reg_proposal *proposal = container_of(at, struct reg_proposal, reply.link);
        proposal->status = 0;
        proposal->result = fsm->results[i++];
    }
}

static void fsm_answer(struct fsm_entry *en)
{
    struct list *link;
    while ((link = list_pop(&en->proposals)) != NULL) {
        struct reg_proposal *proposal = container_of(link, struct reg_proposal, reply.link);
        /* The sender drains its queue before closing it. */
        (void)queue_push_reply(proposal->reply.to, link);
    }
}

/* The store holds everything up to @index. */
static void fsm_set_committed(struct fsm *fsm, uint64_t index)
{
    pthread_mutex_lock(&fsm->lock);
    /* Entries that an installed state holds already are passed over by the store. */
    fsm->committed = index > fsm->committed ? index : fsm->committed;
    atomic_store(&fsm->is_behind, fsm->pushed > fsm->committed);
    pthread_mutex_unlock(&fsm->lock);
}

/* @count entries of @bytes are done: wake the threads that wait for that, and tell the core when it
 * waits, too. */
static void fsm_wake_waiting(struct fsm *fsm, size_t count, size_t bytes)
{
    pthread_mutex_lock(&fsm->lock);
    fsm->count -= count;
    fsm->bytes -= bytes;
    bool awaited = fsm->was_full && fsm->count < FSM_SOFT;
    fsm->was_full = fsm->was_full && !awaited;
    if (fsm->committed >= fsm->notify_at) {
        fsm->notify_at = UINT64_MAX;
        awaited = true;
    }
    pthread_cond_broadcast(&fsm->changed);
    pthread_mutex_unlock(&fsm->lock);
    if (awaited) {
        fsm->progress(fsm->progress_arg);
    }
}

/* After @entries of @bytes were committed: have the store's pages or its last checkpoint waited for
 * long? */
static void fsm_wake_reclaim(struct fsm *fsm, size_t entries, size_t bytes)
{
    uint64_t durable = reg_durable_index(fsm->store);
    bool moved = durable != fsm->durable;
    fsm->durable = durable;
    fsm->undurable_bytes = moved ? bytes : fsm->undurable_bytes + bytes;
    fsm->undurable_entries = moved ? entries : fsm->undurable_entries + entries;
    bool overdue =
        fsm->undurable_bytes >= FSM_REPLAY_BYTES || fsm->undurable_entries >= FSM_REPLAY_ENTRIES;
    if (overdue) { /* if it fails, the next one comes after as much again */
        fsm->undurable_bytes = 0;
        fsm->undurable_entries = 0;
    }
    if (reg_reclaim_due(fsm->store) || overdue) {
        reclaim_wake(&fsm->reclaim, overdue);
    }
}

static void fsm_apply_batch(struct fsm *fsm, struct list *taken)
{
    assert(owner_is_here(&fsm->writer));
    size_t count = 0;
    size_t bytes = 0;
    uint64_t began_ns = clock_mono_ns();
    for (struct list *at = taken->next; at != taken; at = at->next) {
        fsm_apply_entry(fsm, fsm_entry_of(at));
        count++;
        bytes += fsm_entry_of(at)->len;
    }
    reg_commit(fsm->store);
    fsm_wake_reclaim(fsm, count, bytes);
    metrics_observe_ns(fsm->metric_apply, clock_mono_ns() - began_ns);
    /* Before the answers: a leader tells another server this index, which that server must have
     * applied before it passes them on. */
    uint64_t index = fsm_entry_of(taken->prev)->index;
    fsm_set_committed(fsm, index);
    /* Answers first: clients wait for them, the core only when there is load. */
    struct list *link;
    while ((link = list_pop(taken)) != NULL) {
        fsm_answer(fsm_entry_of(link));
        free(fsm_entry_of(link));
    }
    fsm_wake_waiting(fsm, count, bytes);
    log_debug("raft", "Applied committed entries: last_index=%" PRIu64 " entries=%zu bytes=%zu",
              index, count, bytes);
}

/* Replace the store's state by a received one, if there is one and nothing pushed before it is
 * left. */
static void fsm_put_in_place(struct fsm *fsm)
{
    pthread_mutex_lock(&fsm->lock);
    char *path = list_empty(&fsm->entries) ? fsm->install : NULL;
    pthread_mutex_unlock(&fsm->lock);
    if (path == NULL) {
        return;
    }
    assert(owner_is_here(&fsm->writer));
    struct errmsg why = {""};
    uint64_t index = 0;
    uint64_t term = 0;
    const uint64_t began_ns = clock_mono_ns();
    int status = reg_install(fsm->store, path, &why);
    if (status == 0) {
        metrics_gauge_set(fsm->metric_restore, (double)(clock_mono_ns() - began_ns) / 1e6);
    }
    reg_applied(fsm->store, &index, &term);
    free(path);
    pthread_mutex_lock(&fsm->lock);
    fsm->install = NULL;
    fsm->install_status = status;
    fsm->install_why = why;
    fsm->committed = index > fsm->committed ? index : fsm->committed;
    pthread_cond_broadcast(&fsm->changed);
    pthread_mutex_unlock(&fsm->lock);
    fsm->progress(fsm->progress_arg);
}

static void *fsm_thread(void *arg)
{
    struct fsm *fsm = arg;
    struct list taken;
    list_init(&taken);
    owner_take(&fsm->writer);
    bool untidy = true;
    while (fsm_next_batch(fsm, &taken, untidy)) {
        if (!list_empty(&taken)) {
            fsm_apply_batch(fsm, &taken);
        }
        fsm_put_in_place(fsm);
        untidy = reg_tidy(fsm->store, TIDY_NS);
    }
    owner_leave(&fsm->writer);
    return NULL;
}

int fsm_start(struct fsm *fsm,
              struct reg *store,
              uint64_t committed_index,
              void (*progress)(void *arg),
              void *progress_arg)
{
    memset(fsm, 0, sizeof *fsm);
    fsm->store = store;
    fsm->progress = progress;
    fsm->progress_arg = progress_arg;
    fsm->committed = committed_index;
    fsm->notify_at = UINT64_MAX;
    list_init(&fsm->entries);
    fsm->metric_apply = metrics_declare(&(struct metric_spec){
        .kind = METRIC_SUMMARY,
        .name = "consul.raft.fsm.apply",
        .help = "Time to apply and commit one batch of log entries, in milliseconds.",
    });
    fsm->metric_restore = metrics_declare(&(struct metric_spec){
        .kind = METRIC_GAUGE,
        .name = "consul.raft.fsm.lastRestoreDuration",
        .help = "Time to install the last state received from the leader, in milliseconds.",
    });
    fsm->results = calloc(REG_BATCH_COMMANDS_MAX, sizeof *fsm->results);
    if (fsm->results == NULL || reclaim_start(&fsm->reclaim, store) != 0) {
        free(fsm->results);
        return E_NOMEM;
    }
    if (compactor_start(&fsm->compactor, store) != 0) {
        reclaim_stop(&fsm->reclaim);
        free(fsm->results);
        return E_NOMEM;
    }
    /* With glibc, these cannot fail. */
    (void)pthread_mutex_init(&fsm->lock, NULL);
    (void)thread_cond_init(&fsm->more);
    (void)pthread_cond_init(&fsm->changed, NULL);
    if (!thread_start(&fsm->thread, "raft-fsm", fsm_thread, fsm)) {
        compactor_stop(&fsm->compactor);
        reclaim_stop(&fsm->reclaim);
        free(fsm->results);
        return E_NOMEM;
    }
    return 0;
}

void fsm_stop(struct fsm *fsm)
{
    pthread_mutex_lock(&fsm->lock);
    fsm->stopping = true;
    pthread_cond_signal(&fsm->more);
    pthread_mutex_unlock(&fsm->lock);
    (void)pthread_join(fsm->thread, NULL); /* fails only for a thread that does not exist */
    compactor_stop(&fsm->compactor);
    reclaim_stop(&fsm->reclaim);
    pthread_mutex_destroy(&fsm->lock);
    pthread_cond_destroy(&fsm->more);
    pthread_cond_destroy(&fsm->changed);
    free(fsm->results);
}

void fsm_push(struct fsm *fsm,
              uint64_t index,
              uint64_t term,
              struct slice entry,
              struct list *proposals,
              unsigned n)
{
    assert(owner_is_here(&fsm->core));
    struct fsm_entry *en = malloc(sizeof *en + entry.len);
    if (en == NULL) {
        log_fatal("raft", "Out of memory while applying a log entry, exiting: index=%llu bytes=%zu",
                  (unsigned long long)index, entry.len);
    }
    list_init(&en->link);
    list_init(&en->proposals);
    en->index = index;
    en->term = term;
    en->n_proposals = n;
    en->len = entry.len;
    memcpy(en->bytes, entry.p, entry.len);
    if (proposals != NULL) {
        list_splice(&en->proposals, proposals);
    }
    pthread_mutex_lock(&fsm->lock);
    while (fsm->count > 0 && (fsm->count >= FSM_HARD || fsm->bytes + entry.len > FSM_HARD_BYTES)) {
        pthread_cond_wait(&fsm->changed, &fsm->lock);
    }
    assert(!fsm->stopping);
    bool was_empty = list_empty(&fsm->entries);
    list_push(&fsm->entries, &en->link);
    fsm->pushed = index;
    atomic_store(&fsm->is_behind, fsm->pushed > fsm->committed);
    fsm->count++;
    fsm->bytes += entry.len;
    pthread_mutex_unlock(&fsm->lock);
    if (was_empty) {
        pthread_cond_signal(&fsm->more); /* outside, so that it does not wake up to a taken lock */
    }
}

bool fsm_full(struct fsm *fsm)
{
    pthread_mutex_lock(&fsm->lock);
    bool full = fsm->count >= FSM_SOFT;
    fsm->was_full = fsm->was_full || full;
    pthread_mutex_unlock(&fsm->lock);
    return full;
}

bool fsm_is_behind(struct fsm *fsm)
{
    return atomic_load(&fsm->is_behind);
}

uint64_t fsm_reached(struct fsm *fsm, uint64_t applied)
{
    assert(owner_is_here(&fsm->core));
    pthread_mutex_lock(&fsm->lock);
    uint64_t index = fsm->committed;
    if (fsm->count == 0 && applied > index) {
        index = applied;
    }
    pthread_mutex_unlock(&fsm->lock);
    return index;
}

void fsm_notify(struct fsm *fsm, uint64_t index)
{
    assert(owner_is_here(&fsm->core));
    pthread_mutex_lock(&fsm->lock);
    if (fsm->count > 0 && index > fsm->pushed) {
        index = fsm->pushed;
    }
    bool now = fsm->committed >= index;
    if (!now && index < fsm->notify_at) {
        fsm->notify_at = index;
    }
    pthread_mutex_unlock(&fsm->lock);
    if (now) {
        fsm->progress(fsm->progress_arg);
    }
}

void fsm_install(struct fsm *fsm, char *path)
{
    assert(owner_is_here(&fsm->core));
    pthread_mutex_lock(&fsm->lock);
    assert(fsm->install == NULL);
    fsm->install = path;
    pthread_cond_signal(&fsm->more);
    pthread_mutex_unlock(&fsm->lock);
}

bool fsm_installed(struct fsm *fsm, int *status, struct errmsg *why)
{
    assert(owner_is_here(&fsm->core));
    pthread_mutex_lock(&fsm->lock);
    bool done = fsm->install == NULL;
    *status = fsm->install_status;
    *why = fsm->install_why;
    pthread_mutex_unlock(&fsm->lock);
    return done;
}

void fsm_wait(struct fsm *fsm, uint64_t index)
{
    assert(!pthread_equal(pthread_self(), fsm->thread)); /* it would wait for itself */
    pthread_mutex_lock(&fsm->lock);
    while (fsm->committed < index) {
        pthread_cond_wait(&fsm->changed, &fsm->lock);
    }
    pthread_mutex_unlock(&fsm->lock);
}

void fsm_drain(struct fsm *fsm)
{
    assert(!pthread_equal(pthread_self(), fsm->thread));
    pthread_mutex_lock(&fsm->lock);
    uint64_t index = fsm->pushed;
    while (fsm->committed < index) {
        pthread_cond_wait(&fsm->changed, &fsm->lock);
    }
    pthread_mutex_unlock(&fsm->lock);
}

uint64_t fsm_committed(struct fsm *fsm)
{
    pthread_mutex_lock(&fsm->lock);
    uint64_t index = fsm->committed;
    pthread_mutex_unlock(&fsm->lock);
    return index;
}

uint64_t fsm_idle_ns(struct fsm *fsm)
{
    pthread_mutex_lock(&fsm->lock);
    const uint64_t current_ns = fsm->idle_since_ns == 0 ? 0 : clock_mono_ns() - fsm->idle_since_ns;
    const uint64_t total_ns = fsm->idle_ns + current_ns;
    pthread_mutex_unlock(&fsm->lock);
    return total_ns;
}
