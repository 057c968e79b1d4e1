/* The resources of a transaction that reads history: cursors, reconstructed values and a cache.
 *
 * A query resolves the same record several times: for a secondary index row, for the result, and as
 * the node or node check of the next instance. Applying the deltas dominates the cost of a read, so
 * a reader has a direct-mapped cache of recent records. The number is part of the cache key. */
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "registry/storage/mvcc_lmdb.h"

enum { CACHE_SLOTS = 16, HASHED_SUFFIX = 8 /* most keys differ in their last bytes */ };

struct cached_record {
    uint64_t generation;
    struct mvcc_key key;
    struct slice value;
};

struct mvcc_reader {
    MDB_cursor *cursors[TABLE_COUNT]; /* opened on demand; see mvcc_cursor_get() */
    bool positioned[TABLE_COUNT];     /* the cursor belongs to the current transaction */
    uint64_t generation;              /* cached records of other generations are invalid */
    struct cached_record cache[CACHE_SLOTS];
};

struct mvcc_value {
    struct mvcc_value *next;
    char bytes[];
};

struct mvcc_reader *mvcc_reader_new(void)
{
    return calloc(1, sizeof(struct mvcc_reader));
}

void mvcc_reader_free(struct mvcc_reader *reader)
{
    for (int i = 0; reader != NULL && i < TABLE_COUNT; i++) {
        tx_cursor_free(reader->cursors[i]);
    }
    free(reader);
}

void mvcc_reader_end(struct mvcc_reader *reader)
{
    memset(reader->positioned, 0, sizeof reader->positioned);
}

MDB_cursor *mvcc_open(struct tx *tx, enum table t)
{
    MDB_cursor *cursor;
    tables_must(mdb_cursor_open(tx->txn, tables_dbi(tx, t), &cursor), "read (cursor)");
    return cursor;
}

/* LMDB first searches the cursor's current page. That helps in T_VERSIONS, where neighboring rows
 * have adjacent versions. The changes of a record are far apart, so the journal's cursor is reset.
 */
MDB_cursor *mvcc_cursor_get(struct tx *tx, enum table t, enum table near)
{
    struct mvcc_reader *reader = tx->reader;
    if (reader == NULL) {
        return mvcc_open(tx, t);
    }
    const enum table slot = t == T_JOURNAL                     ? t
                            : mvcc_strategy(near) != MVCC_NONE ? near
                                                               : T_VERSIONS;
    if (reader->cursors[slot] == NULL) {
        reader->cursors[slot] = mvcc_open(tx, t);
    } else if (!reader->positioned[slot]) {
        tables_must(mdb_cursor_renew(tx->txn, reader->cursors[slot]), "read (history)");
    }
    reader->positioned[slot] = t == T_VERSIONS;
    return reader->cursors[slot];
}

void mvcc_cursor_put(struct tx *tx, MDB_cursor *cursor)
{
    if (tx->reader == NULL) {
        mdb_cursor_close(cursor);
    }
}

struct slice mvcc_value_new(struct tx *tx, struct slice s)
{
    struct mvcc_value *value = malloc(sizeof *value + s.len);
    mvcc_require_memory(value != NULL);
    value->next = tx->mvcc_values;
    tx->mvcc_values = value;
    if (s.len > 0) {
        memcpy(value->bytes, s.p, s.len);
    }
    return slice_of(value->bytes, s.len);
}

const void *tx_mvcc_mark(const struct tx *tx)
{
    return tx->mvcc_values;
}

void tx_mvcc_release(struct tx *tx, const void *mark)
{
    if (tx->reader != NULL) {
        tx->reader->generation++;
    }
    while (tx->mvcc_values != NULL && tx->mvcc_values != mark) {
        struct mvcc_value *value = tx->mvcc_values;
        tx->mvcc_values = value->next;
        free(value);
    }
}

static struct cached_record *cache_slot(struct mvcc_reader *reader, struct mvcc_row row)
{
    const struct slice suffix = slice_from(row.key, row.key.len - MIN(row.key.len, HASHED_SUFFIX));
    return &reader->cache[hash64(row.table, suffix) % CACHE_SLOTS];
}

bool mvcc_cache_find(struct tx *tx, struct mvcc_row row, struct slice *value)
{
    if (tx->reader == NULL) {
        return false;
    }
    const struct cached_record *slot = cache_slot(tx->reader, row);
    struct mvcc_key wanted;
    *value = slot->value;
    return slot->generation == tx->reader->generation &&
           slice_eq(slice_of(slot->key.p, slot->key.len), mvcc_key(&wanted, row, tx->at));
}

void mvcc_cache_put(struct tx *tx, struct mvcc_row row, struct slice value)
{
    if (tx->reader != NULL && row.key.len < MVCC_KEY_MAX) { /* Longer keys would be truncated. */
        struct cached_record *slot = cache_slot(tx->reader, row);
        slot->generation = tx->reader->generation;
        slot->value = value;
        mvcc_key(&slot->key, row, tx->at);
    }
}
