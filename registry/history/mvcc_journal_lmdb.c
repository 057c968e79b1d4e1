/* Reads the journal, which lists the rows that each change wrote. mvcc_write_lmdb.c describes the
 * format. The newest rows are in the tail, and all others in T_JOURNAL. */
#include "registry/history/mvcc_lmdb.h"

struct slice mvcc_journal_key(char p[8], uint64_t number)
{
    for (int i = 0; i < 8; i++) {
        p[i] = (char)(number >> 8 * (7 - i));
    }
    return slice_of(p, 8);
}

/* Find the nearest row of T_JOURNAL from @number on in the given direction. */
static bool find_stored(struct tx *tx,
                        uint64_t number,
                        bool backward,
                        uint64_t *first,
                        struct slice *value)
{
    char storage[8];
    struct slice key = mvcc_journal_key(storage, number);
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_JOURNAL, T_JOURNAL);
    const bool found =
        backward ? tables_seek_last(cursor, key, &key, value) : tx_seek(cursor, key, &key, value);
    mvcc_cursor_put(tx, cursor);
    struct rd in = rd_of(key);
    *first = __builtin_bswap64(rd_u64(&in));
    tables_must(rd_done(&in) ? 0 : MDB_CORRUPTED, "read (journal)");
    return found;
}

static bool decode_journal_row(uint64_t first,
                               struct slice value,
                               struct mvcc_moment *row,
                               struct rd *items)
{
    *items = rd_of(value);
    const uint8_t version = rd_u8(items);
    row->first = first;
    row->ms = (int64_t)rd_u64(items);
    row->last = first + rd_u16(items);
    tables_must(version == JOURNAL_VERSION && rd_ok(items) ? 0 : MDB_CORRUPTED, "read (journal)");
    return true;
}

bool mvcc_items(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items)
{
    uint64_t first;
    struct slice value;
    return (mvcc_tail_find(tx, number, true, &first, &value) ||
            find_stored(tx, number, true, &first, &value)) &&
           decode_journal_row(first, value, row, items);
}

bool mvcc_items_from(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items)
{
    uint64_t first;
    struct slice value;
    return (find_stored(tx, number, false, &first, &value) ||
            mvcc_tail_find(tx, number, false, &first, &value)) &&
           decode_journal_row(first, value, row, items);
}

bool mvcc_items_next(struct rd *items, struct mvcc_item *out)
{
    if (rd_left(items) == 0) {
        return false;
    }
    out->offset = rd_u16(items);
    out->table = (enum table)rd_u8(items);
    out->change = rd_u8(items);
    out->key = rd_raw(items, rd_u16(items));
    out->size = out->change == CHANGE_DELTA ? rd_u16(items) : 0;
    out->diff = out->change == CHANGE_DELTA ? rd_raw(items, rd_u16(items)) : slice_of(NULL, 0);
    tables_must(out->key.p != NULL ? 0 : MDB_CORRUPTED, "read (journal)");
    return true;
}

struct slice mvcc_apply(const struct mvcc_item *item, struct slice later, char out[MVCC_DIFF_MAX])
{
    const struct slice value = mvcc_undiff(item->diff, later, out, MVCC_DIFF_MAX);
    tables_must(value.p != NULL && value.len == item->size ? 0 : MDB_CORRUPTED, "read (journal)");
    return value;
}

bool mvcc_moment_of(struct tx *tx, uint64_t number, struct mvcc_moment *out)
{
    struct rd items;
    return mvcc_items(tx, number, out, &items);
}

/* Times never decrease, so this is a binary search over the numbers. */
bool mvcc_moment_at(struct tx *tx, int64_t ms, struct mvcc_moment *out)
{
    struct mvcc_moment row;
    struct rd items;
    if (!mvcc_items_from(tx, 0, out, &items) || out->ms > ms ||
        !mvcc_moment_of(tx, UINT64_MAX, &row)) {
        return false;
    }
    uint64_t low = row.ms <= ms ? row.first - 1 : out->first;
    for (uint64_t too_late = row.first + 1; low + 1 < too_late;) {
        const uint64_t middle = low + (too_late - low) / 2;
        if (mvcc_moment_of(tx, middle, &row) && row.ms <= ms) {
            *out = row;
            low = middle;
        } else {
            too_late = row.first;
        }
    }
    return true;
}

uint64_t mvcc_journal_seek(struct tx *tx, uint64_t number, bool backward)
{
    struct mvcc_moment row;
    struct rd items;
    if (mvcc_items(tx, number, &row, &items) && (backward || row.last >= number)) {
        return row.last < number ? row.last : number;
    }
    return !backward && mvcc_items_from(tx, number, &row, &items) ? row.first : 0;
}

/* The items of one change. They can be in two rows, because an entry without commands has the
 * number of the previous command. */
struct change_items {
    uint64_t number;
    struct mvcc_moment row; /* the current row; initially it starts after the change */
    struct rd items;
};

static bool next_change_item(struct tx *tx, struct change_items *it, struct mvcc_item *out)
{
    for (;;) {
        while (mvcc_items_next(&it->items, out)) {
            if (it->row.first + out->offset == it->number) {
                return true;
            }
        }
        struct mvcc_moment row;
        if (it->row.first < it->number || !mvcc_items(tx, it->row.first - 1, &row, &it->items) ||
            row.last < it->number) {
            return false;
        }
        it->row = row;
    }
}

bool mvcc_item_find(struct tx *tx,
                    uint64_t number,
                    enum table t,
                    struct slice key,
                    struct mvcc_item *out)
{
    struct change_items it = {.number = number, .row.first = number + 1};
    while (next_change_item(tx, &it, out)) {
        if (out->table == t && out->change == CHANGE_DELTA && slice_eq(out->key, key)) {
            return true;
        }
    }
    return false;
}

struct mvcc_command mvcc_read_command(struct tx *tx, uint64_t number, mvcc_row_fn each, void *arg)
{
    struct change_items it = {.number = number, .row.first = number + 1};
    struct mvcc_command command = {.ms = 0};
    struct mvcc_item item;
    while (next_change_item(tx, &it, &item)) {
        if ((unsigned)item.table == MVCC_AUTHOR) {
            command.author = item.key;
        } else if (each != NULL) {
            each(arg, item.table, item.key);
        }
    }
    /* Older versions wrote no item for a lazy delete without an author. Garbage collection starts
     * in the same log entry, so the next row has its time. */
    if (it.row.first <= number || mvcc_items_from(tx, number, &it.row, &it.items) ||
        mvcc_moment_of(tx, number, &it.row)) {
        command.ms = it.row.ms;
    }
    return command;
}
