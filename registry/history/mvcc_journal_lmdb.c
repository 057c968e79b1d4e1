/* Reading the journal: what changed, and when. */
#include "registry/history/mvcc_lmdb.h"

struct slice mvcc_journal_key(char p[8], uint64_t number)
{
    for (int i = 0; i < 8; i++) {
        p[i] = (char)(number >> 8 * (7 - i));
    }
    return slice_of(p, 8);
}

static uint64_t journal_number(struct slice key)
{
    struct rd in = rd_of(key);
    const uint64_t number = __builtin_bswap64(rd_u64(&in));
    tables_must(rd_done(&in) ? 0 : MDB_CORRUPTED, "read (journal)");
    return number;
}

static void journal_decode(uint64_t first,
                           struct slice value,
                           struct mvcc_moment *row,
                           struct rd *items)
{
    *items = rd_of(value);
    const uint8_t version = rd_u8(items);
    row->first = first;
    row->ms = (int64_t)rd_u64(items);
    row->last = row->first + rd_u16(items);
    tables_must(version == JOURNAL_VERSION && rd_ok(items) ? 0 : MDB_CORRUPTED, "read (journal)");
}

bool mvcc_items(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items)
{
    char p[8];
    uint64_t first;
    struct slice k;
    struct slice v;
    if (!mvcc_tail_last(tx, number, &first, &v)) {
        if (!tx_last(tx, T_JOURNAL, mvcc_journal_key(p, number), &k, &v)) {
            return false;
        }
        first = journal_number(k);
    }
    journal_decode(first, v, row, items);
    return true;
}

bool mvcc_items_from(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items)
{
    char p[8];
    uint64_t first;
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, T_JOURNAL);
    const bool written = tx_seek(c, mvcc_journal_key(p, number), &k, &v);
    tx_cursor_free(c);
    if (written) {
        first = journal_number(k);
    } else if (!mvcc_tail_from(tx, number, &first, &v)) {
        return false;
    }
    journal_decode(first, v, row, items);
    return true;
}

bool mvcc_items_next(struct rd *items, struct mvcc_item *out)
{
    if (rd_left(items) == 0) {
        return false;
    }
    out->later = rd_u16(items);
    out->table = (enum table)rd_u8(items);
    out->change = rd_u8(items);
    out->key = rd_raw(items, rd_u16(items));
    out->size = out->change == CHANGE_CHANGED_BY ? rd_u16(items) : 0;
    out->diff = out->change == CHANGE_CHANGED_BY ? rd_raw(items, rd_u16(items)) : slice_of(NULL, 0);
    tables_must(out->key.p != NULL ? 0 : MDB_CORRUPTED, "read (journal)");
    return true;
}

struct slice mvcc_apply(const struct mvcc_item *item, struct slice later, char room[MVCC_DIFF_MAX])
{
    const struct slice was = mvcc_undiff(item->diff, later, room, MVCC_DIFF_MAX);
    tables_must(was.p != NULL && was.len == item->size ? 0 : MDB_CORRUPTED, "read (journal)");
    return was;
}

bool mvcc_moment_of(struct tx *tx, uint64_t number, struct mvcc_moment *out)
{
    struct rd items;
    return mvcc_items(tx, number, out, &items);
}

/* Times rise with the numbers, so the numbers between the first and the last are halved. */
bool mvcc_moment_at(struct tx *tx, int64_t ms, struct mvcc_moment *out)
{
    struct mvcc_moment m;
    struct rd items;
    if (!mvcc_items_from(tx, 0, out, &items) || out->ms > ms ||
        !mvcc_moment_of(tx, UINT64_MAX, &m)) {
        return false;
    }
    if (m.ms <= ms) {
        *out = m;
        return true;
    }
    uint64_t low = out->first; /* what is kept up to here is not too late, ... */
    uint64_t high = m.first;   /* ... and this is */
    while (low + 1 < high) {
        const uint64_t half = low + (high - low) / 2;
        (void)mvcc_moment_of(tx, half, &m); /* there is *out at least */
        if (m.ms <= ms) {
            *out = m;
            low = half;
        } else {
            high = m.first;
        }
    }
    return true;
}

/* How the record @key was before the change @number. That may stand in the row before the last one:
 * an entry without commands has the number of the last command, too. */
bool mvcc_item_find(struct tx *tx,
                    uint64_t number,
                    enum table t,
                    struct slice key,
                    struct mvcc_item *out)
{
    struct rd items;
    struct mvcc_moment m = {.first = number + 1};
    while (mvcc_items(tx, m.first - 1, &m, &items) && m.last >= number) {
        while (mvcc_items_next(&items, out)) {
            if (m.first + out->later == number && out->table == t &&
                out->change == CHANGE_CHANGED_BY && slice_eq(out->key, key)) {
                return true;
            }
        }
    }
    return false;
}
