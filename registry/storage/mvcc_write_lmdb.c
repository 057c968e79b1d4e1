/* Writes and expires row versions. The first write of a row in a change records its old value. When
 * the change ends, the recorded values are compared with the new ones and stored:
 *
 *     T_JOURNAL   BE u64 first number of some changes of one log entry
 *                 -> u8 version (1), i64 ms, u16 offset of the last change, items
 *     item        u16 offset of the change, u8 table, u8 enum mvcc_change, u16 + key;
 *                 for CHANGE_DELTA also u16 old size, u16 + delta.
 *                 The first item of a change can have the table AUTHOR_TABLE and the author as key
 *     T_VERSIONS  u8 table, key, BE u56 number -> u8 enum mvcc_form, value
 *
 * Appending to the journal is cheap (mvcc_tail_lmdb.c). A delta yields a record's previous version,
 * whose stamps name the change before that (mvcc_rows.h). T_VERSIONS holds the versions that such a
 * chain cannot reach: deleted rows and rows without stamps. It also holds periodic full versions
 * that keep the chains short. Those are redundant, so they are written with the journal's tail. */
#include <string.h>

#include "base/hash.h"
#include "registry/storage/mvcc_lmdb.h"

enum {
    DELTA_ROWS_MAX = 32, /* a larger change stores full versions: finding a delta is a scan */
    DEFERRED_SIZE_MAX = 256 * 1024,
    RECORD_CHAIN_LENGTH = 12,
    KEY_CHAIN_LENGTH = 64,
};

/* ---- Recording writes ---- */

static void put_optional(struct buf *out, const struct slice *value)
{
    buf_put_u8(out, value != NULL);
    buf_put_bytes(out, value != NULL ? *value : slice_of(NULL, 0));
}

static const struct slice *read_optional(struct rd *in, struct slice *storage)
{
    const bool present = rd_u8(in) != 0;
    *storage = rd_bytes(in);
    return present ? storage : NULL;
}

void mvcc_before_write(struct tx *tx,
                       struct mvcc_row row,
                       const struct slice *before,
                       const struct slice *after)
{
    struct mvcc_pending *p = &tx->t->history;
    if (!hash_map_put(&p->written, hash64(hash64_mix(row.table), row.key), 0)) {
        p->rewritten = true;
    } else if (mvcc_strategy(row.table) != MVCC_INDEX || before != NULL) {
        buf_put_u8(&p->rows, (uint8_t)row.table);
        buf_put_bytes(&p->rows, row.key);
        put_optional(&p->rows, before);
        put_optional(&p->rows, after);
    }
}

/* ---- Storing a change ---- */

void mvcc_store(struct tx *tx, struct mvcc_row row, uint64_t number, const struct slice *value)
{
    struct buf *stored = &tx->t->history.value;
    struct mvcc_key key;
    buf_reset(stored);
    buf_put_u8(stored, value == NULL ? VERSION_ABSENT : VERSION_FULL);
    buf_add_slice(stored, value == NULL ? slice_of(NULL, 0) : *value);
    mvcc_require_memory(buf_ok(stored));
    tx_put(tx, T_VERSIONS, mvcc_key(&key, row, number), buf_slice(stored));
}

/* Store the value that @row had before its first write with the current number. If an earlier entry
 * had the same number, @before can be the value between two writes. */
static void store_old_value(struct tx *tx, struct mvcc_row row, const struct slice *before)
{
    const uint64_t number = tx->change;
    const bool reused = tx->t->history.number_reused;
    struct journal_item item;
    struct slice value;
    char storage[MVCC_DIFF_MAX];
    if (reused && mvcc_last_version(tx, row, number) == number) {
        return;
    }
    if (reused && journal_find_item(tx, number, row, CHANGE_CREATED, &item)) {
        before = NULL;
    } else if (reused && before != NULL &&
               journal_find_item(tx, number, row, CHANGE_DELTA, &item)) {
        value = mvcc_apply(item.diff, item.size, *before, storage);
        before = &value;
    }
    mvcc_store(tx, row, number, before);
}

void journal_put_item(struct buf *b, uint64_t offset, struct mvcc_row row, uint8_t change)
{
    buf_put_u16(b, (uint16_t)offset);
    buf_put_u8(b, (uint8_t)row.table);
    buf_put_u8(b, change);
    buf_put_u16(b, (uint16_t)row.key.len);
    buf_add_slice(b, row.key);
}

static void add_item(struct mvcc_pending *p, struct mvcc_row row, enum mvcc_change change)
{
    p->last = (uint16_t)(p->number - p->first);
    journal_put_item(&p->items, p->last, row, (uint8_t)change);
}

