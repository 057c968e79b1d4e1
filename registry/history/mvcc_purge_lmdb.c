/* Erasing what a row said in the past, and nothing else: when it was there, and that it changed,
 * stays.
 *
 * A version may be told by what differs from the next one. So whoever erases one first keeps the
 * one before it whole:
 *
 *     journal: what @number made of it, by a diff  ─►  only that it did
 *     T_VERSIONS (row, number)                         ─►  the version before @number, erased
 *     T_VERSIONS (row, the change that made that one)  ─►  the version before that, still whole */
#include <string.h>

#include "base/log/log.h"
#include "registry/history/mvcc_lmdb.h"

enum { PURGE_PLAIN_MAX = 10000 /* versions */ };

struct purge {
    struct tx *tx;
    enum table table;
    struct slice key;
    mvcc_erase_fn erase;
    struct buf value; /* that is to be written */
};

/* The row @key of @t is p->value from now on. */
static void purge_write(struct purge *p, enum table t, struct slice key)
{
    if (!buf_ok(&p->value)) {
        log_fatal("registry", "Out of memory for a history row");
    }
    tx_put(p->tx, t, key, buf_slice(&p->value));
}

/* Versions of the row before @number may be told by a diff of one that is about to change: write
 * them whole, the oldest first, as each is read from those behind it. */
static void purge_unfold(struct purge *p, uint64_t number)
{
    struct mvcc_key k;
    struct mvcc_entry e;
    uint64_t numbers[WHOLE_EVERY];
    unsigned n = 0;
    MDB_cursor *c = mvcc_open(p->tx, T_VERSIONS);
    const bool any = mvcc_entry_seek(c, p->table, p->key, number, &e);
    bool more = mvcc_entry_at(c, (MDB_val){0, NULL}, any ? MDB_PREV : MDB_LAST, &e);
    while (more && n < WHOLE_EVERY && e.table == p->table &&
           slice_eq(e.key, mvcc_short_key(p->key)) && e.value.p[0] != WAS_WHOLE) {
        numbers[n++] = e.number;
        more = mvcc_entry_at(c, (MDB_val){0, NULL}, MDB_PREV, &e);
    }
    mdb_cursor_close(c);
    while (n-- > 0) {
        char room[MVCC_DIFF_MAX];
        c = mvcc_open(p->tx, T_VERSIONS);
        (void)mvcc_entry_seek(c, p->table, p->key, numbers[n], &e); /* it was there */
        mdb_cursor_close(c);
        if (e.value.p[0] == WAS_NEAR) {
            buf_reset(&p->value);
            buf_put_u8(&p->value, WAS_WHOLE);
            buf_add_slice(&p->value, mvcc_entry_value(p->tx, &e, room));
            mvcc_key(&k, p->table, p->key, numbers[n]);
            purge_write(p, T_VERSIONS, slice_of(k.p, k.len));
        }
    }
}

static void purge_put(struct purge *p, uint64_t number, struct slice was, bool erase)
{
    struct mvcc_key k;
    was = mvcc_value_new(p->tx, was); /* what is in the map moves as it is written */
    purge_unfold(p, number);
    mvcc_key(&k, p->table, p->key, number);
    buf_reset(&p->value);
    buf_put_u8(&p->value, WAS_WHOLE);
    if (erase) {
        p->erase(was, &p->value);
    } else {
        buf_add_slice(&p->value, was);
    }
    purge_write(p, T_VERSIONS, slice_of(k.p, k.len));
}

/* The row as it was after the change @number. */
static bool purge_get(struct purge *p, uint64_t number, struct slice *was)
{
    p->tx->at = number;
    const bool existed = mvcc_get(p->tx, p->table, p->key, was);
    p->tx->at = 0;
    return existed;
}

