/* The list of segments is short (one per 8 MiB), so it is searched from its beginning. The first
 * segment may still hold entries from before the snapshot's `first`; loading skips them.
 */
#include "raft/log/logstore.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "base/rand.h"
#include "raft/log/names.h"
#include "raft/log/spares.h"

enum { SEGMENT_SIZE_DEFAULT = 8 * 1024 * 1024 };

static const char SNAPSHOT_NAME[] = "snapshot";

struct logstore {
    const struct file_ops *ops;
    char *dir;
    struct spares spares;
    uint64_t server_id;
    uint64_t segment_size;
    bool sync;
    struct list segments; /* struct segment, in order; the last is open */
    uint64_t first;       /* the log needs nothing before it */
    uint64_t next;
    uint64_t incarnation;
    uint64_t group;      /* what is appended now belongs to it; 0: the next append begins one */
    struct buf snapshot; /* as loaded; the loaded metadata points into it */
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    atomic_uint_fast64_t syncs;
    struct owner owner;
};

static struct segment *logstore_last(const struct logstore *store)
{
    return list_empty(&store->segments) ? NULL
                                        : container_of(store->segments.prev, struct segment, link);
}

struct owner *logstore_owner(struct logstore *store)
{
    return &store->owner;
}

uint64_t logstore_next(const struct logstore *store)
{
    return store->next;
}

uint64_t logstore_syncs(const struct logstore *store)
{
    return atomic_load_explicit(&store->syncs, memory_order_relaxed);
}

int logstore_snapshot_read(const struct logstore *store, struct buf *out)
{
    char *data = NULL;
    size_t n = 0;
    int rc = file_slurp(store->ops, store->dir, SNAPSHOT_NAME, SNAPSHOT_FILE_MAX, &data, &n, NULL);
    if (rc != 0) {
        return rc;
    }
    buf_add(out, data, n);
    free(data);
    return buf_ok(out) ? 0 : E_NOMEM;
}

/* ---- loading ---- */

static int logstore_load_snapshot(struct logstore *store,
                                  struct logstore_state *state,
                                  struct errmsg *e)
{
    int rc = logstore_snapshot_read(store, &store->snapshot);
    if (rc == E_NOTFOUND) {
        return 0;
    }
    if (rc != 0) {
        return err_set(e, rc, "cannot read %s/%s: %s", store->dir, SNAPSHOT_NAME, err_text(rc));
    }
    if (snapshot_meta_decode(buf_slice(&store->snapshot), &state->snapshot, store->servers) != 0) {
        return err_set(e, E_CORRUPT,
                       "%s/%s is corrupt. No files were changed. In a cluster, empty the data "
                       "directory so that this server rejoins. On a single server, restore the "
                       "data directory from a backup",
                       store->dir, SNAPSHOT_NAME);
    }
    state->has_snapshot = true;
    store->first = state->snapshot.first;
    store->incarnation = state->snapshot.incarnation;
    store->next = state->snapshot.index + 1;
    return 0;
}

static int logstore_remove_file(struct logstore *store, const char *path, struct errmsg *e)
{
    if (store->ops->unlink(path) != 0 || store->ops->sync_dir(store->dir) != 0) {
        return err_set(e, err_from_errno(errno), "cannot remove %s: %s", path, strerror(errno));
    }
    return 0;
}

static int logstore_segment_path(const struct logstore *store,
                                 uint64_t first_index,
                                 char out[4096],
                                 struct errmsg *e)
{
    char name[SEGMENT_NAME];
    segment_name(name, first_index);
    return snprintf(out, 4096, "%s/%s", store->dir, name) < 4096
               ? 0
               : err_set(e, E_INVAL, "the path %s is too long", store->dir);
}

static int logstore_remove_segment(struct logstore *store, uint64_t first_index, struct errmsg *e)
{
    char path[4096];
    int rc = logstore_segment_path(store, first_index, path, e);
    return rc == 0 ? logstore_remove_file(store, path, e) : rc;
}

