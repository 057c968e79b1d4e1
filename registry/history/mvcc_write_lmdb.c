/* Writes and expires row versions. The first write of a row in a change records its old value. When
 * the change ends, the recorded values are compared with the new ones and stored:
 *
 *     T_JOURNAL   BE u64 first number of some changes of one log entry
 *                 -> u8 version (1), i64 ms, u16 offset of the last change, items
 *     item        u16 offset of the change, u8 table, u8 enum mvcc_change, u16 + key;
 *                 for CHANGE_DELTA also u16 old size, u16 + delta.
 *                 The first item of a change can have the table MVCC_AUTHOR and the author as key
 *     T_VERSIONS  u8 table, key, BE u56 number -> u8 enum mvcc_form, value
 *
 * Appending to the journal is cheap (mvcc_tail_lmdb.c). A delta yields a record's previous version,
 * whose stamps name the change before that (mvcc_rows.h). T_VERSIONS holds the versions that such a
 * chain cannot reach: deleted rows and rows without stamps. It also holds periodic full versions
 * that keep the chains short. Those are redundant, so they are written with the journal's tail. */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/hash.h"
#include "registry/history/mvcc_lmdb.h"

enum {
    DELTA_ROWS_MAX = 32,     /* a larger change stores full versions: finding a delta is a scan */
    JOURNAL_ROW_SIZE = 1500, /* after this many bytes, the next change starts a new row */
    WRITTEN_SLOTS_MIN = 64,
    DEFERRED_SIZE_MAX = 256 * 1024,
    RECORD_CHAIN_LENGTH = 12,
    KEY_CHAIN_LENGTH = 64,
};

/* ---- Recording writes ---- */

/* Insert @hash into an open-addressing set, in which 0 is free. Returns false if it was there. */
static bool set_insert(uint64_t *slots, size_t capacity, uint64_t hash)
{
    size_t i = hash & (capacity - 1);
    while (slots[i] != 0 && slots[i] != hash) {
        i = (i + 1) & (capacity - 1);
    }
    const bool is_new = slots[i] == 0;
    slots[i] = hash;
    return is_new;
}

static bool is_first_write(struct mvcc_pending *p, enum table t, struct slice key)
{
    if (p->n_written * 2 >= p->written_capacity) {
        const size_t capacity = MAX(WRITTEN_SLOTS_MIN, p->written_capacity * 2);
        uint64_t *slots = calloc(capacity, sizeof *slots);
        mvcc_require_memory(slots != NULL);
        for (size_t i = 0; i < p->written_capacity; i++) {
            if (p->written[i] != 0) {
                set_insert(slots, capacity, p->written[i]);
            }
        }
        free(p->written);
        p->written = slots;
        p->written_capacity = capacity;
    }
    const bool is_first = set_insert(p->written, p->written_capacity, hash64(t + 1, key) | 1);
    p->n_written += is_first;
    return is_first;
}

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
                       enum table t,
                       struct slice key,
                       const struct slice *before,
                       const struct slice *after)
{
    struct mvcc_pending *p = &tx->t->history;
    if (!is_first_write(p, t, key)) {
        p->rewritten = true;
    } else if (mvcc_strategy(t) != MVCC_INDEX || before != NULL) {
        buf_put_u8(&p->rows, (uint8_t)t);
        buf_put_bytes(&p->rows, key);
        put_optional(&p->rows, before);
        put_optional(&p->rows, after);
    }
}

/* ---- Storing a change ---- */

/* The journal may already list this row under the current number. @before is then the value between
 * the two writes, so return the value before the first write. */
static const struct slice *before_first_write(struct tx *tx,
                                              enum table t,
                                              struct slice key,
                                              const struct slice *before,
                                              struct slice *result,
                                              char storage[MVCC_DIFF_MAX])
{
    struct mvcc_item item;
    struct mvcc_moment row;
    struct rd items;
    const bool found = mvcc_items(tx, tx->change, &row, &items);
    while (found && mvcc_items_next(&items, &item)) {
        if (row.first + item.offset == tx->change && item.table == t && slice_eq(item.key, key)) {
            if (item.change != CHANGE_DELTA || before == NULL) {
                return item.change == CHANGE_CREATED ? NULL : before;
            }
            *result = mvcc_apply(&item, *before, storage);
            return result;
        }
    }
    return before;
}

static void put_version(struct tx *tx, enum table t, struct slice key, const struct slice *before)
{
    struct mvcc_pending *p = &tx->t->history;
    struct mvcc_key version;
    struct slice value;
    char storage[MVCC_DIFF_MAX];
    mvcc_key(&version, t, key, tx->change);
    if (p->number_reused) {
        if (tx_get(tx, T_VERSIONS, slice_of(version.p, version.len), &value)) {
            return; /* The first write has stored the old value. */
        }
        before = before_first_write(tx, t, key, before, &value, storage);
    }
    buf_reset(&p->value);
    buf_put_u8(&p->value, before == NULL ? VERSION_ABSENT : VERSION_FULL);
    buf_add_slice(&p->value, before == NULL ? slice_of(NULL, 0) : *before);
    mvcc_require_memory(buf_ok(&p->value));
    tx_put(tx, T_VERSIONS, slice_of(version.p, version.len), buf_slice(&p->value));
}

void mvcc_item_put(struct buf *b, uint16_t offset, uint8_t table, uint8_t change, struct slice key)
{
    buf_put_u16(b, offset);
    buf_put_u8(b, table);
    buf_put_u8(b, change);
    buf_put_u16(b, (uint16_t)key.len);
    buf_add_slice(b, key);
}

