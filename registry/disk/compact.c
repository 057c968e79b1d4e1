/* What is deleted leaves free pages in the data file, which LMDB uses again but never gives back.
 * Holes in the file would give them back one by one; but a state that goes on changing uses all
 * free pages in turn, so there would have to be new ones for ever. So when much is free, the state
 * moves:
 *
 *     note what is written ─► copy the state to a new file ─► let it catch up, again and again
 *     between two transactions    the last rows; from now on the new file is written and read
 *     checkpoint                  it counts, and the old one goes
 *
 * Until that checkpoint is stored a start goes back to the old file, which nobody writes any more.
 *
 * The copy is made by reg_copy_begin(), as for another server. What it must hold in the end is
 * known by the sums of the rows (sums.h): a copy with others is never used.
 *
 * An erasure (erasure.h) copies row by row instead. LMDB's own copy includes the unused end of each
 * overflow page, which can hold bytes of any page that LMDB had in the same memory before. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/log/log.h"
#include "registry/core/reader_state.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"
#include "registry/snapshot/snapshot.h"
#include "registry/snapshot/snapshot_state.h"

enum {
    BLOCK = 1024 * 1024,
    PIECE = 8 * BLOCK, /* written to the disk at once */
    LAST = 8 * 1024,   /* bytes of notes, some hundred rows: the writer may wait for that */
    ROUNDS_MAX = 50    /* a copy that is not faster than the writer is given up */
};

struct compact {
    struct reg *reg;
    struct tables *from;
    struct tables *to;
    uint64_t number;
    uint64_t purge_index; /* 0: this is not an erasure */
    struct buf noted;
};

/* ---- the copy ---- */

static int canceled(struct errmsg *e)
{
    return err_set(e, E_CANCELED, "the state is changing too quickly or is being replaced");
}

static int write_block(int fd, const char *p, size_t n, uint64_t at)
{
    errno = ENOSPC; /* what a short write means */
    if (pwrite(fd, p, n, (off_t)at) != (ssize_t)n) {
        return err_from_errno(errno);
    }
    uint64_t end = at + n;
    return end / PIECE == at / PIECE ? 0 : disk_write(fd, end / PIECE * PIECE - PIECE, PIECE);
}

static int compact_copy_to(struct reg *r, int fd, char block[BLOCK], struct errmsg *e)
{
    struct reg_copy *copy;
    uint64_t index;
    uint64_t at = 0;
    int rc = reg_copy_begin(r, &copy, &index, e);
    if (rc != 0) {
        return rc;
    }
    int n;
    while (rc == 0 && (n = reg_copy_read(copy, block, BLOCK)) != 0) {
        rc = n < 0                             ? n
             : atomic_load(&r->storage->leave) ? E_CANCELED
                                               : write_block(fd, block, (size_t)n, at);
        at += n > 0 ? (uint64_t)n : 0;
    }
    reg_copy_end(copy);
    return rc == 0 ? 0 : err_set(e, rc, "cannot copy the state: %s", err_text(rc));
}

static int check_free_space(int fd, uint64_t needed, struct errmsg *e)
{
    if (reg_spool_room(fd) >= needed) {
        return 0;
    }
    return err_set(e, E_NOSPACE,
                   "not enough free disk space for a compacted copy of the state file");
}

/* Append the rows of @table to the new file, in transactions of about PIECE bytes. */
static int copy_table(struct compact *c, struct tx *from, enum table table, struct errmsg *e)
{
    struct slice key;
    struct slice value;
    void *cursor = tx_cursor(from, table);
    bool more = tx_seek(cursor, slice_of(NULL, 0), &key, &value);
    int rc = 0;
    while (more && rc == 0) {
        struct tx *to = tx_write_begin(c->to);
        for (size_t bytes = 0; more && bytes < PIECE; more = tx_next(cursor, &key, &value)) {
            if (table == T_META) {
                tx_put(to, table, key, value); /* each commit also writes a row there */
            } else {
                tx_append(to, table, key, value);
            }
            bytes += key.len + value.len;
        }
        tx_write_commit(to);
        /* A commit that fails ends the process, so stop before the disk is full. */
        rc = atomic_load(&c->reg->storage->leave) ? canceled(e)
                                                  : check_free_space(tables_fd(c->to), BLOCK, e);
    }
    tx_cursor_free(cursor);
    return rc;
}

