/* Reads row versions. The version of a row after the change N is found in two steps:
 *
 *  1. Take its first entry in T_VERSIONS with a higher number, or else the current row.
 *  2. While a change after N wrote that version, apply the change's delta from the journal.
 *
 * A row of a secondary index exists if the record that it points to produces it. */
#include "registry/storage/mvcc_lmdb.h"

#include <assert.h>
#include <string.h>

enum { NUMBER_SIZE = 7 };
static_assert(1 + MVCC_KEY_MAX + NUMBER_SIZE == sizeof(((struct mvcc_key *)0)->p), "a key fits");

/* ---- Keys ---- */

struct slice mvcc_short_key(struct slice key)
{
    return slice_of(key.p, MIN(key.len, MVCC_KEY_MAX));
}

struct slice mvcc_key(struct mvcc_key *k, struct mvcc_row row, uint64_t number)
{
    const struct slice key = mvcc_short_key(row.key);
    k->p[0] = (char)row.table;
    if (key.len > 0) {
        memcpy(k->p + 1, key.p, key.len);
    }
    k->len = 1 + key.len;
    for (int i = NUMBER_SIZE - 1; i >= 0; i--) {
        k->p[k->len++] = (char)(number >> 8 * i);
    }
    return slice_of(k->p, k->len);
}

uint64_t mvcc_number(struct slice key)
{
    mvcc_require_intact(key.len > NUMBER_SIZE);
    struct rd in = rd_of(slice_from(key, key.len - NUMBER_SIZE));
    return __builtin_bswap64(rd_int(&in, NUMBER_SIZE) << 8);
}

int mvcc_compare(const MDB_val *a, const MDB_val *b)
{
    const struct slice x = slice_of(a->mv_data, a->mv_size);
    const struct slice y = slice_of(b->mv_data, b->mv_size);
    if (x.len <= NUMBER_SIZE || y.len <= NUMBER_SIZE) { /* not a key of mvcc_key() */
        return slice_cmp(x, y);
    }
    const int order =
        slice_cmp(slice_of(x.p, x.len - NUMBER_SIZE), slice_of(y.p, y.len - NUMBER_SIZE));
    return order != 0 ? order
                      : memcmp(x.p + x.len - NUMBER_SIZE, y.p + y.len - NUMBER_SIZE, NUMBER_SIZE);
}

/* ---- Entries of T_VERSIONS ---- */

/* Move @c with @op. Returns false at the end of T_VERSIONS. */
static bool move_to_entry(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct mvcc_entry *out)
{
    MDB_val v;
    const int rc = mdb_cursor_get(c, &k, &v, op);
    if (rc == MDB_NOTFOUND) {
        return false;
    }
    tables_must(rc == 0 && v.mv_size == 0 ? MDB_CORRUPTED : rc, "read (history)");
    const struct slice key = slice_of(k.mv_data, k.mv_size);
    out->number = mvcc_number(key);
    out->row = (struct mvcc_row){(enum table)(unsigned char)key.p[0],
                                 slice_of(key.p + 1, key.len - 1 - NUMBER_SIZE)};
    out->value = slice_of(v.mv_data, v.mv_size);
    return true;
}

bool mvcc_entry_seek(MDB_cursor *c, struct mvcc_row row, uint64_t number, struct mvcc_entry *out)
{
    struct mvcc_key k;
    const size_t size = mvcc_key(&k, row, number).len;
    return move_to_entry(c, (MDB_val){size, k.p}, MDB_SET_RANGE, out) &&
           out->row.table == row.table;
}

bool mvcc_entry_from(struct tx *tx, struct mvcc_row row, uint64_t number, struct mvcc_entry *out)
{
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_VERSIONS, row.table);
    const bool found = mvcc_entry_seek(cursor, row, number, out);
    mvcc_cursor_put(tx, cursor);
    return found && slice_eq(out->row.key, mvcc_short_key(row.key));
}

bool mvcc_entry_upto(struct tx *tx, struct mvcc_row row, uint64_t number, struct mvcc_entry *out)
{
    struct mvcc_key k;
    const MDB_val after = {mvcc_key(&k, row, MIN(number, MVCC_NUMBER_MAX) + 1).len, k.p};
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_VERSIONS, row.table);
    const bool has_later = move_to_entry(cursor, after, MDB_SET_RANGE, out);
    const bool found = move_to_entry(cursor, after, has_later ? MDB_PREV : MDB_LAST, out);
    mvcc_cursor_put(tx, cursor);
    return found && out->row.table == row.table && slice_eq(out->row.key, mvcc_short_key(row.key));
}

struct slice mvcc_entry_value(struct tx *tx, const struct mvcc_entry *e, char out[MVCC_DIFF_MAX])
{
    struct rd in = rd_of(e->value);
    const uint8_t form = rd_u8(&in);
    if (form != VERSION_DELTA) {
        return slice_of(in.p, form == VERSION_ABSENT ? 0 : rd_left(&in));
    }
    const uint16_t size = rd_u16(&in);
    struct mvcc_entry full = *e;
    for (unsigned steps = 0; full.value.p[0] != VERSION_FULL; steps++) {
        mvcc_require_intact(steps < FULL_VERSION_INTERVAL &&
                            mvcc_entry_from(tx, e->row, full.number + 1, &full));
    }
    return mvcc_apply(slice_of(in.p, rd_left(&in)), size, slice_from(full.value, 1), out);
}