static void add_item(struct mvcc_pending *p, uint8_t table, enum mvcc_change type, struct slice key)
{
    p->last = (uint16_t)(p->number - p->first);
    mvcc_item_put(&p->items, p->last, table, (uint8_t)type, key);
}

/* Add an item with the delta from @after to @before. Returns false if the values are too large. */
static bool add_delta(struct tx *tx,
                      enum table t,
                      struct slice key,
                      struct slice before,
                      struct slice after)
{
    struct mvcc_pending *p = &tx->t->history;
    char delta[MVCC_DELTA_SIZE_MAX];
    const int size = MAX(before.len, after.len) <= MVCC_DIFF_MAX
                         ? mvcc_diff(before, after, delta, sizeof delta)
                         : 0;
    if (size <= 0) {
        return false;
    }
    add_item(p, (uint8_t)t, CHANGE_DELTA, key);
    buf_put_u16(&p->items, (uint16_t)before.len);
    buf_put_u16(&p->items, (uint16_t)size);
    buf_add(&p->items, delta, (size_t)size);
    /* A query reads all records of a service, so their chains are short and even. Keys are written
     * most often and read one at a time, so a random choice is sufficient. */
    if (t == T_KV
            ? hash64_mix(p->number) % KEY_CHAIN_LENGTH == 0
            : mvcc_full_version_is_due(tx->t->counts, t, key, p->number, RECORD_CHAIN_LENGTH)) {
        struct mvcc_key version;
        mvcc_key(&version, t, key, p->number);
        buf_put_bytes(&p->deferred, slice_of(version.p, version.len));
        buf_put_u32(&p->deferred, (uint32_t)before.len + 1);
        buf_put_u8(&p->deferred, VERSION_FULL);
        buf_add_slice(&p->deferred, before);
    }
    return true;
}

static void store_row(struct tx *tx,
                      enum table t,
                      struct slice key,
                      const struct slice *before,
                      const struct slice *after)
{
    struct mvcc_pending *p = &tx->t->history;
    const enum mvcc_strategy strategy = mvcc_strategy(t);
    const bool is_update = before != NULL && after != NULL;
    if (is_update ? strategy == MVCC_NAMES || strategy == MVCC_INDEX || slice_eq(*before, *after)
                  : before == after) {
        return;
    }
    if (p->by.len > 0) {
        add_item(p, MVCC_AUTHOR, CHANGE_CREATED, p->by);
        p->by = slice_of(NULL, 0);
    }
    if (t == T_RANGE_TOMBSTONES && before == NULL) { /* The item gives a lazy delete its time. */
        add_item(p, (uint8_t)t, CHANGE_CREATED, key);
    }
    if (strategy == MVCC_RECORD) {
        p->records++;
        p->index_slack -= MIN(p->index_slack, 1);
        const struct mvcc_stamps stamps =
            after != NULL ? mvcc_stamps(t, *after) : (struct mvcc_stamps){0, 0};
        if (is_update && stamps.modified == p->number && stamps.created < p->number &&
            p->n_written <= DELTA_ROWS_MAX && !p->number_reused &&
            add_delta(tx, t, key, *before, *after)) {
            return;
        }
        add_item(p, (uint8_t)t,
                 is_update ? CHANGE_UPDATED : (after != NULL ? CHANGE_CREATED : CHANGE_DELETED),
                 key);
        if (before == NULL && stamps.created == p->number) {
            return; /* The stamp shows that the record did not exist before. */
        }
    }
    put_version(tx, t, key, before);
}

/* Store the rows that the current change has written. */
static void store_change(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->history;
    mvcc_require_memory(buf_ok(&p->rows));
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
        store_row(tx, t, key, before, after);
    }
    p->rewritten = false;
    buf_reset(&p->rows);
    memset(p->written, 0, p->written_capacity * sizeof *p->written);
    p->n_written = 0;
}

void mvcc_journal_head(struct buf *b, const struct mvcc_moment *row)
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
    mvcc_journal_head(&p->value, &(struct mvcc_moment){p->first, p->first + p->last, p->ms});
    buf_add_slice(&p->value, buf_slice(&p->items));
    mvcc_require_memory(buf_ok(&p->items) && buf_ok(&p->value));
    const bool may_exist = p->first <= p->newest_row;
    if (may_exist || p->deferred.len > DEFERRED_SIZE_MAX ||
        !mvcc_tail_add(tx, p->first, buf_slice(&p->value))) {
        char storage[8];
        const struct slice key = mvcc_journal_key(storage, p->first);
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
    struct mvcc_moment last;
    store_change(tx);
    if (p->items.len > JOURNAL_ROW_SIZE) {
        finish_journal_row(tx);
    }
    if (p->number == 0 && mvcc_moment_of(tx, UINT64_MAX, &last)) {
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
    free(p->written);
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
    struct mvcc_moment row;
    struct rd items;
    if (tx->t->history.expired_until == upto) {
        return true;
    }
    unsigned deleted = 0;
    for (; deleted < rows && mvcc_items_from(tx, 0, &row, &items) && row.first <= upto; deleted++) {
        char key[8];
        mvcc_write(tx); /* The row may be in the tail. */
        tx_del(tx, T_JOURNAL, mvcc_journal_key(key, row.first));
    }
    const bool done = expire_versions(tx, upto, rows) && deleted < rows;
    tx->t->history.expired_until = done ? upto : 0;
    return done;
}