static int compact_copy_rows(struct compact *c, struct errmsg *e)
{
    struct tx *from = tx_read_new(c->from);
    if (from == NULL) {
        return err_set(e, E_FULL, "no reader slot left in the state file");
    }
    tx_read_begin(from);
    int rc = 0;
    for (enum table table = 0; table < TABLE_COUNT && rc == 0; table++) {
        rc = copy_table(c, from, table, e);
    }
    tx_read_free(from);
    return rc;
}

static int compact_copy(struct compact *c, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    int rc = data_path(path, c->reg->dir, c->number, e);
    int fd = rc == 0 ? open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600) : -1;
    if (fd < 0) {
        return rc != 0 ? rc : file_fail(e, "create", path);
    }
    char *block = malloc(BLOCK);
    struct reg_space s;
    reg_space(c->reg, &s);
    rc = block == NULL ? err_set(e, E_NOMEM, "out of memory") : check_free_space(fd, s.used, e);
    if (rc == 0 && c->purge_index == 0) {
        rc = compact_copy_to(c->reg, fd, block, e);
    }
    free(block);
    if (close(fd) != 0 && rc == 0) { /* a later sync would not report this error again */
        rc = file_fail(e, "write", path);
    }
    if (rc == 0) {
        rc = file_sync_dir(c->reg->dir, e); /* before a checkpoint names the file */
    }
    if (rc == 0) {
        rc = tables_open(&c->to, path, c->reg->storage->map_size,
                         c->reg->storage->readers_max + READERS_OWN, false, e);
    }
    return rc == 0 && c->purge_index != 0 ? compact_copy_rows(c, e) : rc;
}

/* ---- catching up ---- */

/* The writer may go on meanwhile. */
static int follow_noted(struct compact *c, struct tx *from)
{
    struct slice left = buf_slice(&c->noted);
    while (left.len > 0 && !atomic_load(&c->reg->storage->leave)) {
        struct tx *to = tx_write_begin(c->to);
        size_t n = tx_follow(from, to, left);
        tx_write_commit(to);
        left = slice_of(left.p + n, left.len - n);
    }
    buf_reset(&c->noted);
    return left.len == 0 ? 0 : E_CANCELED;
}

/* Between two transactions: take what was noted, and a reader that sees all of it. */
static int take_noted(struct compact *c, struct tx **from)
{
    *from = NULL;
    if (!tables_noted(c->from, &c->noted) || c->reg->tables != c->from) {
        return E_CANCELED;
    }
    *from = tx_read_new(c->from);
    if (*from == NULL) {
        return E_FULL;
    }
    tx_read_begin(*from);
    return 0;
}

/* The copy holds all there is, between two transactions: now it is the state. */
static int take_over(struct compact *c)
{
    struct reg *r = c->reg;
    if (!tables_equal(c->from, c->to)) {
        return E_CORRUPT;
    }
    tables_unfollow(c->from);
    if (c->purge_index != 0) {
        erasure_mark_file(c->to, c->purge_index);
    }
    pthread_mutex_lock(&r->tables_lock);
    r->tables = c->to;
    r->storage->number = c->number;
    pthread_mutex_unlock(&r->tables_lock);
    return 0;
}

/* One step: *@few: little was missing. With @last the writer waits for that, and the copy takes
 * over. */
static int follow_once(struct compact *c, bool last, bool *few)
{
    struct tx *from;
    turn_take(&c->reg->turn);
    int rc = take_noted(c, &from);
    *few = rc == 0 && c->noted.len <= LAST;
    if (*few && last) {
        rc = follow_noted(c, from);
        rc = rc == 0 ? take_over(c) : rc;
    }
    turn_give(&c->reg->turn);
    rc = rc == 0 ? follow_noted(c, from) : rc;
    tx_read_free(from);
    return rc;
}