/* Stands between the segments and the caller of logstore_open(), and passes on the entries that are
 * still needed. */
struct visitor {
    const struct logstore *s;
    logstore_visit visit;
    void *arg;
};

static int logstore_visit_record(void *arg, const struct record *record, struct slice payload)
{
    struct visitor *visitor = arg;
    if (record->index < visitor->s->first) {
        return 0;
    }
    return visitor->visit(visitor->arg, record->index, record->term, record->type, payload);
}

/* Does this segment belong to an earlier incarnation of the log? Reads only its header. False when
 * that cannot be read: the load will say why. */
static bool logstore_is_leftover(struct logstore *store, uint64_t first_index)
{
    char path[4096];
    char bytes[SEGMENT_HEADER];
    struct segment_header header;
    if (logstore_segment_path(store, first_index, path, NULL) != 0) {
        return false;
    }
    int fd = store->ops->open(path, 0, 0);
    if (fd < 0) {
        return false;
    }
    size_t got = 0;
    int rc = file_pread(store->ops, fd, bytes, sizeof bytes, 0, &got);
    (void)store->ops->close(fd); /* read only */
    return rc == 0 && segment_header_decode(slice_of(bytes, got), &header) == 0 &&
           header.incarnation < store->incarnation;
}

static int logstore_refuse_gap(const struct logstore *store,
                               uint64_t expected,
                               uint64_t found,
                               struct errmsg *e)
{
    return err_set(e, E_CORRUPT,
                   "the Raft log segment with entry %" PRIu64
                   " is missing from %s: the next segment starts at entry %" PRIu64
                   ". No files were changed. In a cluster, empty the data directory so that this "
                   "server rejoins. On a single server, restore the data directory from a backup",
                   expected, store->dir, found);
}

/* Does the file that begins with @first_index continue the segments that were loaded? */
static int logstore_check_gap(const struct logstore *store, uint64_t first_index, struct errmsg *e)
{
    const struct segment *before = logstore_last(store);
    if (before == NULL) {
        return first_index <= store->first
                   ? 0
                   : logstore_refuse_gap(store, store->first, first_index, e);
    }
    return first_index == before->next_index
               ? 0
               : logstore_refuse_gap(store, before->next_index, first_index, e);
}

/* Does @seg, which is in the right place, belong to this log? */
static int logstore_check_owner(const struct logstore *store,
                                const struct segment *seg,
                                struct errmsg *e)
{
    const struct segment *before = logstore_last(store);
    if (seg->header.server_id != store->server_id) {
        return err_set(
            e, E_UNSUPPORTED,
            "%s belongs to the server with Raft ID %" PRIu64
            ", but this server has Raft ID %" PRIu64
            ". Start the server that owns the data directory, or give this server an empty one",
            seg->path, seg->header.server_id, store->server_id);
    }
    if (seg->header.incarnation != store->incarnation ||
        (before != NULL && seg->last_term != 0 && seg->last_term < before->last_term)) {
        return err_set(e, E_CORRUPT,
                       "%s does not belong to the Raft log in its directory. No files were "
                       "changed. In a cluster, empty the data directory so that this server "
                       "rejoins. On a single server, restore the data directory from a backup",
                       seg->path);
    }
    return 0;
}

/* Remove the files that a replaced log left behind, and their names from @names. */
static int logstore_drop_leftovers(struct logstore *store, struct names *names, struct errmsg *e)
{
    size_t kept = 0;
    for (size_t i = 0; i < names->n; i++) {
        if (!logstore_is_leftover(store, names->first[i])) {
            names->first[kept++] = names->first[i];
            continue;
        }
        int rc = logstore_remove_segment(store, names->first[i], e);
        if (rc != 0) {
            return rc;
        }
    }
    names->n = kept;
    return 0;
}

/* A crash came before they were removed, or a copy of the directory was made meanwhile, in which
 * they need not be whole. */