/* Like mvcc_entry_value(), but the result stays valid until tx_mvcc_release(). */
static struct slice entry_value_new(struct tx *tx, const struct mvcc_entry *e)
{
    char storage[MVCC_DIFF_MAX];
    const struct slice value = mvcc_entry_value(tx, e, storage);
    return value.p == storage ? mvcc_value_new(tx, value) : value;
}

uint64_t mvcc_last_version(struct tx *tx, struct mvcc_row row, uint64_t number)
{
    struct mvcc_entry entry;
    return mvcc_entry_upto(tx, row, number, &entry) ? entry.number : 0;
}

bool mvcc_next_version(struct tx *tx,
                       struct mvcc_row prefix,
                       uint64_t after,
                       struct mvcc_entry *entry)
{
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_VERSIONS, prefix.table);
    bool more = entry->number == 0 ? mvcc_entry_seek(cursor, prefix, 0, entry)
                                   : mvcc_entry_seek(cursor, entry->row, entry->number + 1, entry);
    while (more && slice_starts(entry->row.key, prefix.key) && entry->number <= after) {
        more = mvcc_entry_seek(cursor, entry->row, after + 1, entry);
    }
    mvcc_cursor_put(tx, cursor);
    more = more && slice_starts(entry->row.key, prefix.key);
    entry->value = more ? entry_value_new(tx, entry) : slice_of(NULL, 0);
    return more;
}

/* ---- Rows at an earlier number ---- */

void tx_read_at(struct tx *tx, uint64_t number)
{
    assert(tx->change == 0);
    tx->at = number;
}

uint64_t tx_read_index(const struct tx *tx)
{
    return tx->at;
}

/* Apply the journal's deltas to @value, a later version of a record, until it is the version at
 * tx->at. Returns false if the record did not exist then. A record from a snapshot can name any
 * change as its last, so a missing delta ends the chain. */
static bool apply_deltas(struct tx *tx, struct mvcc_row row, struct slice *value)
{
    char storage[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct mvcc_stamps stamps = mvcc_stamps(row.table, *value);
    for (uint64_t previous = UINT64_MAX; stamps.modified > tx->at && stamps.modified < previous;) {
        struct journal_item item;
        if (stamps.created > tx->at) {
            return false;
        }
        if (!journal_find_item(tx, stamps.modified, row, CHANGE_DELTA, &item)) {
            break;
        }
        *value = mvcc_apply(item.diff, item.size, *value, storage[steps++ % 2]);
        previous = stamps.modified;
        stamps = mvcc_stamps(row.table, *value);
    }
    if (steps > 0) {
        *value = mvcc_value_new(tx, *value);
    }
    return true;
}

bool mvcc_resolve(struct tx *tx,
                  struct mvcc_row row,
                  const struct mvcc_entry *entry,
                  struct slice *value)
{
    if (entry != NULL && entry->value.p[0] == VERSION_ABSENT) {
        return false;
    }
    *value = entry != NULL ? entry_value_new(tx, entry) : *value;
    const enum mvcc_strategy strategy = mvcc_strategy(row.table);
    if (strategy == MVCC_INDEX || strategy == MVCC_LINK) {
        const struct mvcc_row target = {mvcc_records_of(row.table, row.key), *value};
        struct slice record;
        return mvcc_get(tx, target, &record) && /* A snapshot can contain dangling links. */
               (strategy == MVCC_LINK || mvcc_index_has(row.table, row.key, record));
    }
    return strategy != MVCC_RECORD || apply_deltas(tx, row, value);
}

bool mvcc_ever_existed(struct tx *tx, struct mvcc_row row)
{
    struct mvcc_entry entry;
    return tables_get(tx, row.table, row.key, &entry.value) || mvcc_entry_from(tx, row, 0, &entry);
}

bool mvcc_get(struct tx *tx, struct mvcc_row row, struct slice *value)
{
    if (!mvcc_is_versioned(row.table, row.key)) {
        return tables_get(tx, row.table, row.key, value);
    }
    const bool is_record = mvcc_strategy(row.table) == MVCC_RECORD;
    if (is_record && mvcc_cache_find(tx, row, value)) {
        return value->p != NULL;
    }
    struct mvcc_entry entry;
    const bool exists =
        mvcc_entry_from(tx, row, tx->at + 1, &entry)
            ? mvcc_resolve(tx, row, &entry, value)
            : tables_get(tx, row.table, row.key, value) && mvcc_resolve(tx, row, NULL, value);
    if (is_record) {
        mvcc_cache_put(tx, row, exists ? *value : slice_of(NULL, 0));
    }
    return exists;
}

bool mvcc_get_previous(struct tx *tx, struct mvcc_row row, struct slice next, struct slice *value)
{
    struct mvcc_entry entry;
    const bool stored = mvcc_entry_from(tx, row, tx->at + 1, &entry) && entry.number == tx->at + 1;
    *value = next;
    return mvcc_resolve(tx, row, stored ? &entry : NULL, value);
}

uint64_t mvcc_size(struct tx *tx)
{
    return tables_bytes(tx, T_VERSIONS) + tables_bytes(tx, T_JOURNAL);
}
