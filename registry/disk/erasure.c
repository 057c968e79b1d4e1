/* Three records track an erasure:
 *
 *     T_META "erasure"    u64 index, u64 Raft index of the newest purge
 *     T_META "erased"     u64 index up to which this data file contains no purged data
 *     file "erased-undo"  u64 index up to which the undo copies contain no purged data
 *
 * A server deletes its undo copies if the list of purges (purge_list.h) lacks one that it needs. It
 * always deletes the original of a conversion, which cannot be rewritten.
 *
 * The row "erased" is written only into a rewritten file. It describes that file, and remains true
 * for a copy of it. A state that arrives from a server with an unfinished erasure is therefore
 * rewritten again. The other steps are cheap and idempotent, so they run again after each start. */
#include "registry/disk/erasure.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"
#include "registry/history/purge_list.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot_purge.h"

static const struct slice erased_key = {"erased", 6};
static const char undo_marker_name[] = "erased-undo";

static struct rd read_erasure_row(struct tx *tx, struct slice key)
{
    struct slice value;
    return rd_of(tx_get(tx, T_META, key, &value) ? value : SLICE_LIT(""));
}

static uint64_t read_erasure_index(struct tx *tx, struct slice key)
{
    struct rd row = read_erasure_row(tx, key);
    return rd_u64(&row);
}

void reg_erasure(struct reg *reg, struct reg_erasure *out)
{
    pthread_mutex_lock(&reg->storage->erasure_lock);
    *out = reg->storage->erasure;
    pthread_mutex_unlock(&reg->storage->erasure_lock);
}

uint64_t reg_purged_index(struct reg_reader *reader)
{
    return read_erasure_index(reader->tx, newest_purge_key);
}

void erasure_before_commit(struct reg *reg)
{
    struct storage_state *storage = reg->storage;
    if (reg->purge_index == 0) {
        return;
    }
    buf_reset(&reg->scratch);
    buf_put_u64(&reg->scratch, reg->purge_index);
    buf_put_u64(&reg->scratch, reg->state.raft_index);
    stored_must(buf_ok(&reg->scratch) ? 0 : E_NOMEM, "erasure request");
    tx_put(reg->tx, T_META, newest_purge_key, buf_slice(&reg->scratch));
    /* reg_erase() needs the writer's turn, so it cannot read the tables before the commit. */
    pthread_mutex_lock(&storage->erasure_lock);
    storage->erasure.index = reg->purge_index;
    storage->erasure.raft_index = reg->state.raft_index;
    pthread_mutex_unlock(&storage->erasure_lock);
    reg->purge_index = 0;
}

void erasure_on_new_tables(struct reg *reg)
{
    struct reg_erasure loaded = {0};
    struct tx *tx = tx_read_new(reg->tables);
    stored_must(tx != NULL ? 0 : E_NOMEM, "erasure request");
    tx_read_begin(tx);
    struct rd row = read_erasure_row(tx, newest_purge_key);
    loaded.index = rd_u64(&row);
    loaded.raft_index = rd_u64(&row);
    tx_read_free(tx);
    pthread_mutex_lock(&reg->storage->erasure_lock);
    reg->storage->erasure = loaded;
    pthread_mutex_unlock(&reg->storage->erasure_lock);
}

void erasure_mark_file(struct tables *tables, uint64_t index)
{
    char bytes[sizeof index];
    struct tx *tx = tx_write_begin(tables);
    tx_put(tx, T_META, erased_key, index_value(index, bytes));
    tx_write_commit(tx);
}

/* Return whether the current data file is free of the data of purges up to @index. */
static bool data_file_is_erased(struct reg *reg, uint64_t index)
{
    struct tx *tx = reg_read_tx_new(reg);
    if (tx == NULL) {
        return false;
    }
    tx_read_begin(tx);
    const bool erased = read_erasure_index(tx, erased_key) >= index;
    tx_read_free(tx);
    return erased;
}