/* The journal tells no more of the change @number than that there was one. */
static void purge_journal(struct purge *p, uint64_t number)
{
    struct mvcc_moment row = {.first = number + 1};
    struct mvcc_item item;
    struct rd items;
    char at[8];
    while (mvcc_items(p->tx, row.first - 1, &row, &items) && row.last >= number) {
        const struct rd all = items;
        const char *from = items.p;
        while (mvcc_items_next(&items, &item)) {
            if (row.first + item.later == number && item.table == p->table &&
                item.change == CHANGE_CHANGED_BY && slice_eq(item.key, p->key)) {
                buf_reset(&p->value);
                mvcc_journal_head(&p->value, &row);
                buf_add(&p->value, all.p, (size_t)(from - all.p));
                mvcc_item_put(&p->value, item.later, (uint8_t)item.table, CHANGE_CHANGED, item.key);
                buf_add(&p->value, items.p, rd_left(&items));
                purge_write(p, T_JOURNAL, mvcc_journal_key(at, row.first));
                return;
            }
            from = items.p;
        }
    }
}

/* Erase the version that the change @number ended. Returns the change to go on with; 0: none. */
static uint64_t purge_version(struct purge *p, uint64_t number)
{
    struct slice was;
    struct slice older;
    if (!purge_get(p, number - 1, &was)) { /* it was made anew: go on with how it went before */
        return mvcc_deleted_at(p->tx, p->table, p->key, number - 1);
    }
    was = mvcc_value_new(p->tx, was); /* as above */
    const uint64_t made = mvcc_stamps(p->table, was).modified;
    if (made > 0 && made < number && purge_get(p, made - 1, &older)) {
        purge_put(p, made, older, false);
        purge_journal(p, made);
    }
    purge_put(p, number, was, true);
    purge_journal(p, number);
    return made < number ? made : 0;
}

void mvcc_purge(struct tx *tx,
                enum table t,
                struct slice key,
                uint64_t number,
                unsigned versions,
                mvcc_erase_fn erase)
{
    struct purge p = {.tx = tx, .table = t, .key = key, .erase = erase};
    mvcc_flush(tx);
    while (versions-- > 0 && number > 0) {
        number = purge_version(&p, number);
        tx_mvcc_release(tx, NULL);
    }
    buf_fini(&p.value);
}

static uint64_t purge_plain_first(struct tx *tx, enum table t, struct slice key, uint64_t from)
{
    return mvcc_deleted_at(tx, t, key, from > 0 && from < MVCC_NUMBER_MAX ? from : MVCC_NUMBER_MAX);
}

uint64_t mvcc_purge_plain_next(struct tx *tx, enum table t, struct slice key, uint64_t from)
{
    uint64_t number = purge_plain_first(tx, t, key, from);
    for (unsigned n = 0; number > 0 && n < PURGE_PLAIN_MAX; n++) {
        number = mvcc_deleted_at(tx, t, key, number - 1);
    }
    return number;
}

/* Its versions are all in T_VERSIONS. */
void mvcc_purge_plain(struct tx *tx,
                      enum table t,
                      struct slice key,
                      uint64_t from,
                      mvcc_erase_fn erase)
{
    struct purge p = {.tx = tx, .table = t, .key = key, .erase = erase};
    mvcc_flush(tx);
    uint64_t number = purge_plain_first(tx, t, key, from);
    for (unsigned n = 0; number > 0 && n < PURGE_PLAIN_MAX; n++) {
        struct mvcc_key k;
        struct slice was;
        purge_unfold(&p, number + 1);
        mvcc_key(&k, t, key, number);
        tables_must(tx_get(tx, T_VERSIONS, slice_of(k.p, k.len), &was) ? 0 : MDB_CORRUPTED,
                    "read (history)");
        purge_put(&p, number, slice_of(was.p + 1, was.len - 1), true);
        number = mvcc_deleted_at(tx, t, key, number - 1);
        tx_mvcc_release(tx, NULL);
    }
    buf_fini(&p.value);
}
