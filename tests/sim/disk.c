/* Writes queue up behind the sync that is under way and are synced together with the next one, as
 * raft/log/writer.c does it. Only what a finished sync covered is sure to survive; of the rest a
 * crash keeps a prefix, whose last write may be torn between two entries. */
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

enum op_kind { OP_APPEND, OP_TRUNCATE, OP_SNAPSHOT };

struct op {
    struct list link;
    enum op_kind kind;
    raft_index index; /* append: of the first entry */
    struct stored *entries;
    unsigned n;
    struct raft_io_append *append;
    struct stored_snapshot snapshot;
    bool discard;
    struct raft_io_snapshot_put *put;
};

struct sync {
    struct event event;
    struct server *server;
};

void disk_init(struct disk *d)
{
    memset(d, 0, sizeof *d);
    d->log.first = 1;
    list_init(&d->pending);
    list_init(&d->syncing);
}

/* ---- the durable log ---- */

static raft_index log_next(const struct stored_log *l)
{
    return l->first + l->n;
}

static void log_truncate(struct stored_log *l, raft_index index)
{
    while (l->n > 0 && log_next(l) > index) {
        free(l->entries[--l->n].data);
    }
}

static void log_trim(struct stored_log *l, raft_index first)
{
    size_t gone = 0;
    while (gone < l->n && l->first + gone < first) {
        free(l->entries[gone++].data);
    }
    if (gone > 0) {
        l->n -= gone;
        memmove(l->entries, l->entries + gone, l->n * sizeof l->entries[0]);
    }
    l->first = first > l->first ? first : l->first;
}

static void log_add(struct stored_log *l, const struct stored *e)
{
    if (l->n == l->cap) {
        l->cap = l->cap == 0 ? 64 : 2 * l->cap;
        l->entries = must(realloc(l->entries, l->cap * sizeof l->entries[0]));
    }
    l->entries[l->n] = *e;
    l->entries[l->n].data = must(malloc(e->len + 1));
    memcpy(l->entries[l->n++].data, e->data, e->len);
}

void disk_append_offline(struct disk *d, const struct stored *entry)
{
    log_add(&d->log, entry);
}

void disk_copy(struct disk *to, const struct disk *from)
{
    *to = *from;
    list_init(&to->pending);
    list_init(&to->syncing);
    to->log = (struct stored_log){.first = from->log.first};
    for (size_t i = 0; i < from->log.n; i++) {
        log_add(&to->log, &from->log.entries[i]);
    }
}

bool disk_has(const struct disk *d, raft_index index, uint64_t chain)
{
    if (index <= d->snapshot.index) {
        return true;
    }
    return index >= d->log.first && index < log_next(&d->log) &&
           d->log.entries[index - d->log.first].chain == chain;
}

/* ---- what is on its way ---- */

static void op_free(struct op *op)
{
    for (unsigned i = 0; i < op->n; i++) {
        free(op->entries[i].data);
    }
    free(op->entries);
    free(op);
}

/* Without the guard a failed write may leave a gap, or come twice. */
static bool fits(struct stored_log *l, raft_index index)
{
    if (index == log_next(l)) {
        return true;
    }
    if (w.without == 0) {
        violated("the log on disk ends at %llu, and %llu is appended", log_next(l) - 1, index);
    }
    log_truncate(l, index);
    return index == log_next(l);
}

/* Make the first @n entries (or the whole, for other kinds) durable. */
static void op_do(struct disk *d, const struct op *op, unsigned n)
{
    switch (op->kind) {
        case OP_APPEND:
            for (unsigned i = 0; i < n && fits(&d->log, op->index + i); i++) {
                log_add(&d->log, &op->entries[i]);
            }
            break;
        case OP_TRUNCATE:
            log_truncate(&d->log, op->index);
            break;
        case OP_SNAPSHOT:
            d->snapshot = op->snapshot;
            if (op->discard) {
                log_truncate(&d->log, 0);
            }
            log_trim(&d->log, op->snapshot.first);
            break;
    }
}

static void on_synced(struct event *e, bool alive);

static void sync_begin(struct server *s)
{
    struct disk *d = &s->disk;
    if (!list_empty(&d->syncing) || list_empty(&d->pending)) {
        return;
    }
    list_splice(&d->syncing, &d->pending);
    uint64_t delay = between(d->latency / 2, 2 * d->latency);
    if (w.now < d->slow_until) {
        delay += between(5 * MS, one_in(3) ? 3 * SECOND : 500 * MS);
    }
    if (w.now < d->stalled_until) {
        delay += d->stalled_until - w.now;
    }
    const struct op *last = container_of(d->syncing.prev, struct op, link);
    if (last->kind == OP_SNAPSHOT && fault(FAULT_SLOW_DISK) && one_in(3)) {
        delay += below(3 * SECOND); /* it cleans up */
    }
    struct sync *sync = must(calloc(1, sizeof *sync));
    sync->server = s;
    plan(&sync->event, s, delay, on_synced);
}