static int logstore_drop_unneeded(struct logstore *store, struct names *names, struct errmsg *e)
{
    size_t gone = 0;
    int rc = 0;
    while (rc == 0 && gone + 1 < names->n && names->first[gone + 1] <= store->first) {
        rc = logstore_remove_segment(store, names->first[gone++], e);
    }
    names->n -= gone;
    memmove(names->first, names->first + gone, names->n * sizeof names->first[0]);
    return rc;
}

/* Load the segment that begins with @first_index; @last: no other follows. */
static int logstore_load_segment(struct logstore *store,
                                 uint64_t first_index,
                                 bool last,
                                 struct visitor *visitor,
                                 struct errmsg *e)
{
    int rc = logstore_check_gap(store, first_index, e);
    if (rc != 0) {
        return rc;
    }
    struct segment *seg = NULL;
    rc = segment_load(store->ops, store->dir, first_index, last, logstore_visit_record, visitor,
                      &seg, e);
    if (rc != 0) {
        return rc;
    }
    if (seg == NULL) {
        log_warn("raft",
                 "Removed a partially created Raft log segment: dir=%s first_index=%" PRIu64,
                 store->dir, first_index);
        return logstore_remove_segment(store, first_index, e);
    }
    rc = logstore_check_owner(store, seg, e);
    if (rc != 0) {
        segment_free(store->ops, seg);
        return rc;
    }
    list_push(&store->segments, &seg->link);
    return 0;
}

static int logstore_load_segments(struct logstore *store, struct visitor *visitor, struct errmsg *e)
{
    struct names names = {NULL, 0, 0};
    int rc = names_read(&names, store->dir, e);
    if (rc == 0) {
        rc = logstore_drop_leftovers(store, &names, e);
    }
    if (rc == 0 && names.n > 1) {
        rc = logstore_drop_unneeded(store, &names, e);
    }
    for (size_t i = 0; rc == 0 && i < names.n; i++) {
        rc = logstore_load_segment(store, names.first[i], i + 1 == names.n, visitor, e);
    }
    free(names.first);
    return rc;
}

static int logstore_load(struct logstore *store,
                         logstore_visit visit,
                         void *arg,
                         struct logstore_state *state,
                         struct errmsg *e)
{
    struct visitor visitor = {store, visit, arg};
    int rc = logstore_load_snapshot(store, state, e);
    if (rc != 0) {
        return rc;
    }
    rc = logstore_load_segments(store, &visitor, e);
    if (rc != 0) {
        return rc;
    }
    struct segment *seg = logstore_last(store);
    uint64_t next = seg != NULL ? seg->next_index : store->first;
    /* Trimming keeps the entry of the snapshot; discarding sets `first`. */
    if (next < store->next) {
        return err_set(
            e, E_CORRUPT,
            "the Raft log in %s ends before entry %" PRIu64
            ", but its snapshot is at entry %" PRIu64
            ". No files were changed. In a cluster, empty the data directory so that this server "
            "rejoins. On a single server, restore the data directory from a backup",
            store->dir, next, store->next - 1);
    }
    store->next = next;
    rc = seg != NULL ? segment_open(store->ops, seg, e) : 0;
    state->first = list_empty(&store->segments) ? store->next : store->first;
    state->next = store->next;
    return rc;
}

