/* A checkpoint costs what changed since the last one, as nothing is copied:
 *
 *     write most of it to the disk
 *     between two transactions    a new reader, and a copy of the root page
 *     sync the file ─► store the root ─► end the reader of the last one
 *
 * Until the new root is stored both readers stay, so the old checkpoint is whole until the new one
 * counts. In between, reg_reclaim() moves the reader on, so that pages can be used again. */
#include "registry/disk/checkpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"

int checkpoint_hold(struct tables *t, struct tx **pin, struct errmsg *e)
{
    *pin = tx_read_new(t);
    if (*pin == NULL) {
        return err_set(e, E_FULL, "no reader slot left in the state file");
    }
    tx_read_begin(*pin);
    return 0;
}

/* Stay at what is committed now. Between two transactions of the writer, which waits for it: so the
 * root page is that of the reader, and it comes to that however much there is to write. */
static int pin_new(struct reg *r, struct tx **out, struct checkpoint *c, struct errmsg *e)
{
    struct state s = {.raft_index = 0};
    struct slice v;
    turn_take(&r->turn);
    struct tx *pin = NULL;
    history_flush(r);
    int rc = checkpoint_hold(r->tables, &pin, e);
    if (rc == 0) {
        rc = tables_root(pin, &c->root);
        rc = rc == 0 ? 0
                     : err_set(e, rc, "cannot extend the state file or read its root page: %s",
                               err_text(rc));
    }
    turn_give(&r->turn);
    if (rc == 0 && tx_get(pin, T_META, state_key, &v)) {
        stored_must(state_decode(v, &s), "state row");
    }
    if (rc != 0) {
        tx_read_free(pin);
        return rc;
    }
    c->raft_index = s.raft_index;
    c->raft_term = s.raft_term;
    c->required_version = MAX(c->required_version, feature_version_stored(pin));
    *out = pin;
    return 0;
}

/* The kernel tells of a failure once, then it takes what is lost for written. */
static void must_be_written(int rc)
{
    if (rc != 0) {
        log_fatal("registry", "Cannot sync the state file, exiting: error=\"%s\"", err_text(rc));
    }
}

static void on_freed_page(void *arg, uint64_t page)
{
    undo_add(arg, page);
}

int checkpoint_make(struct reg *r, struct errmsg *e)
{
    struct checkpoint c = {.number = r->storage->number,
                           .required_version = r->storage->durable.required_version};
    const uint64_t before = r->storage->durable.number;
    struct tx *pin;
    int rc = pin_new(r, &pin, &c, e);
    if (rc != 0) {
        return rc;
    }
    must_be_written(tables_sync(tx_tables(pin)));
    if ((rc = checkpoint_name_file(&c, r->dir, c.number, e)) != 0 ||
        (rc = checkpoint_store(r->dir, &c, e)) != 0) {
        tx_read_free(pin);
        return rc;
    }
    uint64_t freed = 0;
    uint64_t used = 0; /* of a file that is new, all pages are */
    if (r->storage->pin != NULL && tx_tables(r->storage->pin) == tx_tables(pin)) {
        tx_freed(pin, tx_number(r->storage->pin), c.root.txn, on_freed_page, &r->storage->undo);
        freed = r->storage->undo.freed;
        used = r->storage->used;
    }
    tx_read_free(r->storage->pin);
    r->storage->pin = pin;
    r->storage->durable = c;
    checkpoint_protect(r, false);
    (void)atomic_fetch_add(&r->storage->changed,
                           (freed + r->storage->used - used) * c.root.page_size);
    if (before != c.number) {
        data_forget(r->dir, before);
    }
    return 0;
}

int checkpoint_discard(struct reg *r, struct errmsg *e)
{
    if (r->storage->pin == NULL) {
        return 0;
    }
    const int rc = checkpoint_remove(r->dir, e);
    if (rc != 0) {
        return rc;
    }
    tx_read_free(r->storage->pin);
    r->storage->pin = NULL;
    return 0;
}

int reg_checkpoint(struct reg *r, uint64_t *raft_index, uint64_t *raft_term, struct errmsg *e)
{
    struct tables *t = reg_tables_ref(r);
    must_be_written(tables_write(t));
    tables_unref(t);
    pthread_mutex_lock(&r->storage->durable_lock);
    int rc = checkpoint_make(r, e);
    *raft_index = r->storage->durable.raft_index;
    *raft_term = r->storage->durable.raft_term;
    pthread_mutex_unlock(&r->storage->durable_lock);
    return rc;
}

uint64_t reg_durable_index(const struct reg *r)
{
    return atomic_load(&r->storage->durable_index);
}

