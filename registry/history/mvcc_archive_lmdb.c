/* The export finds versions as mvcc_lmdb.c does. For each row, it reads the entries of T_VERSIONS
 * backward, and follows the journal's deltas between two entries:
 *
 *     current row ─► delta ─► delta ─► entry ─► delta ─► entry ─► ... ─► the floor */
#include "registry/history/mvcc_archive.h"

#include <string.h>

#include "base/log/log.h"
#include "registry/history/author.h"
#include "registry/history/mvcc_lmdb.h"
#include "registry/storage/keys.h"

struct slice mvcc_row_key(struct slice key)
{
    return mvcc_short_key(key);
}

/* ---- Export ---- */

struct export_walk {
    struct tx *tx;
    const struct mvcc_export *export;
    enum table table;
    MDB_cursor *rows;     /* over the table */
    MDB_cursor *versions; /* over T_VERSIONS */
    bool stopped;
};

static void export_version(struct export_walk *walk,
                           struct slice key,
                           uint64_t number,
                           bool existed,
                           struct slice value)
{
    const struct mvcc_version version = {walk->table, mvcc_short_key(key), number, existed, value};
    walk->stopped = walk->stopped || !walk->export->version(walk->export->arg, &version);
}

/* Export the versions before @value that the journal has as deltas, back to the change @from. */
static void export_deltas(struct export_walk *walk,
                          struct slice key,
                          struct slice value,
                          uint64_t from)
{
    char scratch[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct mvcc_item item;
    struct mvcc_stamps stamps = mvcc_stamps(walk->table, value);
    uint64_t newer = UINT64_MAX;
    while (!walk->stopped && stamps.modified > from && stamps.created < stamps.modified &&
           stamps.modified < newer &&
           mvcc_item_find(walk->tx, stamps.modified, walk->table, key, &item)) {
        value = mvcc_apply(&item, value, scratch[steps++ % 2]);
        export_version(walk, key, stamps.modified, true, value);
        newer = stamps.modified;
        stamps = mvcc_stamps(walk->table, value);
    }
}

/* Move to the previous entry of the row @key. @positioned is false past the end of T_VERSIONS. */
static bool previous_entry(struct export_walk *walk,
                           struct slice key,
                           bool positioned,
                           struct mvcc_entry *entry)
{
    const MDB_cursor_op op = positioned ? MDB_PREV : MDB_LAST;
    return mvcc_entry_at(walk->versions, (MDB_val){0, NULL}, op, entry) &&
           entry->table == walk->table && slice_eq(entry->key, mvcc_short_key(key)) &&
           entry->number > walk->export->floor;
}

/* Export all versions of a row. @current is its value, or NULL if it was deleted. */
static void export_row(struct export_walk *walk,
                       struct slice key,
                       const struct slice *current,
                       bool has_versions)
{
    struct mvcc_entry entry;
    char scratch[MVCC_DIFF_MAX];
    struct slice value = current != NULL ? *current : slice_of(NULL, 0);
    bool exists = current != NULL;
    if (exists && !walk->export->stays(walk->export->arg, walk->table, key, value)) {
        export_version(walk, key, walk->export->end, true, value);
    }
    bool more =
        has_versions && mvcc_entry_seek(walk->versions, walk->table, key, MVCC_NUMBER_MAX, &entry);
    do {
        more = has_versions && previous_entry(walk, key, more, &entry);
        if (exists && mvcc_strategy(walk->table) == MVCC_RECORD) {
            export_deltas(walk, key, value, more ? entry.number : walk->export->floor);
        }
        if (more) {
            exists = entry.value.p[0] != VERSION_ABSENT;
            value = mvcc_entry_value(walk->tx, &entry, scratch);
            export_version(walk, key, entry.number, exists, value);
        }
    } while (more && !walk->stopped);
}

static bool read_export_row(const struct export_walk *walk,
                            MDB_cursor_op op,
                            struct slice *key,
                            struct slice *value)
{
    MDB_val k;
    MDB_val v;
    const int rc = mdb_cursor_get(walk->rows, &k, &v, op);
    if (rc == MDB_NOTFOUND) {
        return false;
    }
    tables_must(rc, "read (cursor)");
    *key = slice_of(k.mv_data, k.mv_size);
    *value = slice_of(v.mv_data, v.mv_size);
    return true;
}

/* Merge the current rows of the table with the rows that have entries in T_VERSIONS. */
static void export_table(struct export_walk *walk)
{
    struct mvcc_entry entry;
    struct slice key;
    struct slice value;
    bool has_row = read_export_row(walk, MDB_FIRST, &key, &value);
    bool has_versions =
        mvcc_entry_seek(walk->versions, walk->table, slice_of(NULL, 0), 0, &entry) &&
        entry.table == walk->table;
    while ((has_row || has_versions) && !walk->stopped) {
        const int order = !has_versions ? -1
                          : !has_row    ? 1
                                        : slice_cmp(mvcc_short_key(key), entry.key);
        const struct slice at = order <= 0 ? key : entry.key;
        export_row(walk, at, order <= 0 ? &value : NULL, order >= 0);
        if (order >= 0) {
            has_versions =
                mvcc_entry_seek(walk->versions, walk->table, at, MVCC_NUMBER_MAX, &entry) &&
                entry.table == walk->table;
        }
        if (order <= 0) {
            has_row = read_export_row(walk, MDB_NEXT, &key, &value);
        }
    }
}

void mvcc_read_versions(struct tx *tx, const struct mvcc_export *export)
{
    struct export_walk walk = {.tx = tx, .export = export, .versions = mvcc_open(tx, T_VERSIONS)};
    for (enum table table = 0; table < TABLE_COUNT && !walk.stopped; table++) {
        if (mvcc_strategy(table) != MVCC_NONE) {
            walk.table = table;
            walk.rows = mvcc_open(tx, table);
            export_table(&walk);
            mdb_cursor_close(walk.rows);
        }
    }
    mdb_cursor_close(walk.versions);
}

/* Export a journal row without its deltas. */
static void export_journal_row(struct export_walk *walk,
                               const struct mvcc_moment *row,
                               struct rd *items)
{
    struct buf b = BUF_INIT;
    struct mvcc_item item;
    char at[8];
    mvcc_journal_head(&b, row);
    while (mvcc_items_next(items, &item)) {
        const uint8_t change = item.change == CHANGE_DELTA ? CHANGE_UPDATED : item.change;
        mvcc_item_put(&b, item.offset, (uint8_t)item.table, change, item.key);
    }
    if (!buf_ok(&b)) {
        log_fatal("registry", "Out of memory for the history journal");
    }
    walk->stopped =
        !walk->export->journal(walk->export->arg, mvcc_journal_key(at, row->first), buf_slice(&b));
    buf_fini(&b);
}

bool mvcc_read_journal(struct tx *tx, const struct mvcc_export *export)
{
    struct export_walk walk = {.tx = tx, .export = export};
    struct mvcc_moment row;
    struct rd items;
    const bool within = mvcc_items(tx, export->floor, &row, &items) && row.last > export->floor;
    uint64_t from = within ? row.first : export->floor + 1;
    while (!walk.stopped && mvcc_items_from(tx, from, &row, &items)) {
        export_journal_row(&walk, &row, &items);
        from = row.first + 1;
    }
    return !walk.stopped;
}

/* ---- Import ---- */

static bool item_is_valid(uint8_t table, uint8_t change, struct slice key)
{
    struct reg_author author;
    return table == MVCC_AUTHOR
               ? reg_author_decode(key, &author) == 0
               : table < TABLE_COUNT && change != CHANGE_DELTA && change <= CHANGE_DELETED &&
                     key.len > 0 && key.len <= KEY_SIZE;
}

bool mvcc_journal_is_valid(struct slice key, struct slice value, uint64_t end)
{
    struct rd at = rd_of(key);
    const uint64_t first = __builtin_bswap64(rd_u64(&at));
    struct rd in = rd_of(value);
    const uint8_t version = rd_u8(&in);
    const uint64_t ms = rd_u64(&in);
    const uint16_t last = rd_u16(&in);
    bool valid = rd_done(&at) && first > 0 && version == JOURNAL_VERSION && ms <= MVCC_MS_MAX &&
                 first <= end && last <= end - first;
    while (valid && rd_left(&in) > 0) {
        const uint16_t offset = rd_u16(&in);
        const uint8_t table = rd_u8(&in);
        const uint8_t change = rd_u8(&in);
        const struct slice row = rd_raw(&in, rd_u16(&in));
        valid = rd_ok(&in) && offset <= last && item_is_valid(table, change, row);
    }
    return valid && rd_done(&in);
}

/* Return whether the row already has this version or an older one. */
static bool is_out_of_order(struct tx *tx, const struct mvcc_version *version)
{
    struct mvcc_entry entry;
    MDB_cursor *c = mvcc_open(tx, T_VERSIONS);
    bool more = mvcc_entry_seek(c, version->table, version->key, version->number, &entry);
    bool found = more && entry.table == version->table && slice_eq(entry.key, version->key) &&
                 entry.number == version->number;
    more = mvcc_entry_at(c, (MDB_val){0, NULL}, more ? MDB_PREV : MDB_LAST, &entry);
    found = found || (more && entry.table == version->table && slice_eq(entry.key, version->key));
    mdb_cursor_close(c);
    return found;
}

/* Write the collected versions, oldest first. */
static void group_write(struct tx *tx, struct mvcc_group *group)
{
    if (!buf_ok(&group->rows) || !buf_ok(&group->offsets)) {
        log_fatal("registry", "Out of memory for history rows: bytes=%zu", group->rows.len);
    }
    while (group->offsets.len > 0) {
        size_t at;
        group->offsets.len -= sizeof at;
        memcpy(&at, group->offsets.p + group->offsets.len, sizeof at);
        struct rd in = rd_of(slice_of(group->rows.p + at, group->rows.len - at));
        const struct slice key = rd_bytes(&in);
        tx_put(tx, T_VERSIONS, key, rd_bytes(&in));
    }
    buf_reset(&group->rows);
    group->last.key = slice_of(NULL, 0);
}

/* Append @value as a delta from the latest full version. Returns false if it must be stored in
 * full. */
static bool group_add_delta(struct mvcc_group *group, struct slice value)
{
    char delta[MVCC_DELTA_SIZE_MAX];
    if (group->since == 0 || group->since >= FULL_VERSION_INTERVAL - 1 ||
        value.len > MVCC_DIFF_MAX || group->base_size > MVCC_DIFF_MAX || !buf_ok(&group->rows)) {
        return false;
    }
    const int n = mvcc_diff(value, slice_of(group->rows.p + group->base, group->base_size), delta,
                            sizeof delta);
    if (n <= 0 || (size_t)n + 2 >= value.len) {
        return false;
    }
    buf_put_u32(&group->rows, (uint32_t)n + 3);
    buf_put_u8(&group->rows, VERSION_DELTA);
    buf_put_u16(&group->rows, (uint16_t)value.len);
    buf_add(&group->rows, delta, (size_t)n);
    return true;
}

static void group_add(struct mvcc_group *group, const struct mvcc_version *version)
{
    struct mvcc_key k;
    const size_t at = group->rows.len;
    mvcc_key(&k, version->table, version->key, version->number);
    buf_add(&group->offsets, &at, sizeof at);
    buf_put_bytes(&group->rows, slice_of(k.p, k.len));
    if (!version->existed || !group_add_delta(group, version->value)) {
        buf_put_u32(&group->rows, (uint32_t)version->value.len + 1);
        buf_put_u8(&group->rows, version->existed ? VERSION_FULL : VERSION_ABSENT);
        buf_add_slice(&group->rows, version->value);
        if (version->existed) {
            group->base = group->rows.len - version->value.len;
            group->base_size = version->value.len;
            group->since = 0;
        }
    }
    group->since += version->existed || group->since > 0;
    group->last = *version;
}

void mvcc_put_version(struct tx *tx, struct mvcc_group *group, const struct mvcc_version *version)
{
    const bool same =
        group->last.table == version->table && slice_eq(group->last.key, version->key);
    if (!same) {
        group_write(tx, group);
        group->since = 0;
    }
    /* Only a crafted snapshot has versions out of order. Skip them, because they could replace
     * the base of a stored delta. */
    if (same ? version->number < group->last.number : !is_out_of_order(tx, version)) {
        group_add(group, version);
    }
}

void mvcc_group_end(struct tx *tx, struct mvcc_group *group)
{
    group_write(tx, group);
    buf_fini(&group->rows);
    buf_fini(&group->offsets);
}

void mvcc_mark_absent(struct tx *tx, enum table table, struct slice key, uint64_t number)
{
    const char absent = VERSION_ABSENT;
    struct mvcc_key k;
    struct slice existing;
    mvcc_key(&k, table, key, number);
    if (!tx_get(tx, T_VERSIONS, slice_of(k.p, k.len), &existing)) {
        tx_put(tx, T_VERSIONS, slice_of(k.p, k.len), slice_of(&absent, 1));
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
