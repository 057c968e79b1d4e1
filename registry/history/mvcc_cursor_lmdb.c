/* Going through a table as it was: the rows of now and those that T_VERSIONS has, side by side, in
 * the order of their keys. */
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/history/mvcc_lmdb.h"

struct mvcc_cursor {
    struct tx *tx;
    enum table table;
    MDB_cursor *now;
    MDB_cursor *kept; /* NULL: the past of this table is not kept */
    bool more_now, more_kept;
    struct slice now_key, now_value;
    struct mvcc_entry entry; /* the first behind tx->at of its row */
    size_t within;           /* bytes with which the keys begin: tx_cursor_in() */
    char prefix[MVCC_KEY_MAX];
};

struct mvcc_cursor *mvcc_cursor(struct tx *tx, enum table t, struct slice within)
{
    struct mvcc_cursor *c = calloc(1, sizeof *c);
    if (c == NULL) {
        log_fatal("registry", "Out of memory for a cursor");
    }
    c->tx = tx;
    c->table = t;
    c->within = mvcc_short_key(within).len;
    if (c->within > 0) {
        memcpy(c->prefix, within.p, c->within);
    }
    c->now = mvcc_open(tx, t);
    c->kept = mvcc_way(t) != MVCC_NOT ? mvcc_open(tx, T_VERSIONS) : NULL;
    return c;
}

void mvcc_cursor_free(struct mvcc_cursor *c)
{
    mdb_cursor_close(c->now);
    if (c->kept != NULL) {
        mdb_cursor_close(c->kept);
    }
    free(c);
}

/* Is the row behind all that are wanted? */
static bool past_is_over(const struct mvcc_cursor *c, struct slice key)
{
    const struct slice within = slice_of(c->prefix, c->within);
    return !slice_starts(key, within) && slice_cmp(key, within) > 0;
}

static void past_step_now(struct mvcc_cursor *c, MDB_val k, MDB_cursor_op op)
{
    MDB_val v;
    const int rc = mdb_cursor_get(c->now, &k, &v, op);
    c->more_now = rc != MDB_NOTFOUND;
    if (c->more_now) {
        tables_must(rc, "read (cursor)");
        c->now_key = slice_of(k.mv_data, k.mv_size);
        c->now_value = slice_of(v.mv_data, v.mv_size);
        c->more_now = !past_is_over(c, c->now_key);
    }
}

/* The cursor is at c->entry if @more: go on to the first row that has one behind tx->at. */
static void past_step_kept(struct mvcc_cursor *c, bool more)
{
    const uint64_t at = c->tx->at;
    more = more && c->entry.table == c->table && !past_is_over(c, c->entry.key);
    while (more && c->entry.number <= at) {
        more = mvcc_entry_seek(c->kept, c->table, c->entry.key, at + 1, &c->entry) &&
               c->entry.table == c->table && !past_is_over(c, c->entry.key);
    }
    c->more_kept = more;
}

/* Past all entries of the row of c->entry. */
static void past_leave_kept(struct mvcc_cursor *c)
{
    past_step_kept(
        c, mvcc_entry_seek(c->kept, c->table, c->entry.key, MVCC_NUMBER_MAX + 1, &c->entry));
}

/* The next row that there was, from where both cursors are. */
static bool past_merge(struct mvcc_cursor *c, struct slice *found, struct slice *value)
{
    while (c->more_now || c->more_kept) {
        const int order = !c->more_kept  ? -1
                          : !c->more_now ? 1
                                         : slice_cmp(mvcc_short_key(c->now_key), c->entry.key);
        const struct slice now = c->now_value;
        const struct mvcc_entry e = c->entry;
        *found = order <= 0 ? c->now_key : e.key;
        const bool was = mvcc_resolve(c->tx, c->table, *found, order >= 0 ? &e : NULL,
                                      order <= 0 ? &now : NULL, value);
        if (order >= 0) {
            past_leave_kept(c);
        }
        if (order <= 0) {
            past_step_now(c, (MDB_val){0, NULL}, MDB_NEXT);
        }
        if (was) {
            return true;
        }
    }
    return false;
}

bool mvcc_seek(struct mvcc_cursor *c, struct slice key, struct slice *found, struct slice *value)
{
    past_step_now(c, (MDB_val){key.len, (void *)(uintptr_t)key.p},
                  key.len == 0 ? MDB_FIRST : MDB_SET_RANGE);
    c->more_kept = false;
    if (c->kept != NULL) {
        past_step_kept(c, mvcc_entry_seek(c->kept, c->table, key, 0, &c->entry));
    }
    return past_merge(c, found, value);
}

bool mvcc_next(struct mvcc_cursor *c, struct slice *found, struct slice *value)
{
    return past_merge(c, found, value);
}

bool mvcc_find(struct mvcc_cursor *c, struct slice key, struct slice *value)
{
    return mvcc_get(c->tx, c->table, key, value);
}
