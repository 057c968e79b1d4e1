/* The snapshot calls of our `struct raft_io`: storing one takes three threads in turn. A helper
 * makes the store's state durable (a checkpoint may take long), the writer stores the metadata and
 * trims the log, the core tells the library. */
#include "raft/log/io_uv.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "base/thread.h"

/* Build what the library wants from what the log store has. NULL without memory. */
struct raft_snapshot *io_snapshot_build(const struct snapshot_meta *meta)
{
    struct raft_snapshot *snapshot = raft_calloc(1, sizeof *snapshot);
    if (snapshot == NULL) {
        return NULL;
    }
    snapshot->index = meta->index;
    snapshot->term = meta->term;
    snapshot->configuration_index = meta->configuration_index;
    raft_configuration_init(&snapshot->configuration);
    for (unsigned i = 0; i < meta->n_servers; i++) {
        const struct snapshot_server *from = &meta->servers[i];
        char *address = strndup(from->address.p == NULL ? "" : from->address.p, from->address.len);
        int rc = address == NULL ? RAFT_NOMEM
                                 : raft_configuration_add(&snapshot->configuration, from->id,
                                                          address, from->role);
        free(address);
        if (rc != 0) {
            goto err;
        }
    }
    snapshot->bufs = raft_malloc(sizeof *snapshot->bufs);
    void *token = raft_malloc(meta->token.len + 1);
    if (snapshot->bufs == NULL || token == NULL) {
        raft_free(snapshot->bufs);
        raft_free(token);
        goto err;
    }
    memcpy(token, meta->token.p == NULL ? "" : meta->token.p, meta->token.len);
    snapshot->bufs[0] = (struct raft_buffer){token, meta->token.len};
    snapshot->n_bufs = 1;
    return snapshot;
err:
    raft_configuration_close(&snapshot->configuration);
    raft_free(snapshot);
    return NULL;
}

/* A snapshot on its way: the helper thread makes the store's state durable, then the writer stores
 * the metadata and trims the log. */
struct put {
    struct writer_job job;
    struct raft_io_snapshot_put *req;
    struct io *io;
    struct snapshot_token token;
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    pthread_t thread;
    bool helped;
    int status; /* of the checkpoint, one of ours */
};

static void on_put_done(struct writer_job *job)
{
    struct put *put = container_of(job, struct put, job);
    struct io *io = put->io;
    struct raft_io_snapshot_put *req = put->req;
    int status = put->status == 0 ? 0 : put->status == E_NOSPACE ? RAFT_NOSPACE : RAFT_IOERR;
    if (put->helped) {
        (void)pthread_join(put->thread, NULL); /* it pushed the job last, so it ends now */
    }
    if (status == 0) {
        uint64_t first = put->job.discard ? put->job.meta.index + 1 : put->job.meta.first;
        if (put->job.discard) {
            entrymap_fini(&io->entries);
            entrymap_init(&io->entries, first);
        }
        entrymap_trim(&io->entries, first);
        io->snapshot_index = put->job.meta.index;
        log_info("raft", "Stored a snapshot: index=%" PRIu64 " log_first=%" PRIu64,
                 put->job.meta.index, first);
    }
    io->puts--;
    free(put);
    req->cb(req, status);
}

static void *io_snapshot_help(void *arg)
{
    struct put *put = arg;
    struct io *io = put->io;
    struct errmsg e = {""};
    put->status = io->checkpoint(io->checkpoint_arg, &put->token, &e);
    if (put->status != 0) {
        log_warn("raft", "Cannot write a checkpoint, the Raft log will keep growing: error=\"%s\"",
                 e.text);
        (void)queue_push_reply(&io->done, &put->job.link); /* open while a snapshot is under way */
        return NULL;
    }
    writer_push(&io->writer, &put->job);
    return NULL;
}