/* ---- its pages ---- */

/* No two checkpoints have the same. */
static uint64_t salt_of(const struct checkpoint *c)
{
    uint64_t seed = hash64_mix(hash64_mix(HASH64_INIT ^ c->number) ^ c->raft_index);
    return hash64(seed, slice_of(c->root.head, sizeof c->root.head));
}

int checkpoint_go_back(struct reg *r, struct errmsg *e)
{
    const struct checkpoint *c = &r->storage->durable;
    struct stat st;
    char path[FILE_PATH_SIZE];
    int rc = data_path(path, r->dir, c->number, e);
    int fd = rc == 0 ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) {
        return rc != 0 ? rc : file_fail(e, "open", path);
    }
    rc = fstat(fd, &st) == 0 ? 0 : file_fail(e, "stat", path);
    if (rc == 0 && (uint64_t)st.st_size < 2 * (uint64_t)c->root.page_size) {
        rc = err_set(e, E_CORRUPT, "\"%s\" is truncated. " DATA_CURE, path);
    }
    rc = rc == 0 ? undo_restore(&r->storage->undo, salt_of(c), &c->root, fd, e) : rc;
    int sys = rc == 0 ? tables_go_back(fd, &c->root) : 0;
    (void)close(fd); /* nothing has to be synced: the next start does the same */
    return sys == 0
               ? rc
               : err_set(e, err_from_errno(sys), "cannot write \"%s\": %s", path, strerror(sys));
}

static void on_free_page(void *arg, uint64_t page)
{
    struct reg *r = arg;
    r->storage->used--;
    undo_pass(&r->storage->undo, page);
}

void checkpoint_protect(struct reg *r, bool restarted)
{
    if (!restarted) {
        undo_begin(&r->storage->undo, salt_of(&r->storage->durable), &r->storage->durable.root);
        undo_shrink(&r->storage->undo);
    }
    r->storage->used = r->storage->durable.root.pages;
    tx_freed(r->storage->pin, 0, r->storage->durable.root.txn, on_free_page, r);
    atomic_store(&r->storage->durable_index, r->storage->durable.raft_index);
}

/* Pages that the checkpoint has and nobody else needs are copied before they can be used again.
 * Beyond some of them another checkpoint costs less. */
static uint64_t kept_max(const struct reg *r)
{
    enum { MIN = 64 * 1024 * 1024, MAX = 128 * 1024 * 1024, PART = 8 };
    uint64_t part = r->storage->durable.root.pages * r->storage->durable.root.page_size / PART;
    return part < MIN ? MIN : part > MAX ? MAX : part;
}

/* Pages become usable that transactions before the oldest reader's have freed. *@due: they do not,
 * as a checkpoint is due. */
static int move_on(struct reg *r, bool *due, struct errmsg *e)
{
    struct tx *pin;
    struct tables *t = tx_tables(r->storage->pin);
    int rc = checkpoint_hold(t, &pin, e);
    if (rc != 0) {
        return rc;
    }
    tx_freed(pin, tx_number(r->storage->pin), tx_number(pin) - 1, on_freed_page, &r->storage->undo);
    *due = undo_size(&r->storage->undo) > kept_max(r);
    if (*due) {
        undo_give_up(&r->storage->undo);
        tx_read_free(pin);
        return 0;
    }
    rc = undo_keep(&r->storage->undo, tables_fd(t), e);
    tx_read_free(rc == 0 ? r->storage->pin : pin);
    r->storage->pin = rc == 0 ? pin : r->storage->pin;
    return rc;
}

int reg_reclaim(struct reg *r, struct errmsg *e)
{
    uint64_t index;
    uint64_t term;
    int rc = 0;
    pthread_mutex_lock(&r->storage->durable_lock);
    bool due = r->storage->pin != NULL &&
               (r->storage->undo.failed || tx_tables(r->storage->pin) != r->tables);
    if (r->storage->pin != NULL && !due) {
        rc = move_on(r, &due, e);
    }
    pthread_mutex_unlock(&r->storage->durable_lock);
    return due ? reg_checkpoint(r, &index, &term, e) : rc;
}

bool reg_reclaim_due(struct reg *r)
{
    enum { EACH = 8, ENOUGH = 256 }; /* pages, about: of a transaction, and in all */
    r->storage->since_reclaim += EACH + tables_written(r->tables);
    if (r->storage->since_reclaim < ENOUGH) {
        return false;
    }
    r->storage->since_reclaim = 0;
    return true;
}

uint64_t reg_changed(const struct reg *r)
{
    return atomic_load(&r->storage->changed);
}