int logstore_open(struct logstore **out,
                  const struct logstore_options *options,
                  logstore_visit visit,
                  void *arg,
                  struct logstore_state *state,
                  struct errmsg *e)
{
    memset(state, 0, sizeof *state);
    struct logstore *store = calloc(1, sizeof *store);
    if (store == NULL || (store->dir = strdup(options->dir)) == NULL) {
        free(store);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    store->ops = options->ops;
    store->server_id = options->server_id;
    store->segment_size = options->segment_size != 0 ? options->segment_size : SEGMENT_SIZE_DEFAULT;
    store->sync = options->sync;
    list_init(&store->segments);
    spares_init(&store->spares, store->ops, store->dir);
    store->first = 1;
    store->next = 1;
    store->snapshot = (struct buf)BUF_INIT;
    atomic_init(&store->syncs, 0);
    int rc = logstore_load(store, visit, arg, state, e);
    if (rc != 0) {
        logstore_close(store);
        return rc;
    }
    *out = store;
    return 0;
}

void logstore_close(struct logstore *store)
{
    if (store == NULL) {
        return;
    }
    struct list *link;
    while ((link = list_pop(&store->segments)) != NULL) {
        segment_free(store->ops, container_of(link, struct segment, link));
    }
    buf_fini(&store->snapshot);
    free(store->dir);
    free(store);
}

/* ---- writing ---- */

int logstore_sync(struct logstore *store, struct errmsg *e)
{
    assert(owner_is_here(&store->owner));
    const struct segment *seg = logstore_last(store);
    store->group = 0;
    if (seg == NULL || !store->sync) {
        return 0;
    }
    if (store->ops->fdatasync(seg->fd) != 0) {
        return err_set(e, err_from_errno(errno), "cannot sync %s: %s", seg->path, strerror(errno));
    }
    atomic_fetch_add_explicit(&store->syncs, 1, memory_order_relaxed);
    return 0;
}

void logstore_require_in_place(const struct logstore *store)
{
    const struct segment *seg = logstore_last(store);
    if (store->sync && seg != NULL && seg->fd >= 0) {
        file_require_in_place(seg->fd, seg->path);
    }
}

/* Begin a new last segment with room for a record of @bytes. The group so far is synced first, so
 * that only the last segment can ever be torn. */
static int logstore_begin_segment(struct logstore *store, uint64_t bytes, struct errmsg *e)
{
    struct segment *before = logstore_last(store);
    int rc = before != NULL ? segment_finish(store->ops, before, e) : 0;
    if (rc != 0 || (rc = logstore_sync(store, e)) != 0) {
        return rc;
    }
    struct segment_header header = {0, store->next, store->server_id, store->incarnation};
    rand_bytes(&header.salt, sizeof header.salt);
    uint64_t size = store->segment_size;
    if (size < SEGMENT_HEADER + bytes) {
        size = SEGMENT_HEADER + bytes;
    }
    struct segment *seg = NULL;
    rc = size == store->segment_size ? spares_take(&store->spares, &header, size, &seg, e)
                                     : E_NOTFOUND;
    if (rc == E_NOTFOUND) {
        rc = segment_create(store->ops, store->dir, &header, size, &seg, e);
    }
    if (rc != 0) {
        return rc;
    }
    if (before != NULL) {
        assert(before->next_index == seg->next_index); /* no gap */
        (void)store->ops->close(before->fd);           /* synced above, or not wanted */
        before->fd = -1;
    }
    list_push(&store->segments, &seg->link);
    return 0;
}

int logstore_append(struct logstore *store,
                    const struct segment_entry *entries,
                    unsigned n,
                    struct errmsg *e)
{
    assert(owner_is_here(&store->owner));
    while (n > 0) {
        struct segment *seg = logstore_last(store);
        uint64_t room = seg == NULL ? 0 : seg->size - seg->end;
        unsigned fit = 0;
        uint64_t bytes = 0;
        while (fit < n && fit < SEGMENT_RECORDS_PER_WRITE &&
               bytes + record_size(entries[fit].length) <= room) {
            bytes += record_size(entries[fit].length);
            fit++;
        }
        if (fit == 0) {
            int rc = logstore_begin_segment(store, record_size(entries[0].length), e);
            if (rc != 0) {
                return rc;
            }
            continue;
        }
        if (store->group == 0) {
            store->group = store->next;
        }
        int rc = segment_append(store->ops, seg, entries, fit, store->group, store->sync, e);
        if (rc != 0) {
            return rc;
        }
        store->next += fit;
        entries += fit;
        n -= fit;
    }
    return 0;
}

/* Remove the last segment and its file. */
static int logstore_drop_last(struct logstore *store, struct errmsg *e)
{
    struct segment *seg = logstore_last(store);
    int rc = logstore_remove_file(store, seg->path, e);
    list_remove(&seg->link);
    segment_free(store->ops, seg);
    return rc;
}

int logstore_truncate(struct logstore *store, uint64_t index, struct errmsg *e)
{
    assert(owner_is_here(&store->owner));
    assert(index >= store->first && index <= store->next);
    struct segment *seg;
    while ((seg = logstore_last(store)) != NULL && seg->header.first_index >= index &&
           seg->header.first_index > store->first) {
        int rc = logstore_drop_last(store, e); /* from the back: a crash leaves no gap */
        if (rc != 0) {
            return rc;
        }
    }
    store->group = 0;
    store->next = index;
    if (seg == NULL) {
        return 0;
    }
    int rc = seg->fd >= 0 ? 0 : segment_open(store->ops, seg, e);
    if (rc != 0) {
        return rc;
    }
    return segment_cut(store->ops, seg, index, e);
}

/* Remove segments from the front while the next one begins at or before `first`. */
static int logstore_trim(struct logstore *store, struct errmsg *e)
{
    while (!list_empty(&store->segments)) {
        struct segment *front = container_of(store->segments.next, struct segment, link);
        if (front == logstore_last(store) || front->next_index > store->first) {
            return 0;
        }
        int rc = front->size == store->segment_size ? spares_add(&store->spares, front->path, e)
                                                    : logstore_remove_file(store, front->path, e);
        if (rc != 0) {
            return rc;
        }
        list_remove(&front->link);
        segment_free(store->ops, front);
    }
    return 0;
}

int logstore_snapshot(struct logstore *store,
                      const struct snapshot_meta *snapshot,
                      bool discard,
                      struct errmsg *e)
{
    assert(owner_is_here(&store->owner));
    struct snapshot_meta meta = *snapshot;
    meta.incarnation = store->incarnation + (discard ? 1 : 0);
    meta.first = discard ? snapshot->index + 1 : snapshot->first;
    struct buf bytes = BUF_INIT;
    snapshot_meta_encode(&bytes, &meta);
    if (!buf_ok(&bytes)) {
        buf_fini(&bytes);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int rc = file_replace(store->ops, store->dir, SNAPSHOT_NAME, bytes.p, bytes.len, e);
    buf_fini(&bytes);
    if (rc != 0) {
        return rc;
    }
    store->incarnation = meta.incarnation;
    store->first = meta.first;
    if (!discard) {
        return logstore_trim(store, e);
    }
    while (rc == 0 && logstore_last(store) != NULL) {
        rc = logstore_drop_last(store, e);
    }
    store->next = snapshot->index + 1;
    store->group = 0;
    return rc;
}

int logstore_erase(struct logstore *store, uint64_t index, uint64_t *boundary, struct errmsg *e)
{
    assert(owner_is_here(&store->owner));
    *boundary = 0;
    int rc = logstore_trim(store, e);
    if (rc != 0) {
        return rc;
    }
    struct segment *last = logstore_last(store);
    bool found = false;
    for (struct list *at = store->segments.next; at != &store->segments; at = at->next) {
        const struct segment *seg = container_of(at, struct segment, link);
        if (seg->header.first_index <= index) {
            found = true;
            *boundary = seg->next_index;
        }
    }
    if (found) {
        /* An empty segment cannot get a successor, which would have the same name. */
        const bool roll = last->header.first_index <= index && last->end > SEGMENT_HEADER;
        return roll ? logstore_begin_segment(store, 0, e) : 0;
    }
    /* Spares hold old entries, and so does the unused end of a segment that was a spare. */
    rc = spares_clear(&store->spares, e);
    return rc == 0 && last != NULL ? segment_clear_unused(store->ops, last, e) : rc;
}
