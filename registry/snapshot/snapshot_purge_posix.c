/* An archive states its size before its rows, so the file is read twice: once to measure the
 * result, and once to write it. A purged key is omitted from the state. Its versions in the
 * snapshot's history stay, marked as in history_purge.h. */
#include "registry/snapshot/snapshot_purge.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "registry/history/history_purge.h"
#include "registry/history/purge_list.h"
#include "registry/routes/route_publish.h"
#include "registry/snapshot/snapshot_file.h"
#include "registry/snapshot/snapshot_past.h"
#include "registry/storage/files.h"

enum { CHUNK_SIZE = 64 * 1024 };

struct rewrite {
    const struct snapshot_purges *purges;
    const char *path;
    int fd;
    struct state_header header;
    struct buf record;  /* a record without its purged data */
    struct buf version; /* the row of history that contains it */
    struct buf out;     /* the bytes of state.bin that are not written yet */
    uint64_t rows;
    uint64_t size; /* of state.bin */
    bool has_changes;
    struct archive_writer *writer; /* NULL during the first reading */
    struct snapshot_file *file;
};

static uint64_t purge_hash(const struct snapshot_purges *purges, struct mvcc_row row)
{
    return hash64(purges->seed + row.table, mvcc_short_key(row.key));
}

static void add_newest(struct snapshot_purges *purges, struct mvcc_row row, uint64_t index)
{
    const uint64_t hash = purge_hash(purges, row);
    const uint64_t *known = hash_map_find(&purges->indexes, hash);
    if (known == NULL || *known < index) {
        (void)hash_map_put(&purges->indexes, hash, index); /* it sets `failed` */
    }
}

void snapshot_purges_add(struct snapshot_purges *purges, struct mvcc_row row, uint64_t index)
{
    struct slice service;
    struct slice id;
    if (row.table == PURGED_PREFIX) {
        buf_put_u64(&purges->prefixes, index);
        buf_put_bytes(&purges->prefixes, row.key);
        return;
    }
    add_newest(purges, row, index);
    if (row.table == T_KV && route_key_split(row.key, &service, &id) && id.len > 0) {
        struct key key;
        add_newest(purges, (struct mvcc_row){T_ROUTES, key_set_prefix(&key, service)}, index);
    }
}

static bool was_purged(const struct rewrite *rewrite, struct mvcc_row row)
{
    const uint64_t *index =
        hash_map_find(&rewrite->purges->indexes, purge_hash(rewrite->purges, row));
    return index != NULL && *index > rewrite->header.index;
}

/* Return whether @name is below a purged prefix. With @is_folder, a prefix below @name suffices. */
static bool has_purged_prefix(const struct rewrite *rewrite, struct slice name, bool is_folder)
{
    for (struct rd list = rd_of(buf_slice(&rewrite->purges->prefixes)); rd_left(&list) > 0;) {
        const uint64_t index = rd_u64(&list);
        const struct slice prefix = rd_bytes(&list);
        if (index > rewrite->header.index &&
            (slice_starts(name, prefix) || (is_folder && slice_starts(prefix, name)))) {
            return true;
        }
    }
    return false;
}

/* Return whether @row, which has the valid @record, was purged by its name or by a prefix. */
static bool record_was_purged(const struct rewrite *rewrite,
                              struct mvcc_row row,
                              struct slice record)
{
    struct reg_kv kv;
    return was_purged(rewrite, row) || (row.table == T_KV && reg_kv_decode(record, &kv) == 0 &&
                                        has_purged_prefix(rewrite, kv.key, false));
}

/* Return whether @version is a route, or a route's error, that a purged key may have defined. It
 * covers all keys of the service's routes. */
static bool is_purged_route(const struct rewrite *rewrite, const struct mvcc_version *version)
{
    struct reg_route route;
    struct reg_route_error error;
    struct key key;
    struct slice service;
    if (version->table == T_ROUTES && reg_route_decode(version->value, &route) == 0 &&
        route.source == ROUTE_KV) {
        service = route.service;
    } else if (version->table == T_ROUTE_ERRORS &&
               reg_route_error_decode(version->value, &error) == 0 &&
               slice_starts(error.where, SLICE_LIT("KV "))) {
        service = error.service;
    } else {
        return false;
    }
    char folder[KEY_SIZE];
    (void)snprintf(folder, sizeof folder, "routes/%.*s/", SLICE_ARGS(service));
    return was_purged(rewrite, (struct mvcc_row){T_ROUTES, key_set_prefix(&key, service)}) ||
           has_purged_prefix(rewrite, slice_str(folder), true); /* truncation only matches more */
}

/* Return whether the cluster still has the value or description of @record, which is valid. */
static bool is_current(const struct rewrite *rewrite, struct mvcc_row row, struct slice record)
{
    struct slice current;
    return tx_get(rewrite->purges->tx, row.table, row.key, &current) &&
           slice_eq(history_purged_part(row.table, current),
                    history_purged_part(row.table, record));
}

/* Return the replacement for @value, a valid row of the snapshot's history. */
static struct slice purge_version(struct rewrite *rewrite, struct slice value)
{
    struct mvcc_version version;
    if (!snapshot_version_decode(value, &version) || !version.existed) {
        return value;
    }
    if (is_purged_route(rewrite, &version)) {
        version.existed = false;
        version.value = slice_of(NULL, 0);
    } else if (version.table != T_ROUTES &&
               record_was_purged(rewrite, (struct mvcc_row){version.table, version.key},
                                 version.value) &&
               history_purge_record(version.table, version.value, &rewrite->record)) {
        version.value = buf_slice(&rewrite->record);
    } else {
        return value;
    }
    rewrite->has_changes = true;
    snapshot_version_encode(&rewrite->version, &version);
    return buf_slice(&rewrite->version);
}