static void io_snapshot_fill(struct put *put,
                             unsigned trailing,
                             const struct raft_snapshot *snapshot)
{
    uint64_t kept = trailing < snapshot->index ? trailing : snapshot->index - 1;
    uint64_t first = snapshot->index - kept + 1;
    uint64_t oldest = put->io->entries.first;
    for (unsigned i = 0; i < snapshot->configuration.n; i++) {
        const struct raft_server *from = &snapshot->configuration.servers[i];
        put->servers[i] =
            (struct snapshot_server){from->id, (uint8_t)from->role, slice_str(from->address)};
    }
    put->job.meta = (struct snapshot_meta){
        .index = snapshot->index,
        .term = snapshot->term,
        .first = first > oldest ? first : oldest,
        .configuration_index = snapshot->configuration_index,
        .servers = put->servers,
        .n_servers = snapshot->configuration.n,
        .token = slice_of(snapshot->bufs[0].base, snapshot->bufs[0].len),
    };
    put->job.discard = trailing == 0;
}

int io_snapshot_put(struct raft_io *raft,
                    unsigned trailing,
                    struct raft_io_snapshot_put *req,
                    const struct raft_snapshot *snapshot,
                    raft_io_snapshot_put_cb cb)
{
    struct io *io = container_of(raft, struct io, raft);
    assert(owner_is_here(&io->core));
    assert(io->puts == 0); /* the library stores one at a time */
    if (snapshot->configuration.n > SNAPSHOT_SERVERS_MAX || snapshot->n_bufs != 1) {
        return RAFT_INVALID;
    }
    struct put *put = io_must(calloc(1, sizeof *put));
    req->cb = cb;
    put->req = req;
    put->io = io;
    list_init(&put->job.link);
    put->job.kind = WRITER_SNAPSHOT;
    put->job.done = on_put_done;
    io_snapshot_fill(put, trailing, snapshot); /* the snapshot stays until the callback */
    if (snapshot_token_decode(put->job.meta.token, &put->token) != 0) {
        free(put);
        return RAFT_MALFORMED;
    }
    log_debug("raft", "Storing a snapshot: index=%" PRIu64 " received=%s", put->job.meta.index,
              put->job.discard ? "yes" : "no");
    io->puts++;
    if (put->job.discard) {
        writer_push(&io->writer, &put->job); /* its state came before it */
        return 0;
    }
    put->helped = true;
    if (!thread_start(&put->thread, NULL, io_snapshot_help, put)) {
        put->helped = false;
        put->status = E_NOMEM;
        (void)queue_push_reply(&io->done, &put->job.link); /* open while the core runs */
    }
    return 0;
}

struct get {
    struct io_later later;
    struct raft_io_snapshot_get *req;
    struct io *io;
};

/* The writer may replace the file at the same time, so it is read, not the writer's copy. */
static void io_snapshot_read(struct io_later *later)
{
    struct get *get = container_of(later, struct get, later);
    struct raft_io_snapshot_get *req = get->req;
    struct io *io = get->io;
    free(get);
    struct snapshot_meta meta;
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    struct raft_snapshot *snapshot = NULL;
    struct buf bytes = BUF_INIT;
    int rc = logstore_snapshot_read(io->store, &bytes);
    if (rc == 0 && snapshot_meta_decode(buf_slice(&bytes), &meta, servers) == 0) {
        snapshot = io_snapshot_build(&meta);
    }
    buf_fini(&bytes);
    req->cb(req, snapshot, snapshot != NULL ? 0 : RAFT_NOTFOUND);
}

int io_snapshot_get(struct raft_io *raft,
                    struct raft_io_snapshot_get *req,
                    raft_io_snapshot_get_cb cb)
{
    struct io *io = container_of(raft, struct io, raft);
    struct get *get = io_must(calloc(1, sizeof *get));
    req->cb = cb;
    get->req = req;
    get->io = io;
    io_call_later(io, &get->later, io_snapshot_read);
    return 0;
}
