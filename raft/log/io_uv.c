/* The library is called back in three ways: for finished writer jobs through the queue `done`, for
 * whatever must not be answered at once through the list `later`, for ticks by a uv timer. io_run()
 * empties the first two. */
#include "raft/log/io_uv.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"

/* Nearly all calls of the library come through here. */
static struct io *io_of(struct raft_io *raft)
{
    struct io *io = container_of(raft, struct io, raft);
    assert(owner_is_here(&io->core));
    return io;
}

void *io_must(void *memory)
{
    if (memory == NULL) {
        log_fatal("raft", "Out of memory in Raft, exiting");
    }
    return memory;
}

/* ---- loading ---- */

/* Copy a loaded entry for io_load(), into memory of its own: the library frees entries one by one
 * when they have no batch. */
static int io_keep_entry(struct io *io, uint64_t term, uint16_t type, struct slice payload)
{
    if (io->n_loaded == io->cap_loaded) {
        size_t cap = io->cap_loaded == 0 ? 1024 : io->cap_loaded * 2;
        struct raft_entry *grown = raft_realloc(io->loaded, cap * sizeof *grown);
        if (grown == NULL) {
            return E_NOMEM;
        }
        io->loaded = grown;
        io->cap_loaded = cap;
    }
    void *copy = raft_malloc(payload.len > 0 ? payload.len : 1);
    if (copy == NULL || entrymap_add(&io->entries, term, record_size(payload.len)) != 0) {
        raft_free(copy);
        return E_NOMEM;
    }
    entrymap_identify(&io->entries, type, payload);
    if (payload.len > 0) {
        memcpy(copy, payload.p, payload.len);
    }
    struct raft_entry *en = &io->loaded[io->n_loaded++];
    memset(en, 0, sizeof *en);
    en->term = term;
    en->type = type;
    en->buf = (struct raft_buffer){copy, payload.len};
    return 0;
}

static int io_visit_entry(void *arg,
                          uint64_t index,
                          uint64_t term,
                          uint16_t type,
                          struct slice payload)
{
    struct io *io = arg;
    if (io->n_loaded == 0) {
        entrymap_init(&io->entries, index);
    }
    return io_keep_entry(io, term, type, payload);
}

static void io_free_loaded(struct io *io)
{
    for (size_t i = 0; i < io->n_loaded; i++) {
        raft_free(io->loaded[i].buf.base);
    }
    raft_free(io->loaded);
    io->loaded = NULL;
    io->n_loaded = 0;
}

const struct raft_entry *io_loaded(const struct io *io, uint64_t index)
{
    return index >= io->state.first && index - io->state.first < io->n_loaded
               ? &io->loaded[index - io->state.first]
               : NULL;
}

bool io_pristine(const struct io *io)
{
    return io->state.next == 1 && !io->state.has_snapshot && io->vote.now.term <= 1;
}

bool io_token(const struct io *io, struct snapshot_token *token)
{
    *token = (struct snapshot_token){0, 0};
    if (!io->state.has_snapshot) {
        return false;
    }
    (void)snapshot_token_decode(io->state.snapshot.token, token); /* stays 0 when damaged */
    return true;
}

/* A server that has a log has voted. */
static int io_check_vote(const struct io *io, const char *dir, struct errmsg *e)
{
    bool stored = io->state.next > 1 || io->state.has_snapshot;
    if (!stored || io->vote.now.term > 0) {
        return 0;
    }
    return err_set(e, E_CORRUPT,
                   "%s/vote is missing or empty, but the directory contains a Raft log. No files "
                   "were changed. In a cluster, empty the data directory so that this server "
                   "rejoins. On a single server, restore the data directory from a backup",
                   dir);
}

static void on_done_wake(void *arg)
{
    struct io *io = arg;
    io->wake(io->wake_arg);
}

static void io_init_calls(struct raft_io *raft);

