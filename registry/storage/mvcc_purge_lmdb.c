/* A version is stored in T_VERSIONS, in the journal as a diff against the next version, or in both.
 * Erasing a version breaks the diff of its predecessor, so each step does this:
 *
 *     the predecessor   is stored in full in T_VERSIONS, and its diff leaves the journal
 *     the version       is replaced in T_VERSIONS, and its diff leaves the journal
 *
 * After the first step, the next version to erase is therefore always in T_VERSIONS. The walk does
 * not follow modification indexes, because a restore or the end of a session can write a row with
 * an index older than the change itself. */
#include "registry/storage/mvcc_purge.h"

#include "registry/storage/mvcc_lmdb.h"

/* Find the newest version in T_VERSIONS that has a value, and ended in (floor, @from]. */
static bool newest_stored(const struct mvcc_purge *purge, uint64_t from, struct mvcc_entry *entry)
{
    for (; from > purge->floor && mvcc_entry_upto(purge->tx, purge->row, from, entry);
         from = entry->number - 1) {
        if (entry->value.p[0] != VERSION_ABSENT || entry->number <= purge->floor) {
            return entry->number > purge->floor;
        }
    }
    return false;
}

/* Versions from a snapshot can be diffs against the next full version. Expand the diffs that depend
 * on the version at @index, or that a full version at @index would cut off from their base. */
static void expand_older_diffs(const struct mvcc_purge *purge, uint64_t index)
{
    struct mvcc_entry entry;
    struct mvcc_entry expanded[FULL_VERSION_INTERVAL];
    unsigned count = 0;
    struct mvcc_purge all = *purge;
    all.floor = 0; /* expired versions must stay decodable */
    for (; count < FULL_VERSION_INTERVAL && newest_stored(&all, index - 1, &entry) &&
           entry.value.p[0] == VERSION_DELTA;
         index = entry.number) {
        char scratch[MVCC_DIFF_MAX];
        entry.value = mvcc_value_new(purge->tx, mvcc_entry_value(purge->tx, &entry, scratch));
        expanded[count++] = entry;
    }
    while (count-- > 0) {
        mvcc_store(purge->tx, purge->row, expanded[count].number, &expanded[count].value);
    }
}

/* Rewrite the journal item of the change @index without its diff. */
static void remove_journal_diff(const struct mvcc_purge *purge, uint64_t index)
{
    struct journal_row row = {.first = index + 1};
    struct journal_item item;
    while (journal_at(purge->tx, row.first - 1, &row) && row.last >= index) {
        const char *start = row.items.p;
        for (const char *at = start; journal_item_next(&row, &item); at = row.items.p) {
            if (item.number != index || item.change != CHANGE_DELTA ||
                !mvcc_row_eq(item.row, purge->row)) {
                continue;
            }
            char key[8];
            struct buf value = BUF_INIT;
            journal_put_head(&value, &row);
            buf_add(&value, start, (size_t)(at - start));
            journal_put_item(&value, index - row.first, item.row, CHANGE_UPDATED);
            buf_add(&value, row.items.p, rd_left(&row.items));
            mvcc_require_memory(buf_ok(&value));
            tx_put(purge->tx, T_JOURNAL, journal_key(key, row.first), buf_slice(&value));
            buf_fini(&value);
            return;
        }
    }
}

/* Make @value the only stored form of the version that ended at @index. */
static void replace_version(const struct mvcc_purge *purge, uint64_t index, struct slice value)
{
    expand_older_diffs(purge, index);
    mvcc_store(purge->tx, purge->row, index, value.len > 0 ? &value : NULL);
    remove_journal_diff(purge, index);
}

bool mvcc_purge_read(const struct mvcc_purge *purge, uint64_t index, struct slice *value)
{
    const uint64_t saved = purge->tx->at;
    purge->tx->at = MIN(index, MVCC_NUMBER_MAX);
    const bool exists = mvcc_get(purge->tx, purge->row, value);
    purge->tx->at = saved;
    return exists;
}

/* Return the change that turned the previous version into the row as of @index, if the journal has
 * that version as a diff. Otherwise return 0. */
static uint64_t newest_diff(const struct mvcc_purge *purge, uint64_t index)
{
    struct slice value;
    struct journal_item item;
    if (mvcc_strategy(purge->row.table) != MVCC_RECORD || !mvcc_purge_read(purge, index, &value)) {
        return 0;
    }
    const uint64_t modified = mvcc_stamps(purge->row.table, value).modified;
    const bool found = modified > purge->floor && modified <= index &&
                       journal_find_item(purge->tx, modified, purge->row, CHANGE_DELTA, &item);
    return found ? modified : 0;
}

/* Move the version before the row as of @index from the journal to T_VERSIONS. */
static void store_predecessor(const struct mvcc_purge *purge, uint64_t index)
{
    struct slice value;
    const uint64_t ended = newest_diff(purge, index);
    if (ended != 0 && mvcc_purge_read(purge, ended - 1, &value)) {
        /* The value is copied, because writes move the mapped bytes. */
        replace_version(purge, ended, mvcc_value_new(purge->tx, value));
    }
}

void mvcc_purge_row(const struct mvcc_purge *purge, uint64_t from, uint64_t limit)
{
    struct buf replacement = BUF_INIT;
    struct mvcc_entry entry;
    mvcc_flush(purge->tx);
    store_predecessor(purge, from);
    for (; limit > 0 && newest_stored(purge, from, &entry); limit--, from = entry.number - 1) {
        char scratch[MVCC_DIFF_MAX];
        entry.value = mvcc_entry_value(purge->tx, &entry, scratch);
        buf_reset(&replacement);
        if (purge->erase(purge->arg, &entry, &replacement)) {
            mvcc_require_memory(buf_ok(&replacement));
            store_predecessor(purge, entry.number - 1);
            replace_version(purge, entry.number, buf_slice(&replacement));
        }
        tx_mvcc_release(purge->tx, NULL);
    }
    tx_mvcc_release(purge->tx, NULL);
    buf_fini(&replacement);
}

void mvcc_purge_prefix(const struct mvcc_purge *purge)
{
    struct mvcc_purge one = *purge;
    struct mvcc_entry entry = {.number = 0};
    char key[MVCC_KEY_MAX]; /* a copy, because writes move the mapped bytes */
    mvcc_flush(purge->tx);
    while (mvcc_next_version(purge->tx, purge->row, purge->floor, &entry)) {
        one.row.key = slice_of(memcpy(key, entry.row.key.p, entry.row.key.len), entry.row.key.len);
        mvcc_purge_row(&one, MVCC_PURGE_ALL, MVCC_PURGE_ALL);
        entry = (struct mvcc_entry){.row = one.row, .number = MVCC_NUMBER_MAX};
    }
}

uint64_t mvcc_purge_newest(const struct mvcc_purge *purge, uint64_t from)
{
    struct mvcc_entry entry;
    const uint64_t diff = newest_diff(purge, from);
    return newest_stored(purge, from, &entry) ? MAX(diff, entry.number) : diff;
}

uint64_t mvcc_purge_skip(const struct mvcc_purge *purge, uint64_t *from, uint64_t limit)
{
    struct mvcc_entry entry;
    uint64_t count = 0;
    bool more = newest_stored(purge, *from, &entry);
    for (; more && count < limit; count++) {
        more = newest_stored(purge, entry.number - 1, &entry);
    }
    *from = more ? entry.number : 0;
    return count;
}

void mvcc_purge_restart_expiry(struct tx *tx)
{
    mvcc_write(tx);
    tx->t->history.expiry_position.len = 0;
    tx->t->history.expired_until = 0;
}
