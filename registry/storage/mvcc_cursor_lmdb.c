/* A cursor over a table at an earlier number. It merges the current rows and the table's entries in
 * T_VERSIONS by key. */
#include <stdlib.h>
#include <string.h>

#include "registry/storage/mvcc_lmdb.h"

struct mvcc_cursor {
    struct tx *tx;
    enum table table;
    MDB_cursor *rows;
    MDB_cursor *versions; /* NULL if the table is not versioned */
    bool has_row, has_entry;
    struct slice row_key, row_value;
    struct mvcc_entry entry; /* the first entry after tx->at of its row */
    struct slice prefix;     /* the bound of tx_cursor_in() */
    char prefix_bytes[MVCC_KEY_MAX];
};

struct mvcc_cursor *mvcc_cursor(struct tx *tx, enum table t, struct slice within)
{
    struct mvcc_cursor *c = calloc(1, sizeof *c);
    mvcc_require_memory(c != NULL);
    c->tx = tx;
    c->table = t;
    c->prefix = slice_of(c->prefix_bytes, mvcc_short_key(within).len);
    if (c->prefix.len > 0) {
        memcpy(c->prefix_bytes, within.p, c->prefix.len);
    }
    c->rows = mvcc_open(tx, t);
    c->versions = mvcc_strategy(t) != MVCC_NONE ? mvcc_open(tx, T_VERSIONS) : NULL;
    return c;
}

void mvcc_cursor_free(struct mvcc_cursor *c)
{
    tx_cursor_free(c->rows);
    tx_cursor_free(c->versions);
    free(c);
}

static bool is_in_bounds(const struct mvcc_cursor *c, struct slice key)
{
    return slice_starts(key, c->prefix) || slice_cmp(key, c->prefix) < 0;
}

/* Move to the first entry after tx->at, starting at the version @number of the row @key. */
static void seek_entry(struct mvcc_cursor *c, struct slice key, uint64_t number)
{
    do {
        c->has_entry =
            c->versions != NULL &&
            mvcc_entry_seek(c->versions, (struct mvcc_row){c->table, key}, number, &c->entry) &&
            is_in_bounds(c, c->entry.row.key);
        key = c->entry.row.key;
        number = c->tx->at + 1;
    } while (c->has_entry && c->entry.number < number);
}

bool mvcc_next(struct mvcc_cursor *c, struct slice *found, struct slice *value)
{
    bool exists = false;
    while (!exists && (c->has_row || c->has_entry)) {
        const int order = !c->has_entry ? -1
                          : !c->has_row ? 1
                                        : slice_cmp(mvcc_short_key(c->row_key), c->entry.row.key);
        *found = order <= 0 ? c->row_key : c->entry.row.key;
        *value = c->row_value;
        exists = mvcc_resolve(c->tx, (struct mvcc_row){c->table, *found},
                              order >= 0 ? &c->entry : NULL, value);
        if (order >= 0) {
            seek_entry(c, c->entry.row.key, MVCC_NUMBER_MAX + 1);
        }
        if (order <= 0) {
            c->has_row =
                tx_next(c->rows, &c->row_key, &c->row_value) && is_in_bounds(c, c->row_key);
        }
    }
    return exists;
}

bool mvcc_seek(struct mvcc_cursor *c, struct slice key, struct slice *found, struct slice *value)
{
    c->has_row = tx_seek(c->rows, key, &c->row_key, &c->row_value) && is_in_bounds(c, c->row_key);
    seek_entry(c, key, 0);
    return mvcc_next(c, found, value);
}

bool mvcc_find(struct mvcc_cursor *c, struct slice key, struct slice *value)
{
    return mvcc_get(c->tx, (struct mvcc_row){c->table, key}, value);
}