int io_open(struct io *io, const struct io_options *options, struct errmsg *e)
{
    memset(io, 0, sizeof *io);
    io->ops = options->ops;
    io->wake = options->wake;
    io->wake_arg = options->arg;
    io->checkpoint = options->checkpoint;
    io->checkpoint_arg = options->arg;
    io->transport = options->transport;
    list_init(&io->later);
    entrymap_init(&io->entries, 1);
    io_init_calls(&io->raft);
    uint64_t seed;
    rand_bytes(&seed, sizeof seed);
    rng_seed(&io->rng, seed);
    int rc =
        votefile_open(&io->vote, options->dir, options->server_id, options->sync, options->ops, e);
    if (rc != 0) {
        return rc;
    }
    const struct logstore_options lo = {.dir = options->dir,
                                        .server_id = options->server_id,
                                        .sync = options->sync,
                                        .ops = options->ops};
    if ((rc = logstore_open(&io->store, &lo, io_visit_entry, io, &io->state, e)) != 0 ||
        (rc = io_check_vote(io, options->dir, e)) != 0) {
        logstore_close(io->store);
        votefile_close(&io->vote);
        io_free_loaded(io);
        entrymap_fini(&io->entries);
        return rc;
    }
    if (io->n_loaded == 0) {
        entrymap_init(&io->entries, io->state.next);
    }
    io->snapshot_index = io->state.has_snapshot ? io->state.snapshot.index : 0;
    queue_init(&io->done, (size_t)-1, on_done_wake, io);
    return 0;
}

int io_start(struct io *io, uv_loop_t *loop)
{
    io->loop = loop;
    (void)uv_timer_init(loop, &io->timer); /* cannot fail */
    int rc = writer_start(&io->writer, io->store, &io->vote, &io->done);
    io->writing = rc == 0;
    return rc;
}

/* ---- callbacks for the next turn ---- */

void io_call_later(struct io *io, struct io_later *later, void (*run)(struct io_later *))
{
    later->run = run;
    list_init(&later->link);
    list_push(&io->later, &later->link);
    io->wake(io->wake_arg);
}

void io_run(struct io *io)
{
    assert(owner_is_here(&io->core));
    (void)writer_jobs_run(&io->done); /* how many does not matter */
    struct list now;
    list_init(&now);
    list_splice(&now, &io->later);
    struct list *link;
    while ((link = list_pop(&now)) != NULL) {
        struct io_later *later = container_of(link, struct io_later, link);
        later->run(later);
    }
}

void io_close(struct io *io)
{
    if (io->writing) {
        writer_stop(&io->writer);
    }
    io_run(io); /* sends that failed during the close */
    queue_close(&io->done);
    queue_fini(&io->done);
    logstore_close(io->store);
    votefile_close(&io->vote);
    io_free_loaded(io);
    entrymap_fini(&io->entries);
}

/* ---- struct raft_io: life ---- */

static int io_init(struct raft_io *raft, raft_id id, const char *address)
{
    (void)raft;
    (void)id;
    (void)address; /* both are the core's business */
    return 0;
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct io *io = container_of(handle, struct io, timer);
    io->closed(&io->raft);
}

static void io_raft_close(struct raft_io *raft, raft_io_close_cb cb)
{
    struct io *io = io_of(raft);
    io->closed = cb;
    uv_close((uv_handle_t *)&io->timer, on_timer_closed);
}

static void on_timer(uv_timer_t *timer)
{
    struct io *io = container_of(timer, struct io, timer);
    io->tick(&io->raft);
}

static int io_raft_start(struct raft_io *raft,
                         unsigned msecs,
                         raft_io_tick_cb tick,
                         raft_io_recv_cb recv)
{
    struct io *io = io_of(raft);
    io->tick = tick;
    io->recv = recv;
    (void)uv_timer_start(&io->timer, on_timer, msecs, msecs); /* fails only without a callback */
    return 0;
}