/* Add an item with the delta from @after to @before. Returns false if the values are too large. */
static bool add_delta(struct tx *tx, struct mvcc_row row, struct slice before, struct slice after)
{
    struct mvcc_pending *p = &tx->t->history;
    char storage[MVCC_DELTA_SIZE_MAX];
    const struct slice delta = mvcc_diff(&tx->t->lz4, before, after, storage);
    if (delta.len == 0) {
        return false;
    }
    add_item(p, row, CHANGE_DELTA);
    buf_put_u16(&p->items, (uint16_t)before.len);
    buf_put_u16(&p->items, (uint16_t)delta.len);
    buf_add_slice(&p->items, delta);
    /* A query reads all records of a service, so their chains are short and even. Keys are written
     * most often and read one at a time, so a random choice is sufficient. */
    if (row.table == T_KV ? hash64_mix(p->number) % KEY_CHAIN_LENGTH == 0
                          : mvcc_full_version_is_due(tx->t->counts, row.table, row.key, p->number,
                                                     RECORD_CHAIN_LENGTH)) {
        struct mvcc_key key;
        buf_put_bytes(&p->deferred, mvcc_key(&key, row, p->number));
        buf_put_u32(&p->deferred, (uint32_t)before.len + 1);
        buf_put_u8(&p->deferred, VERSION_FULL);
        buf_add_slice(&p->deferred, before);
    }
    return true;
}

static void store_row(struct tx *tx,
                      struct mvcc_row row,
                      const struct slice *before,
                      const struct slice *after)
{
    struct mvcc_pending *p = &tx->t->history;
    const enum mvcc_strategy strategy = mvcc_strategy(row.table);
    const bool is_update = before != NULL && after != NULL;
    if (is_update ? strategy == MVCC_NAMES || strategy == MVCC_INDEX || slice_eq(*before, *after)
                  : before == after) {
        return;
    }
    if (p->by.len > 0) {
        add_item(p, (struct mvcc_row){AUTHOR_TABLE, p->by}, CHANGE_CREATED);
        p->by = slice_of(NULL, 0);
    }
    if (row.table == T_RANGE_TOMBSTONES && before == NULL) {
        add_item(p, row, CHANGE_CREATED); /* The item gives a lazy delete its time. */
    }
    if (strategy == MVCC_RECORD) {
        p->records++;
        p->index_slack -= MIN(p->index_slack, 1);
        const struct mvcc_stamps stamps =
            after != NULL ? mvcc_stamps(row.table, *after) : (struct mvcc_stamps){0, 0};
        if (is_update && stamps.modified == p->number && stamps.created < p->number &&
            p->written.len <= DELTA_ROWS_MAX && !p->number_reused &&
            add_delta(tx, row, *before, *after)) {
            return;
        }
        add_item(p, row,
                 is_update ? CHANGE_UPDATED : (after != NULL ? CHANGE_CREATED : CHANGE_DELETED));
        if (before == NULL && stamps.created == p->number) {
            return; /* The stamp shows that the record did not exist before. */
        }
    }
    store_old_value(tx, row, before);
}

/* Store the rows that the current change has written. */
static void store_change(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->history;
    mvcc_require_memory(buf_ok(&p->rows) && !p->written.failed);
    if (p->rows.len == 0) {
        return;
    }
    for (struct rd in = rd_of(buf_slice(&p->rows)); rd_left(&in) > 0;) {
        struct slice values[2];
        const enum table t = (enum table)rd_u8(&in);
        const struct slice key = rd_bytes(&in);
        const struct slice *before = read_optional(&in, &values[0]);
        const struct slice *after = read_optional(&in, &values[1]);
        if (p->rewritten) {
            after = tx_get(tx, t, key, &values[1]) ? &values[1] : NULL;
        }
        store_row(tx, (struct mvcc_row){t, key}, before, after);
    }
    p->rewritten = false;
    buf_reset(&p->rows);
    hash_map_clear(&p->written);
}

void journal_put_head(struct buf *b, const struct journal_row *row)
{
    buf_put_u8(b, JOURNAL_VERSION);
    buf_put_u64(b, (uint64_t)row->ms);
    buf_put_u16(b, (uint16_t)(row->last - row->first));
}

void mvcc_write(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->history;
    mvcc_tail_write(tx);
    mvcc_require_memory(buf_ok(&p->deferred));
    for (struct rd in = rd_of(buf_slice(&p->deferred)); rd_left(&in) > 0;) {
        const struct slice key = rd_bytes(&in);
        tx_put(tx, T_VERSIONS, key, rd_bytes(&in));
    }
    buf_reset(&p->deferred);
}

