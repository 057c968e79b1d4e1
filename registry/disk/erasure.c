/* Three records track an erasure:
 *
 *     T_META "erasure"    u64 index, u64 Raft index of the newest purge
 *     T_META "erased"     u64 index up to which this data file contains no purged data
 *     file "erased-undo"  u64 index up to which the undo copies of restores were deleted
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
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/disk/storage_private.h"
#include "registry/history/history_writer.h"
#include "registry/snapshot/restore_options.h"

static const struct slice request_key = {"erasure", 7};
static const struct slice erased_key = {"erased", 6};
static const char undo_marker_name[] = "erased-undo";

static struct rd read_erasure_row(struct tx *tx, struct slice key)
{
    struct slice value;
    return rd_of(tx_get(tx, T_META, key, &value) ? value : SLICE_LIT(""));
}

void reg_erasure(struct reg *reg, struct reg_erasure *out)
{
    pthread_mutex_lock(&reg->storage->erasure_lock);
    *out = reg->storage->erasure;
    pthread_mutex_unlock(&reg->storage->erasure_lock);
}

uint64_t reg_purged_index(struct reg_reader *reader)
{
    struct rd row = read_erasure_row(reader->tx, request_key);
    return rd_u64(&row);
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
    tx_put(reg->tx, T_META, request_key, buf_slice(&reg->scratch));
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
    struct rd row = read_erasure_row(tx, request_key);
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
    struct rd row = read_erasure_row(tx, erased_key);
    const bool erased = rd_u64(&row) >= index;
    tx_read_free(tx);
    return erased;
}

static int delete_snapshots_in(const char *path, struct errmsg *error)
{
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return errno == ENOENT ? 0 : file_fail(error, "list", path);
    }
    int rc = 0;
    for (const struct dirent *entry; rc == 0 && (entry = readdir(dir)) != NULL;) {
        if (strstr(entry->d_name, ".snap") == NULL) {
            continue;
        }
        char file[FILE_PATH_SIZE];
        rc = file_join(file, path, entry->d_name, error);
        if (rc != 0) {
            break;
        }
        if (unlink(file) == 0) {
            log_warn("registry", "Deleted the undo copy of a restore because of a purge: file=%s",
                     entry->d_name);
        } else if (errno != ENOENT) {
            rc = file_fail(error, "delete", file);
        }
    }
    (void)closedir(dir); /* only read */
    return rc == 0 ? file_sync_dir(path, error) : rc;
}

/* Delete the undo copies once for the purge at @index. Copies of later restores are kept. */
static int delete_undo_copies(struct reg *reg, uint64_t index, struct errmsg *error)
{
    char path[FILE_PATH_SIZE + sizeof RESTORE_UNDO_FOLDER];
    char bytes[sizeof index];
    size_t size = 0;
    if (file_load(reg->dir, undo_marker_name, bytes, sizeof bytes, &size, NULL) == 0) {
        struct rd marker = rd_of(slice_of(bytes, size));
        if (rd_u64(&marker) == index) {
            return 0;
        }
    }
    reg_restore_undo_dir(reg, path, sizeof path);
    const int rc = delete_snapshots_in(path, error);
    return rc == 0 ? file_store(reg->dir, undo_marker_name, index_value(index, bytes), error) : rc;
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
    int rc = delete_undo_copies(reg, request.index, error);
    if (rc == 0 && !data_file_is_erased(reg, request.index)) {
        rc = rewrite_data_file(reg, request.index, error);
    }
    pthread_mutex_lock(&storage->durable_lock);
    if (rc == 0) {
        rc = remove_old_files(reg, request.index, error);
    }
    pthread_mutex_lock(&storage->erasure_lock);
    storage->erasure.error = rc;
    if (rc == 0) {
        storage->erasure.erased_index = request.index;
    }
    pthread_mutex_unlock(&storage->erasure_lock);
    pthread_mutex_unlock(&storage->durable_lock);
    return rc;
}