static void collect_purge(void *purges, struct mvcc_row row, uint64_t index)
{
    snapshot_purges_add(purges, row, index);
}

/* Remove the purged data from the file @path. The file is deleted if it is no complete snapshot, or
 * if @purges is NULL. */
static int erase_undo_copy(const struct snapshot_purges *purges,
                           const char *path,
                           struct errmsg *error)
{
    if (purges != NULL && strcmp(strrchr(path, '.'), ".snap") == 0) {
        const int rc = snapshot_purge_file(purges, path, error);
        if (rc != E_CORRUPT && rc != E_UNSUPPORTED) {
            return rc;
        }
    }
    if (unlink(path) != 0) {
        return errno == ENOENT ? 0 : file_fail(error, "delete", path);
    }
    log_warn("registry", "Deleted the undo copy of a restore because of a purge: path=%s", path);
    return 0;
}

static int erase_undo_folder(struct reg *reg,
                             const struct snapshot_purges *purges,
                             struct errmsg *error)
{
    char path[FILE_PATH_SIZE + sizeof RESTORE_UNDO_FOLDER];
    reg_restore_undo_dir(reg, path, sizeof path);
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return errno == ENOENT ? 0 : file_fail(error, "list", path);
    }
    int rc = 0;
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        char file[FILE_PATH_SIZE];
        struct errmsg cause;
        if (strstr(entry->d_name, ".snap") == NULL) {
            continue;
        }
        int status = file_join(file, path, entry->d_name, &cause);
        status = status == 0 ? erase_undo_copy(purges, file, &cause) : status;
        if (status != 0) { /* the other copies are still erased */
            rc = err_set(error, status, "%s; fix the cause, or delete that undo copy", cause.text);
        }
    }
    (void)closedir(dir); /* only read */
    return rc == 0 ? file_sync_dir(path, error) : rc;
}

static int erase_conversion_folder(const struct reg *reg, struct errmsg *error)
{
    char path[FILE_PATH_SIZE];
    const int rc = file_join(path, reg->dir, "../" CONVERSION_FOLDER, error);
    if (rc != 0 || !file_exists(path)) {
        return rc;
    }
    log_warn("registry", "Deleting the original of a conversion because of a purge: path=%s", path);
    return file_remove_tree(path, error);
}

static uint64_t load_undo_marker(const struct reg *reg)
{
    char bytes[sizeof(uint64_t)];
    size_t size = 0;
    const int rc = file_load(reg->dir, undo_marker_name, bytes, sizeof bytes, &size, NULL);
    struct rd marker = rd_of(slice_of(bytes, rc == 0 ? size : 0));
    return rd_u64(&marker);
}

void reg_undo_copies_lock(struct reg *reg)
{
    pthread_rwlock_rdlock(&reg->storage->copies_lock);
}

void reg_undo_copies_unlock(struct reg *reg)
{
    pthread_rwlock_unlock(&reg->storage->copies_lock);
}

bool reg_undo_copies_are_erased(struct reg *reg)
{
    struct reg_erasure request;
    reg_erasure(reg, &request);
    return load_undo_marker(reg) >= request.index;
}

/* Apply the purges since the last call to the undo copies. The caller holds copies_lock. */
static int apply_purges_to_copies(struct reg *reg, struct errmsg *error)
{
    struct snapshot_purges purges = {.tx = reg_read_tx_new(reg), .cancel = &reg->storage->leave};
    if (purges.tx == NULL) {
        return err_set(error, E_BUSY, "no reader slot is left in the state file");
    }
    rand_bytes(&purges.seed, sizeof purges.seed);
    turn_take(&reg->turn); /* the writer publishes a request before it commits it */
    tx_read_begin(purges.tx);
    turn_give(&reg->turn);
    const uint64_t index = read_erasure_index(purges.tx, newest_purge_key);
    const bool is_complete =
        purge_list_each(purges.tx, load_undo_marker(reg), collect_purge, &purges);
    int rc = erase_undo_folder(reg, is_complete ? &purges : NULL, error);
    rc = rc == 0 ? erase_conversion_folder(reg, error) : rc;
    tx_read_free(purges.tx);
    hash_map_fini(&purges.indexes);
    buf_fini(&purges.prefixes);
    char bytes[sizeof index];
    return rc == 0 ? file_store(reg->dir, undo_marker_name, index_value(index, bytes), error) : rc;
}