static void op_done(struct server *s, struct op *op, int status)
{
    struct raft_io_append *append = op->append;
    struct raft_io_snapshot_put *put = op->put;
    if (op->kind == OP_SNAPSHOT && status == 0) {
        if (op->discard) {
            entrymap_fini(&s->entries);
            entrymap_init(&s->entries, op->snapshot.first);
        }
        entrymap_trim(&s->entries, op->snapshot.first);
    }
    op_free(op);
    if (append != NULL) {
        low_appended(s, append, status);
    } else if (put != NULL) {
        put->cb(put, status);
    }
}

/* The first write is reported as failed, which is the end of the server; what survives of it is for
 * disk_crash() to say. */
static void fail(struct server *s)
{
    if (without(RULE_S3) || without(RULE_ALL)) {
        return; /* all of them are lost, and it goes on */
    }
    const struct op *op = container_of(s->disk.syncing.next, struct op, link);
    if (op->append != NULL) {
        low_appended(s, op->append, RAFT_IOERR);
        violated("a failed write did not end the server");
    }
    server_end("the writer failed");
}

static void on_synced(struct event *e, bool alive)
{
    struct sync *sync = container_of(e, struct sync, event);
    struct server *s = sync->server;
    struct disk *d = &s->disk;
    free(sync);
    if (!alive) {
        return;
    }
    int status = d->fail_next_sync ? RAFT_IOERR : 0;
    d->fail_next_sync = false;
    if (status != 0) {
        trace(s, "a sync fails");
        fail(s);
    }
    struct list done;
    list_init(&done);
    list_splice(&done, &d->syncing);
    for (struct list *l = done.next; status == 0 && l != &done; l = l->next) {
        struct op *op = container_of(l, struct op, link);
        op_do(d, op, op->n);
    }
    sync_begin(s);
    struct list *l;
    while ((l = list_pop(&done)) != NULL) {
        op_done(s, container_of(l, struct op, link), status);
    }
}

static struct op *op_new(struct server *s, enum op_kind kind)
{
    struct op *op = must(calloc(1, sizeof *op));
    op->kind = kind;
    list_push(&s->disk.pending, &op->link);
    return op;
}

void disk_append(struct server *s,
                 struct raft_io_append *req,
                 const struct raft_entry *entries,
                 unsigned n)
{
    struct op *op = op_new(s, OP_APPEND);
    if (s->raft.state == RAFT_LEADER && entries[0].type != RAFT_COMMAND &&
        s->disk.stalls_at_change_until > s->disk.stalled_until) {
        s->disk.stalled_since = w.now;
        s->disk.stalled_until = s->disk.stalls_at_change_until;
    }
    op->append = req;
    op->index = s->entries.next;
    op->entries = must(calloc(n, sizeof op->entries[0]));
    for (op->n = 0; op->n < n; op->n++) {
        const struct raft_entry *from = &entries[op->n];
        struct stored *to = &op->entries[op->n];
        uint64_t chain =
            check_append(s, s->entries.next, from->term, from->type, from->buf.base, from->buf.len);
        *to = (struct stored){.term = from->term,
                              .type = from->type,
                              .len = (uint32_t)from->buf.len,
                              .data = must(malloc(from->buf.len + 1)),
                              .chain = chain};
        memcpy(to->data, from->buf.base, from->buf.len);
    }
    sync_begin(s);
}

void disk_truncate(struct server *s, raft_index index)
{
    op_new(s, OP_TRUNCATE)->index = index;
    sync_begin(s);
}

void disk_put(struct server *s,
              struct raft_io_snapshot_put *req,
              const struct stored_snapshot *snapshot,
              bool discard)
{
    struct op *op = op_new(s, OP_SNAPSHOT);
    op->put = req;
    op->snapshot = *snapshot;
    op->discard = discard;
    sync_begin(s);
}

void disk_crash(struct server *s, bool power)
{
    struct disk *d = &s->disk;
    struct list all;
    list_init(&all);
    list_splice(&all, &d->syncing);
    list_splice(&all, &d->pending);
    size_t count = 0;
    for (struct list *l = all.next; l != &all; l = l->next) {
        count++;
    }
    uint64_t keep = below(count + 1);
    bool torn = chance(50);
    struct list *l;
    while ((l = list_pop(&all)) != NULL) {
        struct op *op = container_of(l, struct op, link);
        if (keep > 0) {
            keep--;
            op_do(d, op, op->n);
        } else if (torn) {
            torn = false;
            if (op->kind == OP_APPEND) {
                op_do(d, op, (unsigned)below(op->n + 1));
            }
        }
        op_free(op);
    }
    d->fail_next_sync = false;
    d->fail_next_vote = false;
    if (power) {
        d->live = d->checkpoint;
    }
}
