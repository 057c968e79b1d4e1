/* Reads row versions. The version of a row after the change N is found in two steps:
 *
 *  1. Take its first entry in T_VERSIONS with a higher number, or else the current row.
 *  2. While a change after N wrote that version, apply the change's delta from the journal.
 *
 * A row of a secondary index exists if the record that it points to produces it. */
#include "registry/history/mvcc_lmdb.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { NUMBER_SIZE = 7 };
static_assert(1 + MVCC_KEY_MAX + NUMBER_SIZE == sizeof(((struct mvcc_key *)0)->p), "a key fits");

static const MDB_val no_key = {0, NULL};

/* ---- Keys ---- */

struct slice mvcc_short_key(struct slice key)
{
    return slice_of(key.p, key.len > MVCC_KEY_MAX ? MVCC_KEY_MAX : key.len);
}

void mvcc_key(struct mvcc_key *k, enum table t, struct slice key, uint64_t number)
{
    key = mvcc_short_key(key);
    k->p[0] = (char)t;
    if (key.len > 0) {
        memcpy(k->p + 1, key.p, key.len);
    }
    k->len = 1 + key.len;
    for (int i = NUMBER_SIZE - 1; i >= 0; i--) {
        k->p[k->len++] = (char)(number >> 8 * i);
    }
}

uint64_t mvcc_number(struct slice key)
{
    uint64_t n = 0;
    tables_must(key.len > NUMBER_SIZE ? 0 : MDB_CORRUPTED, "read (history)");
    for (size_t i = key.len - NUMBER_SIZE; i < key.len; i++) {
        n = n << 8 | (unsigned char)key.p[i];
    }
    return n;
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

bool mvcc_entry_at(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct mvcc_entry *out)
{
    MDB_val v;
    const int rc = mdb_cursor_get(c, &k, &v, op);
    if (rc == MDB_NOTFOUND) {
        return false;
    }
    tables_must(rc == 0 && v.mv_size == 0 ? MDB_CORRUPTED : rc, "read (history)");
    const char *const p = k.mv_data;
    assert(p != NULL);
    out->number = mvcc_number(slice_of(p, k.mv_size));
    out->table = (enum table)(unsigned char)p[0];
    out->key = slice_of(p + 1, k.mv_size - 1 - NUMBER_SIZE);
    out->value = slice_of(v.mv_data, v.mv_size);
    return true;
}

bool mvcc_entry_seek(MDB_cursor *c,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     struct mvcc_entry *out)
{
    struct mvcc_key k;
    mvcc_key(&k, t, key, number);
    return mvcc_entry_at(c, (MDB_val){k.len, k.p}, MDB_SET_RANGE, out);
}

bool mvcc_entry_find(struct tx *tx,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     bool backward,
                     struct mvcc_entry *out)
{
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_VERSIONS, t);
    bool found = mvcc_entry_seek(cursor, t, key, backward ? number + 1 : number, out);
    if (backward) {
        found = mvcc_entry_at(cursor, no_key, found ? MDB_PREV : MDB_LAST, out);
    }
    mvcc_cursor_put(tx, cursor);
    return found && out->table == t && slice_eq(out->key, mvcc_short_key(key));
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
        const bool found = steps < FULL_VERSION_INTERVAL &&
                           mvcc_entry_find(tx, e->table, e->key, full.number + 1, false, &full);
        tables_must(found ? 0 : MDB_CORRUPTED, "read (history)");
    }
    const struct slice value =
        mvcc_undiff(slice_of(in.p, rd_left(&in)), slice_from(full.value, 1), out, MVCC_DIFF_MAX);
    tables_must(value.p != NULL && value.len == size ? 0 : MDB_CORRUPTED, "read (history)");
    return value;
}

uint64_t mvcc_last_version(struct tx *tx, enum table t, struct slice key, uint64_t number)
{
    struct mvcc_entry entry;
    return mvcc_entry_find(tx, t, key, number, true, &entry) ? entry.number : 0;
}