static raft_time io_time(struct raft_io *raft)
{
    (void)raft;
    return clock_mono_ms();
}

static int io_random(struct raft_io *raft, int min, int max)
{
    struct io *io = io_of(raft);
    return max <= min ? min : min + (int)rng_below(&io->rng, (uint64_t)(max - min));
}

/* ---- struct raft_io: state ---- */

static int io_load(struct raft_io *raft,
                   raft_term *term,
                   raft_id *voted_for,
                   struct raft_snapshot **snapshot,
                   raft_index *start_index,
                   struct raft_entry *entries[],
                   size_t *n_entries)
{
    struct io *io = io_of(raft);
    *term = io->vote.now.term;
    *voted_for = io->vote.now.voted_for;
    *snapshot = NULL;
    if (io->state.has_snapshot && (*snapshot = io_snapshot_build(&io->state.snapshot)) == NULL) {
        return RAFT_NOMEM;
    }
    *start_index = io->state.first;
    *entries = io->loaded;
    *n_entries = io->n_loaded;
    io->loaded = NULL;
    io->n_loaded = 0;
    io->cap_loaded = 0;
    return 0;
}

static void io_write_vote(struct io *io, uint64_t term, uint64_t voted_for)
{
    struct errmsg e = {""};
    if (votefile_set(&io->vote, term, voted_for, &e) != 0) {
        log_fatal("raft", "Cannot write the vote file, exiting: error=\"%s\"", e.text);
    }
    votefile_require_in_place(&io->vote);
}

static int io_set_term(struct raft_io *raft, raft_term term)
{
    io_write_vote(io_of(raft), term, 0);
    return 0;
}

static int io_set_vote(struct raft_io *raft, raft_id id)
{
    struct io *io = io_of(raft);
    io_write_vote(io, io->vote.now.term, id);
    return 0;
}

/* The vote first: after a crash between the two, a log without a vote would be damage, while a vote
 * of term 1 without a log is a bootstrap that may begin anew. The writer has had no job yet, so
 * this thread may use the log store. */
static int io_write_first(struct io *io, const struct segment_entry *entry)
{
    int rc = votefile_set(&io->vote, 1, 0, &io->why);
    if (rc != 0) {
        return rc;
    }
    rc = logstore_append(io->store, entry, 1, &io->why);
    if (rc != 0) {
        return rc;
    }
    return logstore_sync(io->store, &io->why);
}

static int io_bootstrap(struct raft_io *raft, const struct raft_configuration *conf)
{
    struct io *io = io_of(raft);
    if (!io_pristine(io)) {
        return RAFT_CANTBOOTSTRAP;
    }
    struct raft_buffer buf;
    int rc = raft_configuration_encode(conf, &buf);
    if (rc != 0) {
        return rc;
    }
    const struct segment_entry en = {1, RAFT_CHANGE, (uint32_t)buf.len, buf.base};
    rc = io_write_first(io, &en);
    if (rc != 0) {
        raft_free(buf.base);
        return rc == E_NOSPACE ? RAFT_NOSPACE : RAFT_IOERR;
    }
    rc = io_keep_entry(io, 1, RAFT_CHANGE, slice_of(buf.base, buf.len));
    raft_free(buf.base);
    io->state.next = 2;
    return rc == 0 ? 0 : RAFT_NOMEM;
}

/* The library's recovery would write term 1, and so make the recovered log the older one (S9).
 * recover.h has our own. */
static int io_recover(struct raft_io *raft, const struct raft_configuration *conf)
{
    (void)raft;
    (void)conf;
    return RAFT_INVALID;
}

/* ---- struct raft_io: the log ---- */

struct append {
    struct writer_job job;
    struct raft_io_append *req;
    struct segment_entry entries[];
};

static void on_append_done(struct writer_job *job)
{
    struct append *append = container_of(job, struct append, job);
    struct raft_io_append *req = append->req;
    free(append);
    req->cb(req, 0);
}