static int flush_rows(struct rewrite *rewrite)
{
    if (!buf_ok(&rewrite->out) || !buf_ok(&rewrite->record) || !buf_ok(&rewrite->version)) {
        return E_NOMEM;
    }
    if (rewrite->writer != NULL) {
        archive_writer_state(rewrite->writer, buf_slice(&rewrite->out));
    }
    rewrite->size += rewrite->out.len;
    buf_reset(&rewrite->out);
    return 0;
}

static int rewrite_header(void *arg, const struct state_header *header, struct slice body)
{
    struct rewrite *rewrite = arg;
    (void)body;
    rewrite->header = *header;
    state_put_header(&rewrite->out, header);
    return reg_snapshot_check_header(header, NULL);
}

static int rewrite_row(void *arg, unsigned position, struct slice key, struct slice value)
{
    struct rewrite *rewrite = arg;
    const char *name = rewrite->header.tables[position - 1];
    struct mvcc_row row = {.key = key};
    if (!table_of_name(name, &row.table) || reg_snapshot_check_row(name, key, value) != 0) {
        return E_CORRUPT;
    }
    buf_reset(&rewrite->record);
    buf_reset(&rewrite->version);
    if (row.table == T_VERSIONS) {
        value = purge_version(rewrite, value);
    } else if (record_was_purged(rewrite, row, value) && !is_current(rewrite, row, value) &&
               history_purge_record(row.table, value, &rewrite->record)) {
        rewrite->has_changes = true;
        if (row.table == T_KV) {
            return 0;
        }
        value = buf_slice(&rewrite->record);
    }
    state_put_row(&rewrite->out, position, key, value);
    rewrite->rows++;
    return flush_rows(rewrite);
}

/* Pass all rows of the file through rewrite_row(). */
static int rewrite_rows(struct rewrite *rewrite, struct archive_meta *meta, struct errmsg *error)
{
    const struct state_visitor visitor = {rewrite_header, rewrite_row, rewrite};
    struct archive_reader *reader = archive_reader_new(&visitor, UINT64_MAX);
    char chunk[CHUNK_SIZE];
    uint64_t rows;
    int rc = reader != NULL ? 0 : err_set(error, E_NOMEM, "%s", err_text(E_NOMEM));
    rewrite->rows = rewrite->size = 0;
    for (off_t offset = 0, n = 1; rc == 0 && n > 0; offset += n) {
        n = pread(rewrite->fd, chunk, sizeof chunk, offset);
        if (n < 0) {
            rc = file_fail(error, "read", rewrite->path);
        } else if (atomic_load(rewrite->purges->cancel)) {
            rc = err_set(error, E_CANCELED, "the server is stopping");
        } else {
            rc = n > 0 ? archive_reader_feed(reader, slice_of(chunk, (size_t)n), error)
                       : archive_reader_end(reader, meta, &rows, error);
        }
    }
    archive_reader_free(reader);
    state_put_end(&rewrite->out, rewrite->rows);
    if (rc == 0 && flush_rows(rewrite) != 0) {
        rc = err_set(error, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return rc;
}

static int rewrite_write(void *arg, struct slice bytes)
{
    const struct rewrite *rewrite = arg;
    return snapshot_file_add(rewrite->file, bytes, NULL);
}

/* Write the result that the first reading has measured, and replace the file with it. */
static int rewrite_and_replace(struct rewrite *rewrite,
                               struct archive_meta *meta,
                               struct errmsg *error)
{
    if (reg_spool_room(rewrite->fd) < (uint64_t)lseek(rewrite->fd, 0, SEEK_END)) {
        return err_set(error, E_NOSPACE, "the disk has no space to rewrite %s", rewrite->path);
    }
    const struct archive_sink sink = {rewrite_write, rewrite};
    rewrite->writer = archive_writer_new(&sink, clock_wall_ns() / 1000000000);
    if (rewrite->writer == NULL) {
        return err_set(error, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int rc = snapshot_file_open(&rewrite->file, rewrite->path, error);
    if (rc == 0) {
        meta->size = rewrite->size;
        archive_writer_meta(rewrite->writer, meta, "", ""); /* a restore ignores the server */
        rc = rewrite_rows(rewrite, meta, error);
    }
    const int end_rc = rc == 0 ? archive_writer_end(rewrite->writer) : 0;
    if (end_rc != 0) {
        rc = err_set(error, end_rc, "cannot rewrite %s: %s", rewrite->path, err_text(end_rc));
    }
    archive_writer_free(rewrite->writer);
    if (rc != 0) {
        snapshot_file_drop(rewrite->file);
        return rc;
    }
    return snapshot_file_keep(rewrite->file, meta, error);
}

int snapshot_purge_file(const struct snapshot_purges *purges,
                        const char *path,
                        struct errmsg *error)
{
    struct rewrite rewrite = {.purges = purges, .path = path};
    struct archive_meta meta;
    if (purges->indexes.failed || !buf_ok(&purges->prefixes)) {
        return err_set(error, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    rewrite.fd = open(path, O_RDONLY | O_CLOEXEC);
    if (rewrite.fd < 0) {
        return file_fail(error, "open", path);
    }
    int rc = rewrite_rows(&rewrite, &meta, error);
    if (rc == 0 && rewrite.has_changes) {
        rc = rewrite_and_replace(&rewrite, &meta, error);
    }
    (void)close(rewrite.fd); /* only read */
    buf_fini(&rewrite.record);
    buf_fini(&rewrite.version);
    buf_fini(&rewrite.out);
    return rc;
}