static int catch_up(struct compact *c, bool last)
{
    int rc = 0;
    bool few = false;
    for (unsigned i = 0; rc == 0 && !few; i++) {
        rc = i == ROUNDS_MAX ? E_CANCELED : follow_once(c, last, &few);
    }
    return rc;
}

static int compact_settle(struct compact *c, struct errmsg *e)
{
    struct reg *r = c->reg;
    pthread_mutex_lock(&r->storage->durable_lock); /* no checkpoint is under way */
    int rc = catch_up(c, true);
    if (rc == 0) {
        tables_unref(c->from); /* that of @r */
        if (checkpoint_make(r, e) != 0) {
            log_warn("registry",
                     "Keeping the old state file until the next checkpoint: error=\"%s\"", e->text);
        }
    }
    pthread_mutex_unlock(&r->storage->durable_lock);
    return rc;
}

static int compact_try(struct compact *c, struct errmsg *e)
{
    int rc = compact_copy(c, e);
    if (rc != 0) {
        return rc;
    }
    if ((rc = catch_up(c, false)) != 0 || (rc = tables_write(c->to)) != 0 ||
        (rc = tables_sync(c->to)) != 0 || (rc = compact_settle(c, e)) != 0) {
        return rc == E_CANCELED ? canceled(e) : err_set(e, rc, "%s", err_text(rc));
    }
    return 0;
}

/* The old file has no name any more, and goes with its last user. That may take long, and the log
 * waits for the same disk: so it should be this thread, and bit by bit. */
static void let_go(struct compact *c)
{
    enum { STEP = 32 * BLOCK, REST_NS = 20000000, WAITS_MAX = 500 };
    const struct timespec rest = {.tv_nsec = REST_NS};
    struct stat st;
    readers_move(c->reg);
    for (int i = 0;
         i < WAITS_MAX && !tables_alone(c->from) && !atomic_load(&c->reg->storage->leave); i++) {
        (void)nanosleep(&rest, NULL); /* a shorter one does no harm */
    }
    int fd = tables_alone(c->from) ? dup(tables_fd(c->from)) : -1;
    tables_unref(c->from);
    c->from = NULL;
    if (fd < 0) {
        return;
    }
    off_t size = fstat(fd, &st) == 0 ? st.st_size : 0;
    while (size > 0 && !atomic_load(&c->reg->storage->leave)) {
        size = size > STEP ? size - STEP : 0;
        size = ftruncate(fd, size) == 0 ? size : 0; /* else all of it goes at once */
        (void)nanosleep(&rest, NULL);
    }
    (void)close(fd); /* nobody needs what was in it */
}

int compact(struct reg *r, struct errmsg *e)
{
    return compact_erasing(r, 0, e);
}

int compact_erasing(struct reg *r, uint64_t purge_index, struct errmsg *e)
{
    struct compact c = {.reg = r, .purge_index = purge_index, .noted = BUF_INIT};
    turn_take(&r->turn);
    bool begun = !snapshot_has_garbage(r) && tables_follow(r->tables);
    if (begun) {
        history_flush(r); /* from now on all is written at once */
    }
    c.from = begun ? tables_ref(r->tables) : NULL;
    turn_give(&r->turn);
    if (!begun) {
        return err_set(e, E_BUSY, "the cleanup after a restore is still in progress");
    }
    c.number = data_next(r);
    int rc = compact_try(&c, e);
    if (rc != 0) {
        turn_take(&r->turn);
        tables_unfollow(c.from);
        turn_give(&r->turn);
        tables_unref(c.to);
        data_forget(r->dir, c.number);
    }
    if (rc == 0) {
        let_go(&c);
    }
    tables_unref(c.from);
    buf_fini(&c.noted);
    return rc;
}