int reg_undo_copies_erase(struct reg *reg, struct errmsg *error)
{
    if (reg_undo_copies_are_erased(reg)) {
        return 0;
    }
    if (pthread_rwlock_trywrlock(&reg->storage->copies_lock) != 0) {
        return err_set(error, E_BUSY, "a restore is using the undo copies");
    }
    const int rc = apply_purges_to_copies(reg, error);
    pthread_rwlock_unlock(&reg->storage->copies_lock);
    return rc;
}

/* A purge does not change expired versions, so they must be deleted before the rewrite. */
static int delete_expired_history(struct reg *reg, struct errmsg *error)
{
    bool more = true;
    for (bool first = true; more; first = false) {
        if (atomic_load(&reg->storage->leave)) {
            return err_set(error, E_CANCELED, "the server is stopping");
        }
        turn_take(&reg->turn);
        more = history_expire_for_erasure(reg, first);
        turn_give(&reg->turn);
    }
    return 0;
}

static int rewrite_data_file(struct reg *reg, uint64_t index, struct errmsg *error)
{
    const uint64_t start_ms = clock_mono_ms();
    int rc = delete_expired_history(reg, error);
    if (rc == 0) {
        rc = compact_erasing(reg, index, error);
    }
    if (rc == 0) {
        log_info("registry",
                 "Rewrote the state file to erase purged data: index=%" PRIu64 " ms=%" PRIu64,
                 index, clock_mono_ms() - start_ms);
    }
    return rc;
}

/* Make the rewritten file the checkpoint's file, and remove the remains of earlier files. The
 * caller holds durable_lock, so no state transfer replaces the file meanwhile. */
static int remove_old_files(struct reg *reg, uint64_t index, struct errmsg *error)
{
    struct storage_state *storage = reg->storage;
    if (!data_file_is_erased(reg, index)) {
        return err_set(error, E_BUSY, "a state transfer replaced the state file");
    }
    int rc = storage->durable.number == storage->number ? 0 : checkpoint_make(reg, error);
    if (rc == 0) {
        rc = undo_truncate(&storage->undo, error);
    }
    if (rc == 0) {
        rc = data_check_no_leftovers(reg->dir, storage->number, error);
    }
    return rc == 0 ? file_sync_dir(reg->dir, error) : rc;
}

int reg_erase(struct reg *reg, struct errmsg *error)
{
    struct storage_state *storage = reg->storage;
    struct reg_erasure request;
    reg_erasure(reg, &request);
    /* A copy that cannot be rewritten must not keep the data in the other files. */
    const int copies_rc = reg_undo_copies_erase(reg, error);
    int rc = copies_rc == E_BUSY || copies_rc == E_CANCELED ? copies_rc : 0;
    if (rc == 0 && !data_file_is_erased(reg, request.index)) {
        rc = rewrite_data_file(reg, request.index, error);
    }
    pthread_mutex_lock(&storage->durable_lock);
    if (rc == 0) {
        rc = remove_old_files(reg, request.index, error);
    }
    rc = rc == 0 ? copies_rc : rc;
    pthread_mutex_lock(&storage->erasure_lock);
    storage->erasure.error = rc;
    if (rc == 0) {
        storage->erasure.erased_index = request.index;
    }
    pthread_mutex_unlock(&storage->erasure_lock);
    pthread_mutex_unlock(&storage->durable_lock);
    return rc;
}
