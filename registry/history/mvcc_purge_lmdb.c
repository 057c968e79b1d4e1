/* A version is stored in T_VERSIONS, in the journal as a diff against the next version, or in both.
 * Erasing a version breaks the diff of its predecessor, so each step does this:
 *
 *     the predecessor   is stored in full in T_VERSIONS, and its diff leaves the journal
 *     the version       is replaced in T_VERSIONS, and its diff leaves the journal
 *
 * After the first step, the next version to erase is therefore always in T_VERSIONS. The walk does
 * not follow modification indexes, because a restore or the end of a session can write a row with
 * an index older than the change itself. */
#include "registry/history/mvcc_purge.h"

#include <errno.h>

#include "registry/history/mvcc_lmdb.h"

static const MDB_val no_key = {0, NULL};

static bool is_of_row(const struct mvcc_purge *purge, const struct mvcc_entry *entry)
{
    return entry->table == purge->table && slice_eq(entry->key, mvcc_short_key(purge->key));
}

/* Move @cursor back to the previous version in T_VERSIONS. With @from, start at that index. */
static bool previous_version(const struct mvcc_purge *purge,
                             MDB_cursor *cursor,
                             uint64_t from,
                             struct mvcc_entry *entry)
{
    const uint64_t after = (from < MVCC_NUMBER_MAX ? from : MVCC_NUMBER_MAX) + 1;
    const bool positioned =
        from == 0 || mvcc_entry_seek(cursor, purge->table, purge->key, after, entry);
    MDB_cursor_op op = positioned ? MDB_PREV : MDB_LAST;
    while (mvcc_entry_at(cursor, no_key, op, entry) && is_of_row(purge, entry)) {
        if (entry->value.p[0] != VERSION_ABSENT) {
            return entry->number > purge->floor;
        }
        op = MDB_PREV;
    }
    return false;
}

static void store_version(const struct mvcc_purge *purge, uint64_t index, struct slice value)
{
    struct mvcc_key key;
    struct buf row = BUF_INIT;
    mvcc_key(&key, purge->table, purge->key, index);
    buf_put_u8(&row, value.len > 0 ? VERSION_FULL : VERSION_ABSENT);
    buf_add_slice(&row, value);
    tables_must(buf_ok(&row) ? 0 : ENOMEM, "written (history)");
    tx_put(purge->tx, T_VERSIONS, slice_of(key.p, key.len), buf_slice(&row));
    buf_fini(&row);
}

/* Versions from a snapshot can be diffs against the next full version. Expand the diffs that depend
 * on the version at @index, or that a full version at @index would cut off from their base. */
static void expand_older_diffs(const struct mvcc_purge *purge, uint64_t index)
{
    struct mvcc_entry entry;
    uint64_t indexes[FULL_VERSION_INTERVAL];
    struct slice values[FULL_VERSION_INTERVAL];
    unsigned count = 0;
    struct mvcc_purge all = *purge;
    all.floor = 0; /* expired versions must stay decodable */
    MDB_cursor *cursor = mvcc_open(purge->tx, T_VERSIONS);
    bool more = previous_version(&all, cursor, index - 1, &entry);
    while (more && count < FULL_VERSION_INTERVAL && entry.value.p[0] == VERSION_DELTA) {
        char scratch[MVCC_DIFF_MAX];
        indexes[count] = entry.number;
        values[count++] = mvcc_value_new(purge->tx, mvcc_entry_value(purge->tx, &entry, scratch));
        more = previous_version(&all, cursor, 0, &entry);
    }
    mdb_cursor_close(cursor);
    while (count-- > 0) {
        store_version(purge, indexes[count], values[count]);
    }
}

/* Rewrite the journal item of the change @index without its diff. */
static void remove_journal_diff(const struct mvcc_purge *purge, uint64_t index)
{
    struct mvcc_moment row = {.first = index + 1};
    struct mvcc_item item;
    struct rd items;
    while (mvcc_items(purge->tx, row.first - 1, &row, &items) && row.last >= index) {
        const char *start = items.p;
        for (const char *at = start; mvcc_items_next(&items, &item); at = items.p) {
            if (row.first + item.offset != index || item.table != purge->table ||
                item.change != CHANGE_DELTA || !slice_eq(item.key, purge->key)) {
                continue;
            }
            char key[8];
            struct buf value = BUF_INIT;
            mvcc_journal_head(&value, &row);
            buf_add(&value, start, (size_t)(at - start));
            mvcc_item_put(&value, item.offset, (uint8_t)item.table, CHANGE_UPDATED, item.key);
            buf_add(&value, items.p, rd_left(&items));
            tables_must(buf_ok(&value) ? 0 : ENOMEM, "written (journal)");
            tx_put(purge->tx, T_JOURNAL, mvcc_journal_key(key, row.first), buf_slice(&value));
            buf_fini(&value);
            return;
        }
    }
}

