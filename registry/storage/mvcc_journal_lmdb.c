/* Reads the journal, which lists the rows that each change wrote. mvcc_write_lmdb.c describes the
 * format. The newest rows are in the tail, and all others in T_JOURNAL. */
#include "registry/storage/mvcc_lmdb.h"

struct slice journal_key(char p[8], uint64_t number)
{
    for (int i = 0; i < 8; i++) {
        p[i] = (char)(number >> 8 * (7 - i));
    }
    return slice_of(p, 8);
}

bool journal_decode(uint64_t first, struct slice value, struct journal_row *out)
{
    out->items = rd_of(value);
    const uint8_t version = rd_u8(&out->items);
    out->first = first;
    out->ms = (int64_t)rd_u64(&out->items);
    out->last = first + rd_u16(&out->items);
    return version == JOURNAL_VERSION && rd_ok(&out->items);
}

/* Find the nearest row of T_JOURNAL from @number on in the given direction. */
static bool find_stored(struct tx *tx, uint64_t number, bool backward, struct journal_row *out)
{
    char storage[8];
    struct slice key = journal_key(storage, number);
    struct slice value;
    MDB_cursor *cursor = mvcc_cursor_get(tx, T_JOURNAL, T_JOURNAL);
    const bool found =
        backward ? tables_seek_last(cursor, key, &key, &value) : tx_seek(cursor, key, &key, &value);
    mvcc_cursor_put(tx, cursor);
    struct rd in = rd_of(key);
    const uint64_t first = __builtin_bswap64(rd_u64(&in));
    mvcc_require_intact(!found || (rd_done(&in) && journal_decode(first, value, out)));
    return found;
}

bool journal_at(struct tx *tx, uint64_t number, struct journal_row *out)
{
    return mvcc_tail_find(tx, number, true, out) || find_stored(tx, number, true, out);
}

bool journal_from(struct tx *tx, uint64_t number, struct journal_row *out)
{
    return find_stored(tx, number, false, out) || mvcc_tail_find(tx, number, false, out);
}

uint64_t journal_entry_start(struct tx *tx, uint64_t number)
{
    struct journal_row row;
    struct journal_row previous;
    if (!journal_at(tx, number, &row)) {
        return number;
    }
    while (row.first > 0 && journal_at(tx, row.first - 1, &previous) && previous.ms == row.ms &&
           rd_left(&previous.items) > JOURNAL_ROW_SIZE) {
        row = previous;
    }
    return row.first;
}

/* Times never decrease, so this is a binary search over the numbers. */
bool journal_at_time(struct tx *tx, int64_t ms, struct journal_row *out)
{
    struct journal_row row;
    if (!journal_from(tx, 0, out) || out->ms > ms || !journal_at(tx, UINT64_MAX, &row)) {
        return false;
    }
    uint64_t low = row.ms <= ms ? row.first - 1 : out->first;
    for (uint64_t too_late = row.first + 1; low + 1 < too_late;) {
        const uint64_t middle = low + (too_late - low) / 2;
        if (journal_at(tx, middle, &row) && row.ms <= ms) {
            *out = row;
            low = middle;
        } else {
            too_late = row.first;
        }
    }
    return true;
}

uint64_t journal_seek(struct tx *tx, uint64_t number, bool backward)
{
    struct journal_row row;
    if (journal_at(tx, number, &row) && (backward || row.last >= number)) {
        return MIN(row.last, number);
    }
    return !backward && journal_from(tx, number, &row) ? row.first : 0;
}

bool journal_item_next(struct journal_row *row, struct journal_item *out)
{
    struct rd *in = &row->items;
    if (rd_left(in) == 0) {
        return false;
    }
    out->number = row->first + rd_u16(in);
    out->row.table = (enum table)rd_u8(in);
    out->change = rd_u8(in);
    out->row.key = rd_raw(in, rd_u16(in));
    out->size = out->change == CHANGE_DELTA ? rd_u16(in) : 0;
    out->diff = out->change == CHANGE_DELTA ? rd_raw(in, rd_u16(in)) : slice_of(NULL, 0);
    mvcc_require_intact(rd_ok(in));
    return true;
}

struct slice mvcc_apply(struct slice diff, size_t size, struct slice later, char out[MVCC_DIFF_MAX])
{
    const struct slice value = mvcc_undiff(diff, later, out);
    mvcc_require_intact(value.len == size);
    return value;
}

/* Return the next item of the change @number. Initially, @row is empty and starts after the change.
 * The items can be in two rows, because an entry without commands reuses the previous number. */
static bool next_item_of(struct tx *tx,
                         uint64_t number,
                         struct journal_row *row,
                         struct journal_item *out)
{
    for (struct journal_row previous;; *row = previous) {
        while (journal_item_next(row, out)) {
            if (out->number == number) {
                return true;
            }
        }
        if (row->first < number || !journal_at(tx, row->first - 1, &previous) ||
            previous.last < number) {
            return false;
        }
    }
}

bool journal_find_item(struct tx *tx,
                       uint64_t number,
                       struct mvcc_row row,
                       enum mvcc_change change,
                       struct journal_item *out)
{
    struct journal_row position = {.first = number + 1};
    while (next_item_of(tx, number, &position, out)) {
        if (out->change == change && mvcc_row_eq(out->row, row)) {
            return true;
        }
    }
    return false;
}

struct mvcc_command mvcc_read_command(struct tx *tx, uint64_t number, mvcc_row_fn each, void *arg)
{
    struct journal_row row = {.first = number + 1};
    struct mvcc_command command = {.ms = 0};
    struct journal_item item;
    while (next_item_of(tx, number, &row, &item)) {
        if (item.row.table == AUTHOR_TABLE) {
            command.author = item.row.key;
        } else if (each != NULL) {
            each(arg, item.row);
        }
    }
    /* Older versions wrote no item for a lazy delete without an author. Garbage collection starts
     * in the same log entry, so the next row has its time. */
    if (row.first <= number || journal_from(tx, number, &row) || journal_at(tx, number, &row)) {
        command.ms = row.ms;
    }
    return command;
}