static int io_append(struct raft_io *raft,
                     struct raft_io_append *req,
                     const struct raft_entry entries[],
                     unsigned n,
                     raft_io_append_cb cb)
{
    struct io *io = io_of(raft);
    struct append *append = io_must(calloc(1, sizeof *append + n * sizeof append->entries[0]));
    for (unsigned i = 0; i < n; i++) {
        const struct raft_entry *en = &entries[i];
        if (en->buf.len > RECORD_PAYLOAD_MAX) {
            log_fatal("raft", "An entry exceeds the size limit of the Raft log, exiting: bytes=%zu",
                      en->buf.len);
        }
        append->entries[i] = (struct segment_entry){en->term, (uint16_t)en->type,
                                                    (uint32_t)en->buf.len, en->buf.base};
        if (entrymap_add(&io->entries, en->term, record_size(en->buf.len)) != 0) {
            (void)io_must(NULL);
        }
        entrymap_identify(&io->entries, en->type, slice_of(en->buf.base, en->buf.len));
    }
    req->cb = cb;
    append->req = req;
    list_init(&append->job.link);
    append->job.kind = WRITER_APPEND;
    append->job.entries = append->entries;
    append->job.n = n;
    append->job.done = on_append_done;
    log_debug("raft", "Appending entries to the Raft log: last_index=%" PRIu64 " entries=%u",
              io->entries.next - 1, n);
    writer_push(&io->writer, &append->job);
    return 0;
}

static void on_truncate_done(struct writer_job *job)
{
    free(job);
}

static int io_truncate(struct raft_io *raft, raft_index index)
{
    struct io *io = io_of(raft);
    if (index == io->entries.next) {
        return 0; /* libraft 0.22 calls this before each append */
    }
    struct writer_job *job = io_must(calloc(1, sizeof *job));
    list_init(&job->link);
    job->kind = WRITER_TRUNCATE;
    job->index = index;
    job->done = on_truncate_done;
    entrymap_truncate(&io->entries, index);
    writer_push(&io->writer, job);
    return 0;
}

/* ---- struct raft_io: the network ---- */

struct send {
    struct io_later later;
    struct raft_io_send *req;
};

static void on_sent(void *arg, int status)
{
    struct raft_io_send *req = arg;
    if (req->cb != NULL) { /* it is NULL for TimeoutNow */
        req->cb(req, status);
    }
}

static void io_fail_send(struct io_later *later)
{
    struct send *send = container_of(later, struct send, later);
    struct raft_io_send *req = send->req;
    free(send);
    on_sent(req, RAFT_NOCONNECTION);
}

static int io_send(struct raft_io *raft,
                   struct raft_io_send *req,
                   const struct raft_message *message,
                   raft_io_send_cb cb)
{
    struct io *io = io_of(raft);
    req->cb = cb;
    if (io->transport != NULL && message->server_id != 0) {
        io->transport->send(io->transport, message, on_sent, req);
        return 0;
    }
    struct send *send = io_must(calloc(1, sizeof *send));
    send->req = req;
    io_call_later(io, &send->later, io_fail_send);
    return 0;
}

void io_deliver(struct io *io, struct raft_message *message)
{
    assert(owner_is_here(&io->core));
    io->recv(&io->raft, message);
}

static void io_init_calls(struct raft_io *raft)
{
    *raft = (struct raft_io){
        .version = 1,
        .init = io_init,
        .close = io_raft_close,
        .load = io_load,
        .start = io_raft_start,
        .bootstrap = io_bootstrap,
        .recover = io_recover,
        .set_term = io_set_term,
        .set_vote = io_set_vote,
        .send = io_send,
        .append = io_append,
        .truncate = io_truncate,
        .snapshot_put = io_snapshot_put,
        .snapshot_get = io_snapshot_get,
        .time = io_time,
        .random = io_random,
    };
}