bool mvcc_purge_read(const struct mvcc_purge *purge, uint64_t index, struct slice *value)
{
    const uint64_t saved = purge->tx->at;
    purge->tx->at = index < MVCC_NUMBER_MAX ? index : MVCC_NUMBER_MAX;
    const bool exists = mvcc_get(purge->tx, purge->table, purge->key, value);
    purge->tx->at = saved;
    return exists;
}

/* Return the change that turned the previous version into the row as of @index, if the journal has
 * that version as a diff. Otherwise return 0. */
static uint64_t newest_diff(const struct mvcc_purge *purge, uint64_t index)
{
    struct slice value;
    struct mvcc_item item;
    if (mvcc_strategy(purge->table) != MVCC_RECORD || !mvcc_purge_read(purge, index, &value)) {
        return 0;
    }
    const uint64_t modified = mvcc_stamps(purge->table, value).modified;
    const bool found = modified > purge->floor && modified <= index &&
                       mvcc_item_find(purge->tx, modified, purge->table, purge->key, &item);
    return found ? modified : 0;
}

/* Move the version before the row as of @index from the journal to T_VERSIONS. */
static void store_predecessor(const struct mvcc_purge *purge, uint64_t index)
{
    struct slice value;
    const uint64_t ended = newest_diff(purge, index);
    if (ended != 0 && mvcc_purge_read(purge, ended - 1, &value)) {
        value = mvcc_value_new(purge->tx, value); /* writes move the mapped bytes */
        expand_older_diffs(purge, ended);
        store_version(purge, ended, value);
        remove_journal_diff(purge, ended);
    }
}

void mvcc_purge_row(const struct mvcc_purge *purge, uint64_t from, uint64_t limit)
{
    struct buf replacement = BUF_INIT;
    struct mvcc_entry entry;
    mvcc_flush(purge->tx);
    store_predecessor(purge, from);
    MDB_cursor *cursor = mvcc_open(purge->tx, T_VERSIONS);
    for (; limit > 0 && previous_version(purge, cursor, from, &entry); limit--) {
        char scratch[MVCC_DIFF_MAX];
        const struct slice value = mvcc_entry_value(purge->tx, &entry, scratch);
        from = 0;
        buf_reset(&replacement);
        if (purge->erase(purge, entry.number, value, &replacement)) {
            tables_must(buf_ok(&replacement) ? 0 : ENOMEM, "written (history)");
            store_predecessor(purge, entry.number - 1);
            expand_older_diffs(purge, entry.number);
            store_version(purge, entry.number, buf_slice(&replacement));
            remove_journal_diff(purge, entry.number);
            from = entry.number - 1; /* the writes have moved the cursor */
        }
        tx_mvcc_release(purge->tx, NULL);
    }
    mdb_cursor_close(cursor);
    tx_mvcc_release(purge->tx, NULL);
    buf_fini(&replacement);
}

void mvcc_purge_prefix(const struct mvcc_purge *purge)
{
    struct mvcc_purge row = *purge;
    struct mvcc_entry entry;
    struct buf key = BUF_INIT;
    mvcc_flush(purge->tx);
    MDB_cursor *cursor = mvcc_open(purge->tx, T_VERSIONS);
    bool more = mvcc_entry_seek(cursor, row.table, row.key, 0, &entry);
    while (more && entry.table == row.table && slice_starts(entry.key, purge->key)) {
        buf_reset(&key);
        buf_add_slice(&key, entry.key);
        tables_must(buf_ok(&key) ? 0 : ENOMEM, "written (history)");
        row.key = buf_slice(&key);
        mvcc_purge_row(&row, MVCC_PURGE_ALL, MVCC_PURGE_ALL);
        more = mvcc_entry_seek(cursor, row.table, row.key, MVCC_NUMBER_MAX, &entry);
    }
    mdb_cursor_close(cursor);
    buf_fini(&key);
}

uint64_t mvcc_purge_newest(const struct mvcc_purge *purge, uint64_t from)
{
    const uint64_t diff = newest_diff(purge, from);
    (void)mvcc_purge_skip(purge, &from, 0);
    return diff > from ? diff : from;
}

uint64_t mvcc_purge_skip(const struct mvcc_purge *purge, uint64_t *from, uint64_t limit)
{
    struct mvcc_entry entry;
    uint64_t count = 0;
    MDB_cursor *cursor = mvcc_open(purge->tx, T_VERSIONS);
    bool more = *from != 0 && previous_version(purge, cursor, *from, &entry);
    for (; more && count < limit; count++) {
        more = previous_version(purge, cursor, 0, &entry);
    }
    mdb_cursor_close(cursor);
    *from = more ? entry.number : 0;
    return count;
}

void mvcc_purge_restart_expiry(struct tx *tx)
{
    mvcc_write(tx);
    tx->t->history.expiry_position.len = 0;
    tx->t->history.expired_until = 0;
}