/* Turn the pending items into a journal row. An entry without commands has the number of the
 * previous command, so its items may belong to an existing row. */
static void finish_journal_row(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->history;
    if (p->items.len == 0) {
        return;
    }
    buf_reset(&p->value);
    journal_put_head(&p->value, &(struct journal_row){
                                    .first = p->first, .last = p->first + p->last, .ms = p->ms});
    buf_add_slice(&p->value, buf_slice(&p->items));
    mvcc_require_memory(buf_ok(&p->items) && buf_ok(&p->value));
    const bool may_exist = p->first <= p->newest_row;
    if (may_exist || p->deferred.len > DEFERRED_SIZE_MAX ||
        !mvcc_tail_add(tx, p->first, buf_slice(&p->value))) {
        char storage[8];
        const struct slice key = journal_key(storage, p->first);
        struct slice existing;
        mvcc_write(tx);
        if (may_exist && tx_get(tx, T_JOURNAL, key, &existing)) {
            if (p->last == 0) { /* The command keeps its time. */
                memcpy(p->value.p, existing.p, JOURNAL_HEAD);
            }
            buf_add_slice(&p->value, slice_from(existing, JOURNAL_HEAD));
            mvcc_require_memory(buf_ok(&p->value));
            tx_put(tx, T_JOURNAL, key, buf_slice(&p->value));
        } else {
            tx_append(tx, T_JOURNAL, key, buf_slice(&p->value));
        }
    }
    p->newest_row = p->first;
    buf_reset(&p->items);
}

void tx_history_end(struct tx *tx)
{
    store_change(tx);
    finish_journal_row(tx);
}

void mvcc_flush(struct tx *tx)
{
    tx_history_end(tx);
    mvcc_write(tx);
    tx->t->history.first = tx->t->history.number;
}

void tx_history_begin(struct tx *tx, uint64_t number, int64_t ms, struct slice by)
{
    struct mvcc_pending *p = &tx->t->history;
    struct journal_row last;
    store_change(tx);
    if (p->items.len > JOURNAL_ROW_SIZE) {
        finish_journal_row(tx);
    }
    if (p->number == 0 && journal_at(tx, UINT64_MAX, &last)) {
        p->ms = last.ms;
        p->newest_row = last.first;
    }
    p->number_reused = p->number == 0 || number == p->number;
    p->records = p->number_reused ? p->records : 0;
    p->number = tx->change = number;
    p->ms = MAX(ms, p->ms);
    p->first = p->items.len == 0 ? number : p->first;
    p->by = by;
}

void mvcc_pending_fini(struct mvcc_pending *p)
{
    buf_fini(&p->rows);
    buf_fini(&p->items);
    buf_fini(&p->value);
    buf_fini(&p->deferred);
    hash_map_fini(&p->written);
}

/* ---- Expiry ---- */

/* Examine up to @rows rows of T_VERSIONS from the saved position on. Returns true at the end. */
static bool expire_versions(struct tx *tx, uint64_t upto, unsigned rows)
{
    struct mvcc_key *position = &tx->t->history.expiry_position;
    struct slice key;
    struct slice value;
    void *cursor = tx_cursor(tx, T_VERSIONS);
    bool more = tx_seek(cursor, slice_of(position->p, position->len), &key, &value);
    for (unsigned examined = 0; more; examined++) {
        memcpy(position->p, key.p, key.len);
        position->len = key.len;
        if (examined == rows) {
            break;
        }
        if (mvcc_number(key) <= upto) {
            tx_cursor_free(cursor); /* A write invalidates the cursor. */
            tx_del(tx, T_VERSIONS, slice_of(position->p, position->len));
            cursor = tx_cursor(tx, T_VERSIONS);
            more = tx_seek(cursor, slice_of(position->p, position->len), &key, &value);
        } else {
            more = tx_next(cursor, &key, &value);
        }
    }
    tx_cursor_free(cursor);
    position->len = more ? position->len : 0;
    return !more;
}

bool mvcc_expire(struct tx *tx, uint64_t upto, unsigned rows)
{
    struct journal_row row;
    if (tx->t->history.expired_until == upto) {
        return true;
    }
    unsigned deleted = 0;
    for (; deleted < rows && journal_from(tx, 0, &row) && row.first <= upto; deleted++) {
        char key[8];
        mvcc_write(tx); /* The row may be in the tail. */
        tx_del(tx, T_JOURNAL, journal_key(key, row.first));
    }
    const bool done = expire_versions(tx, upto, rows) && deleted < rows;
    tx->t->history.expired_until = done ? upto : 0;
    return done;
}