void mvcc_versions(struct tx *tx,
                   enum table t,
                   struct slice prefix,
                   uint64_t after,
                   mvcc_version_fn each,
                   void *arg)
{
    char storage[MVCC_DIFF_MAX];
    struct mvcc_entry entry;
    MDB_cursor *cursor = mvcc_open(tx, T_VERSIONS);
    bool more = mvcc_entry_seek(cursor, t, prefix, 0, &entry);
    while (more && entry.table == t && slice_starts(entry.key, prefix)) {
        more = entry.number <= after
                   ? mvcc_entry_seek(cursor, t, entry.key, after + 1, &entry)
                   : each(arg, entry.key, entry.number, mvcc_entry_value(tx, &entry, storage)) &&
                         mvcc_entry_at(cursor, no_key, MDB_NEXT, &entry);
    }
    mdb_cursor_close(cursor);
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
static bool apply_deltas(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    char storage[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct mvcc_stamps stamps = mvcc_stamps(t, *value);
    for (uint64_t previous = UINT64_MAX; stamps.modified > tx->at && stamps.modified < previous;) {
        struct mvcc_item item;
        if (stamps.created > tx->at) {
            return false;
        }
        if (!mvcc_item_find(tx, stamps.modified, t, key, &item)) {
            break;
        }
        *value = mvcc_apply(&item, *value, storage[steps++ % 2]);
        previous = stamps.modified;
        stamps = mvcc_stamps(t, *value);
    }
    if (steps > 0) {
        *value = mvcc_value_new(tx, *value);
    }
    return true;
}

bool mvcc_resolve(struct tx *tx,
                  enum table t,
                  struct slice key,
                  const struct mvcc_entry *entry,
                  const struct slice *current,
                  struct slice *value)
{
    if (entry != NULL ? entry->value.p[0] == VERSION_ABSENT : current == NULL) {
        return false;
    }
    char storage[MVCC_DIFF_MAX];
    *value = entry != NULL ? mvcc_entry_value(tx, entry, storage) : *current;
    if (value->p == storage) {
        *value = mvcc_value_new(tx, *value);
    }
    const enum mvcc_strategy strategy = mvcc_strategy(t);
    if (strategy == MVCC_INDEX ||
        strategy == MVCC_LINK) { /* A snapshot can contain dangling links. */
        struct slice record;
        return mvcc_get(tx, mvcc_records_of(t, key), *value, &record) &&
               (strategy == MVCC_LINK || mvcc_index_has(t, key, record));
    }
    return strategy != MVCC_RECORD || apply_deltas(tx, t, key, value);
}

bool mvcc_ever_existed(struct tx *tx, enum table t, struct slice key)
{
    struct slice value;
    struct mvcc_entry entry;
    return tables_get(tx, t, key, &value) || mvcc_entry_find(tx, t, key, 0, false, &entry);
}

bool mvcc_get(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    if (!mvcc_is_versioned(t, key)) {
        return tables_get(tx, t, key, value);
    }
    const bool is_record = mvcc_strategy(t) == MVCC_RECORD;
    if (is_record && mvcc_cache_find(tx, t, key, value)) {
        return value->p != NULL;
    }
    struct mvcc_entry entry;
    struct slice current;
    const bool versioned = mvcc_entry_find(tx, t, key, tx->at + 1, false, &entry);
    const bool use_current = !versioned && tables_get(tx, t, key, &current);
    const bool exists =
        mvcc_resolve(tx, t, key, versioned ? &entry : NULL, use_current ? &current : NULL, value);
    if (is_record) {
        mvcc_cache_put(tx, t, key, exists ? *value : slice_of(NULL, 0));
    }
    return exists;
}

bool mvcc_get_previous(struct tx *tx,
                       enum table t,
                       struct slice key,
                       struct slice next,
                       struct slice *value)
{
    struct mvcc_entry entry;
    const bool versioned =
        mvcc_entry_find(tx, t, key, tx->at + 1, false, &entry) && entry.number == tx->at + 1;
    return mvcc_resolve(tx, t, key, versioned ? &entry : NULL, &next, value);
}

uint64_t mvcc_size(struct tx *tx)
{
    return tables_bytes(tx, T_VERSIONS) + tables_bytes(tx, T_JOURNAL);
}
