/* A state that came from another server takes the place of all there is.
 *
 *     incoming-<k>.mdb ─► opened, with a lock file of its own ─► data-<n>.mdb ─► checkpoint
 *
 * The file that was received becomes the state. What can fail for want of room, memory or a good
 * file comes before the new checkpoint and changes nothing; from there on it is the state.
 *
 * LMDB keeps POSIX locks, which belong to the process and the inode, so a file must never be opened
 * twice. The old file lives on, without a name, until the last reader has moved and the old tables
 * close. */
#include <assert.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/log/log.h"
#include "registry/catalog/catalog_state.h"
#include "registry/core/reader_state.h"
#include "registry/core/registered.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"
#include "registry/snapshot/snapshot_state.h"
#include "registry/storage/mapping.h"

char *reg_incoming_path(const struct reg *r)
{
    static atomic_uint count; /* a copy that waits to be installed keeps its name */
    char name[64];
    char path[FILE_PATH_SIZE];
    (void)snprintf(name, sizeof name, INCOMING_PREFIX "%u.mdb", atomic_fetch_add(&count, 1));
    return file_join(path, r->dir, name, NULL) == 0 ? strdup(path) : NULL;
}

int reg_incoming_check(const char *path,
                       uint64_t *raft_index,
                       uint64_t *raft_term,
                       struct errmsg *e)
{
    struct state s;
    int rc = checkpoint_inspect(path, &s, NULL, e);
    if (rc == 0) {
        *raft_index = s.raft_index;
        *raft_term = s.raft_term;
    }
    return rc;
}

/* The next state, until it counts. */
struct fresh {
    struct tables *tables;
    struct tx *pin;
    struct checkpoint c;
    char path[FILE_PATH_SIZE];
};

static void install_drop_fresh(struct reg *r, struct fresh *f)
{
    tx_read_free(f->pin);
    tables_unref(f->tables);
    data_forget(r->dir, f->c.number);
}

/* The sender may be of another version. */
static int make_ours(struct fresh *f, struct errmsg *e)
{
    derived_renew(f->tables);
    int rc = checkpoint_hold(f->tables, &f->pin, e);
    if (rc != 0) {
        return rc;
    }
    if ((rc = tables_root(f->pin, &f->c.root)) != 0 || (rc = tables_sync(f->tables)) != 0) {
        return err_set(e, rc, "cannot sync \"%s\": %s", f->path, err_text(rc));
    }
    return 0;
}

/* A second name: the one that it was received under must stay until all is well. */
static int open_received(struct reg *r, const char *path, struct fresh *f, struct errmsg *e)
{
    const uint64_t number = data_next(r);
    f->c.number = number;
    int rc = data_path(f->path, r->dir, number, e);
    if (rc != 0) {
        return rc;
    }
    if ((rc = file_link(path, f->path, e)) != 0 || (rc = file_sync_dir(r->dir, e)) != 0 ||
        (rc = checkpoint_name_file(&f->c, r->dir, number, e)) != 0 ||
        (rc = tables_open(&f->tables, f->path, r->storage->map_size,
                          r->storage->readers_max + READERS_OWN, false, e)) != 0 ||
        (rc = make_ours(f, e)) != 0) {
        install_drop_fresh(r, f);
    }
    return rc;
}

/* From now on everybody who begins to read sees the new tables. The locks are the caller's. */
static void switch_over(struct reg *r, struct fresh *f, const struct state *s)
{
    const uint64_t old_numbers[] = {r->storage->number, r->storage->durable.number};
    pthread_mutex_lock(&r->tables_lock);
    struct tables *old = r->tables;
    r->tables = f->tables;
    r->storage->number = f->c.number;
    pthread_mutex_unlock(&r->tables_lock);
    tx_read_free(r->storage->pin);
    r->storage->pin = f->pin;
    r->storage->durable = f->c;
    checkpoint_protect(r, false);
    tables_unref(old);
    data_forget(r->dir, old_numbers[0]);
    data_forget(r->dir, old_numbers[1]); /* another one only if a checkpoint has failed */
    r->state = *s;
    feature_version_load(r, f->pin);
    snapshot_on_new_tables(r);
    history_on_new_tables(r);
    erasure_on_new_tables(r);
    atomic_store(&r->published_lag, state_lags(s));
    catalog_on_new_tables(r);
}

static void install_announce(struct reg *r)
{
    state_hash_publish(r);
    struct reg_changes *c = calloc(1, sizeof *c);
    if (c == NULL) {
        log_fatal("registry", "Out of memory while notifying watchers of a received state");
    }
    atomic_init(&c->refs, 1);
    c->index = r->state.index;
    c->all = true;
    readers_announce(r, c);
    reg_changes_unref(c);
}

static int install_settle(struct reg *r, struct fresh *f, const struct state *s, struct errmsg *e)
{
    pthread_mutex_lock(&r->storage->durable_lock); /* no checkpoint is under way */
    turn_take(&r->turn);
    const uint8_t received = feature_version_stored(f->pin);
    f->c.required_version = MAX(r->storage->durable.required_version, received);
    const int rc = received >= FEATURE_FLOOR
                       ? checkpoint_store(r->dir, &f->c, e)
                       : err_set(e, E_OUTDATED, "the state has feature version %u", received);
    if (rc == 0) {
        registered_notify_unknown(r);
        store_reset_recent(r);
        switch_over(r, f, s);
        store_commit_recent(r);
    }
    turn_give(&r->turn);
    pthread_mutex_unlock(&r->storage->durable_lock);
    return rc;
}

int reg_install(struct reg *r, const char *path, struct errmsg *e)
{
    assert(r->tx == NULL);
    struct state s;
    struct fresh f = {.tables = NULL};
    struct tables_root root;
    int rc = checkpoint_inspect(path, &s, &root, e);
    if (rc != 0 ||
        (rc = mapping_check(r->storage->map_size, root.pages * root.page_size, e)) != 0) {
        return rc;
    }
    if (s.index < r->state.index || s.raft_index < r->state.raft_index) {
        return err_set(e, E_INVAL,
                       "the received state (entry %" PRIu64
                       ") is older than the local state (entry %" PRIu64 ")",
                       s.raft_index, r->state.raft_index);
    }
    f.c.raft_index = s.raft_index;
    f.c.raft_term = s.raft_term;
    if ((rc = open_received(r, path, &f, e)) != 0) {
        return rc;
    }
    if ((rc = install_settle(r, &f, &s, e)) != 0) {
        install_drop_fresh(r, &f);
        return rc;
    }
    install_announce(r);
    (void)unlink(path); /* its other name; the next start tries again */
    log_info("registry",
             "Installed the state received from another server: raft_index=%" PRIu64
             " index=%" PRIu64,
             s.raft_index, s.index);
    return 0;
}
