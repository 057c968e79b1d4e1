/* The export finds versions as mvcc_lmdb.c does. For each row, it reads the entries of T_VERSIONS
 * backward, and follows the journal's deltas between two entries:
 *
 *     current row ─► delta ─► delta ─► entry ─► delta ─► entry ─► ... ─► the floor */
#include "registry/storage/mvcc_archive.h"

#include "registry/author.h"
#include "registry/storage/keys.h"
#include "registry/storage/mvcc_lmdb.h"
#include "registry/storage/tx_scan.h"

/* ---- Export ---- */

struct export_walk {
    struct tx *tx;
    const struct mvcc_export *export;
    struct mvcc_row row; /* the row that is being exported */
    bool stopped;
};

static void export_version(struct export_walk *walk,
                           uint64_t number,
                           bool existed,
                           struct slice value)
{
    const struct mvcc_version version = {walk->row.table, mvcc_short_key(walk->row.key), number,
                                         existed, value};
    walk->stopped = walk->stopped || !walk->export->version(walk->export->arg, &version);
}

/* Export the versions before @value that the journal has as deltas, back to the change @from. */
static void export_deltas(struct export_walk *walk, struct slice value, uint64_t from)
{
    char scratch[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct journal_item item;
    struct mvcc_stamps stamps = mvcc_stamps(walk->row.table, value);
    uint64_t newer = UINT64_MAX;
    while (!walk->stopped && stamps.modified > from && stamps.created < stamps.modified &&
           stamps.modified < newer &&
           journal_find_item(walk->tx, stamps.modified, walk->row, CHANGE_DELTA, &item)) {
        value = mvcc_apply(item.diff, item.size, value, scratch[steps++ % 2]);
        export_version(walk, stamps.modified, true, value);
        newer = stamps.modified;
        stamps = mvcc_stamps(walk->row.table, value);
    }
}

/* Export all versions of walk->row. If it @exists, @value is its current value. */
static void export_row(struct export_walk *walk, bool exists, struct slice value, bool has_versions)
{
    const struct mvcc_export *export = walk->export;
    struct mvcc_entry entry = {.number = UINT64_MAX};
    char scratch[MVCC_DIFF_MAX];
    if (exists && !export->stays(export->arg, walk->row.table, walk->row.key, value)) {
        export_version(walk, export->end, true, value);
    }
    for (bool more = true; more && !walk->stopped;) {
        more = has_versions && mvcc_entry_upto(walk->tx, walk->row, entry.number - 1, &entry) &&
               entry.number > export->floor;
        if (exists && mvcc_strategy(walk->row.table) == MVCC_RECORD) {
            export_deltas(walk, value, more ? entry.number : export->floor);
        }
        if (more) {
            exists = entry.value.p[0] != VERSION_ABSENT;
            value = mvcc_entry_value(walk->tx, &entry, scratch);
            export_version(walk, entry.number, exists, value);
        }
    }
}

/* Merge the current rows of @table with the rows that have entries in T_VERSIONS. */
static void export_table(struct export_walk *walk, enum table table)
{
    struct mvcc_entry entry;
    MDB_cursor *versions = mvcc_open(walk->tx, T_VERSIONS);
    struct tx_scan rows = tx_scan_begin(walk->tx, table, slice_of(NULL, 0));
    walk->row = (struct mvcc_row){.table = table};
    bool has_row = tx_scan_next(&rows);
    bool has_versions = mvcc_entry_seek(versions, walk->row, 0, &entry);
    while ((has_row || has_versions) && !walk->stopped) {
        const int order = !has_versions ? -1
                          : !has_row    ? 1
                                        : slice_cmp(mvcc_short_key(rows.key), entry.row.key);
        walk->row.key = order <= 0 ? rows.key : entry.row.key;
        export_row(walk, order <= 0, rows.value, order >= 0);
        if (order >= 0) {
            has_versions = mvcc_entry_seek(versions, walk->row, MVCC_NUMBER_MAX, &entry);
        }
        has_row = order <= 0 ? tx_scan_next(&rows) : has_row;
    }
    tx_scan_end(&rows);
    mdb_cursor_close(versions);
}

void mvcc_read_versions(struct tx *tx, const struct mvcc_export *export)
{
    struct export_walk walk = {.tx = tx, .export = export};
    for (enum table table = 0; table < TABLE_COUNT && !walk.stopped; table++) {
        if (mvcc_strategy(table) != MVCC_NONE) {
            export_table(&walk, table);
        }
    }
}

bool mvcc_read_journal(struct tx *tx, const struct mvcc_export *export)
{
    struct buf value = BUF_INIT;
    struct journal_row row;
    struct journal_item item;
    char key[8];
    bool accepted = true;
    const bool within = journal_at(tx, export->floor, &row) && row.last > export->floor;
    for (uint64_t from = within ? row.first : export->floor + 1;
         accepted && journal_from(tx, from, &row); from = row.first + 1) {
        buf_reset(&value);
        journal_put_head(&value, &row);
        while (journal_item_next(&row, &item)) {
            journal_put_item(&value, item.number - row.first, item.row,
                             item.change == CHANGE_DELTA ? CHANGE_UPDATED : item.change);
        }
        mvcc_require_memory(buf_ok(&value));
        accepted = export->journal(export->arg, journal_key(key, row.first), buf_slice(&value));
    }
    buf_fini(&value);
    return accepted;
}

/* ---- Import ---- */

static bool item_is_valid(uint8_t table, uint8_t change, struct slice key)
{
    struct reg_author author;
    return table == (uint8_t)AUTHOR_TABLE
               ? reg_author_decode(key, &author) == 0
               : table < TABLE_COUNT && change != CHANGE_DELTA && change <= CHANGE_DELETED &&
                     key.len > 0 && key.len <= KEY_SIZE;
}

bool mvcc_journal_is_valid(struct slice key, struct slice value, uint64_t end)
{
    struct rd at = rd_of(key);
    struct journal_row row;
    const uint64_t first = __builtin_bswap64(rd_u64(&at));
    bool valid = rd_done(&at) && first > 0 && first <= end && journal_decode(first, value, &row) &&
                 row.ms >= 0 && row.ms <= MVCC_MS_MAX && row.last - first <= end - first;
    for (struct rd *in = &row.items; valid && rd_left(in) > 0;) {
        const uint16_t offset = rd_u16(in);
        const uint8_t table = rd_u8(in);
        const uint8_t change = rd_u8(in);
        const struct slice row_key = rd_raw(in, rd_u16(in));
        valid = rd_ok(in) && offset <= row.last - first && item_is_valid(table, change, row_key);
    }
    return valid;
}

/* Write the collected versions, oldest first. */
static void group_write(struct tx *tx, struct mvcc_group *group)
{
    mvcc_require_memory(buf_ok(&group->rows));
    while (group->offsets.len > 0) {
        const size_t offset = group->offsets.items[--group->offsets.len];
        struct rd in = rd_of(slice_from(buf_slice(&group->rows), offset));
        const struct slice key = rd_bytes(&in);
        tx_put(tx, T_VERSIONS, key, rd_bytes(&in));
    }
    buf_reset(&group->rows);
    group->last.key = slice_of(NULL, 0);
}

/* Append @version, as a delta from the latest full version if that is smaller. */
static void group_add(struct tx *tx, struct mvcc_group *group, const struct mvcc_version *version)
{
    struct mvcc_key key;
    char storage[MVCC_DELTA_SIZE_MAX];
    struct slice delta = {NULL, 0};
    mvcc_require_memory(buf_ok(&group->rows) && vector_push(&group->offsets, &group->rows.len));
    if (version->existed && group->since > 0 && group->since < FULL_VERSION_INTERVAL - 1) {
        const struct slice base = slice_of(group->rows.p + group->base, group->base_size);
        delta = mvcc_diff(&tx->t->lz4, version->value, base, storage);
    }
    const struct mvcc_row row = {version->table, version->key};
    buf_put_bytes(&group->rows, mvcc_key(&key, row, version->number));
    if (delta.len > 0 && delta.len + 2 < version->value.len) {
        buf_put_u32(&group->rows, (uint32_t)delta.len + 3);
        buf_put_u8(&group->rows, VERSION_DELTA);
        buf_put_u16(&group->rows, (uint16_t)version->value.len);
        buf_add_slice(&group->rows, delta);
    } else {
        buf_put_u32(&group->rows, (uint32_t)version->value.len + 1);
        buf_put_u8(&group->rows, version->existed ? VERSION_FULL : VERSION_ABSENT);
        if (version->existed) {
            group->base = group->rows.len;
            group->base_size = version->value.len;
            group->since = 0;
        }
        buf_add_slice(&group->rows, version->value);
    }
    group->since += version->existed || group->since > 0;
    group->last = *version;
}

void mvcc_put_version(struct tx *tx, struct mvcc_group *group, const struct mvcc_version *version)
{
    const struct mvcc_row row = {version->table, version->key};
    struct mvcc_entry older;
    const bool same =
        group->last.table == version->table && slice_eq(group->last.key, version->key);
    if (!same) {
        group_write(tx, group);
        group->since = 0;
    }
    /* Only a crafted snapshot has versions out of order. Skip them, because they could replace
     * the base of a stored delta. */
    if (same ? version->number < group->last.number
             : !mvcc_entry_upto(tx, row, version->number, &older)) {
        group_add(tx, group, version);
    }
}

void mvcc_group_end(struct tx *tx, struct mvcc_group *group)
{
    group_write(tx, group);
    buf_fini(&group->rows);
    vector_fini(&group->offsets);
}

void mvcc_mark_absent(struct tx *tx, struct mvcc_row row, uint64_t number)
{
    if (mvcc_last_version(tx, row, number) != number) {
        mvcc_store(tx, row, number, NULL);
    }
}

void mvcc_restart(struct tx *tx, uint64_t number, int64_t ms)
{
    struct mvcc_pending *pending = &tx->t->history;
    const struct slice author = pending->by;
    mvcc_tail_drop(tx);
    mvcc_pending_fini(pending);
    *pending = (struct mvcc_pending){.rows = BUF_INIT};
    tx_history_begin(tx, number, ms, author);
}
