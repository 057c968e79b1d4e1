/* Creates and frees the state of the data file and its checkpoints, and gives other subsystems
 * access to it. */
#include "registry/disk/storage_state.h"

#include <stdlib.h>

#include "registry/catalog/write/addresses.h"
#include "registry/catalog/write/rows.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"
#include "registry/routes/routes.h"
#include "registry/snapshot/snapshot_state.h"
#include "registry/storage/mapping.h"

enum { READERS_DEFAULT = 126 };

void derived_renew(struct tables *t)
{
    addresses_ensure(t);
    rows_rebuild_mirrors(t);
    routes_ensure(t);
    history_validate(t);
    tables_sum(t);
}

/* Revert the data file to the checkpoint. A copied directory is also verified. */
static int revert_to_checkpoint(struct reg *r, struct errmsg *e)
{
    struct checkpoint *c = &r->storage->durable;
    bool own = checkpoint_is_own(r->dir, c);
    const bool is_overwritten = checkpoint_is_overwritten(r->dir);
    int rc = checkpoint_go_back(r, e);
    if (rc != 0 || own) {
        return rc;
    }
    const struct file_id stored = c->id;
    rc = checkpoint_verify(r->dir, c, e);
    r->storage->is_copy = is_overwritten || file_id_differs(c->id, stored);
    return rc;
}

static int open_tables(struct reg *r, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    struct tables *t = NULL;
    int rc = data_prepare(r->dir, &r->storage->durable, e);
    if (rc == 0) {
        rc = mapping_check(r->storage->map_size,
                           r->storage->durable.root.pages * r->storage->durable.root.page_size, e);
    }
    bool is_new = r->storage->durable.number == 0;
    r->storage->durable.number = is_new ? 1 : r->storage->durable.number;
    if (rc == 0 && !is_new) {
        rc = revert_to_checkpoint(r, e);
    }
    if (rc == 0) {
        rc = data_path(path, r->dir, r->storage->durable.number, e);
    }
    if (rc == 0) {
        rc = tables_open(&t, path, r->storage->map_size, r->storage->readers_max + READERS_OWN,
                         false, e);
    }
    if (rc != 0) {
        return rc;
    }
    r->tables = t;
    r->storage->number = r->storage->last_number = r->storage->durable.number;
    snapshot_on_new_tables(r);
    history_on_new_tables(r);
    erasure_on_new_tables(r);
    rc = is_new ? 0 : checkpoint_hold(t, &r->storage->pin, e);
    if (rc == 0 && !is_new) {
        checkpoint_protect(r, true);
    }
    return rc;
}

struct storage_state *storage_state_new(const struct reg_options *options)
{
    struct storage_state *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    s->map_size = options->map_size != 0 ? options->map_size : MAPPING_MAX;
    s->readers_max = options->readers_max != 0 ? options->readers_max : READERS_DEFAULT;
    s->shown.fd = -1;
    s->undo.fd = -1;
    pthread_mutex_init(&s->durable_lock, NULL);
    pthread_mutex_init(&s->erasure_lock, NULL);
    pthread_rwlock_init(&s->copies_lock, NULL);
    return s;
}

void storage_state_free(struct storage_state *s)
{
    if (s == NULL) {
        return;
    }
    shown_close(&s->shown);
    undo_close(&s->undo);
    tx_read_free(s->pin);
    pthread_mutex_destroy(&s->durable_lock);
    pthread_mutex_destroy(&s->erasure_lock);
    pthread_rwlock_destroy(&s->copies_lock);
    free(s);
}

int storage_open(struct reg *r, struct errmsg *e)
{
    int rc = shown_open(&r->storage->shown, r->dir, e);
    if (rc == 0) {
        rc = undo_open(&r->storage->undo, r->dir, e);
    }
    if (rc == 0) {
        rc = open_tables(r, e);
    }
    if (rc == 0) {
        rc = file_sync_dir(r->dir, e); /* any of these files may be new */
    }
    if (rc == 0 && r->storage->durable.tables != TABLE_COUNT) {
        derived_renew(r->tables); /* another version wrote the state */
    }
    return rc;
}

int storage_finish_open(struct reg *r, struct errmsg *e)
{
    if (r->storage->durable.tables != TABLE_COUNT && r->storage->pin != NULL) {
        const int rc = checkpoint_make(r, e); /* so that the derived tables are rebuilt only once */
        if (rc != 0) {
            return rc;
        }
    }
    if (r->state.raft_index != r->storage->durable.raft_index) {
        return err_set(e, E_CORRUPT,
                       "the state in \"%s\" does not match its checkpoint. " DATA_CURE, r->dir);
    }
    return 0;
}

void storage_before_commit(struct reg *r)
{
    erasure_before_commit(r);
    shown_set(&r->storage->shown, r->state.raft_index);
}

uint64_t reg_shown_index(const struct reg *r)
{
    return r->storage->shown.index;
}

bool reg_is_copy(const struct reg *r)
{
    return r->storage->is_copy;
}
