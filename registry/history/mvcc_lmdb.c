/* Reading what rows were. What a row was at N is found from a version of later on:
 *
 *     the first entry of T_VERSIONS with a higher number; without one, the row as it is now
 *     while that version was made by a change behind N: what the journal says that it was before
 *
 * For index tables, whose rows follow from records, that is decided by the record. */
#include "registry/history/mvcc_lmdb.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"

enum { NUMBER_SIZE = 7 };
static_assert(1 + MVCC_KEY_MAX + NUMBER_SIZE == sizeof(((struct mvcc_key *)0)->p), "a key fits");

/* ---- keys ---- */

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
    if (x.len <= NUMBER_SIZE || y.len <= NUMBER_SIZE) { /* not ours */
        return slice_cmp(x, y);
    }
    const int rows =
        slice_cmp(slice_of(x.p, x.len - NUMBER_SIZE), slice_of(y.p, y.len - NUMBER_SIZE));
    return rows != 0 ? rows
                     : memcmp(x.p + x.len - NUMBER_SIZE, y.p + y.len - NUMBER_SIZE, NUMBER_SIZE);
}

MDB_cursor *mvcc_open(struct tx *tx, enum table t)
{
    MDB_cursor *c;
    const MDB_dbi aside = tx->aside ? tx->t->aside[t] : 0;
    tables_must(mdb_cursor_open(tx->txn, aside != 0 ? aside : tx->t->dbi[t], &c), "read (history)");
    return c;
}

static bool past_now(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    MDB_val k = {key.len, (void *)(uintptr_t)key.p};
    MDB_val v;
    const int rc = key.len == 0 ? MDB_NOTFOUND : mdb_get(tx->txn, tx->t->dbi[t], &k, &v);
    if (rc != MDB_NOTFOUND) {
        tables_must(rc, "read (get)");
        *value = slice_of(v.mv_data, v.mv_size);
    }
    return rc == 0;
}

/* ---- values ---- */

struct mvcc_value {
    struct mvcc_value *next;
    char p[];
};

struct slice mvcc_value_new(struct tx *tx, struct slice s)
{
    struct mvcc_value *v = malloc(sizeof *v + s.len);
    if (v == NULL) {
        log_fatal("registry", "Out of memory for a history row: bytes=%zu", s.len);
    }
    v->next = tx->mvcc_values;
    tx->mvcc_values = v;
    if (s.len > 0) {
        memcpy(v->p, s.p, s.len);
    }
    return slice_of(v->p, s.len);
}

const void *tx_mvcc_mark(const struct tx *tx)
{
    return tx->mvcc_values;
}

void tx_mvcc_release(struct tx *tx, const void *mark)
{
    if (tx->reader != NULL) {
        mvcc_reader_forget(tx->reader);
    }
    while (tx->mvcc_values != NULL && tx->mvcc_values != mark) {
        struct mvcc_value *v = tx->mvcc_values;
        tx->mvcc_values = v->next;
        free(v);
    }
}

void tx_read_at(struct tx *tx, uint64_t number)
{
    assert(tx->remembers == 0);
    tx->at = number;
}

uint64_t tx_read_index(const struct tx *tx)
{
    return tx->at;
}

/* @value is what the record was at some time behind tx->at, with no entry of T_VERSIONS between.
 * Follow the journal back. False: it did not exist. Records of an archive that somebody made may
 * name any change as their last: then the way ends there. */
static bool past_follow(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    char rooms[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct mvcc_stamps s = mvcc_stamps(t, *value);
    uint64_t later = UINT64_MAX;
    while (s.modified > tx->at && s.modified < later) {
        struct mvcc_item item;
        if (s.created > tx->at) {
            return false;
        }
        if (!mvcc_item_find(tx, s.modified, t, key, &item)) {
            break;
        }
        *value = mvcc_apply(&item, *value, rooms[steps++ % 2]);
        later = s.modified;
        s = mvcc_stamps(t, *value);
    }
    if (steps > 0) {
        *value = mvcc_value_new(tx, *value);
    }
    return true;
}

bool mvcc_entry_at(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct mvcc_entry *out)
{
    MDB_val v;
    const int rc = mdb_cursor_get(c, &k, &v, op);
    if (rc == MDB_NOTFOUND) {
        return false;
    }
    tables_must(rc, "read (history)");
    const char *const p = k.mv_data;
    out->number = mvcc_number(slice_of(p, k.mv_size));
    tables_must(v.mv_size > 0 ? 0 : MDB_CORRUPTED, "read (history)");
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

bool mvcc_next_full_version(struct tx *tx,
                            enum table t,
                            struct slice key,
                            uint64_t number,
                            struct slice *value)
{
    struct mvcc_entry e;
    unsigned steps = 0;
    MDB_cursor *c = mvcc_open(tx, T_VERSIONS);
    bool more = mvcc_entry_seek(c, t, key, number + 1, &e);
    while (more && e.table == t && slice_eq(e.key, mvcc_short_key(key)) &&
           e.value.p[0] != WAS_WHOLE) {
        more = ++steps < WHOLE_EVERY && mvcc_entry_at(c, (MDB_val){0, NULL}, MDB_NEXT, &e);
    }
    mdb_cursor_close(c);
    *value = more ? slice_of(e.value.p + 1, e.value.len - 1) : slice_of(NULL, 0);
    return more && e.table == t && slice_eq(e.key, mvcc_short_key(key));
}

struct slice mvcc_entry_value(struct tx *tx, const struct mvcc_entry *e, char room[MVCC_DIFF_MAX])
{
    struct slice whole;
    struct rd in = rd_of(e->value);
    if (rd_u8(&in) != WAS_NEAR) {
        return slice_of(in.p, rd_left(&in));
    }
    const uint16_t size = rd_u16(&in);
    const bool any = mvcc_next_full_version(tx, e->table, e->key, e->number, &whole);
    const struct slice was =
        any ? mvcc_undiff(slice_of(in.p, rd_left(&in)), whole, room, MVCC_DIFF_MAX)
            : slice_of(NULL, 0);
    tables_must(was.p != NULL && was.len == size ? 0 : MDB_CORRUPTED, "read (history)");
    return was;
}

uint64_t mvcc_deleted_at(struct tx *tx, enum table t, struct slice key, uint64_t number)
{
    struct mvcc_entry e;
    MDB_cursor *c = mvcc_open(tx, T_VERSIONS);
    const MDB_cursor_op before = mvcc_entry_seek(c, t, key, number + 1, &e) ? MDB_PREV : MDB_LAST;
    bool more = mvcc_entry_at(c, (MDB_val){0, NULL}, before, &e);
    key = mvcc_short_key(key);
    while (more && e.table == t && slice_eq(e.key, key) && e.value.p[0] == WAS_NONE) {
        more = mvcc_entry_at(c, (MDB_val){0, NULL}, MDB_PREV, &e);
    }
    mdb_cursor_close(c);
    return more && e.table == t && slice_eq(e.key, key) ? e.number : 0;
}

bool mvcc_resolve(struct tx *tx,
                  enum table t,
                  struct slice key,
                  const struct mvcc_entry *e,
                  const struct slice *now,
                  struct slice *value)
{
    if (e != NULL ? e->value.p[0] == WAS_NONE : now == NULL) {
        return false;
    }
    char room[MVCC_DIFF_MAX];
    *value = e != NULL ? mvcc_entry_value(tx, e, room) : *now;
    if (value->p == room) {
        *value = mvcc_value_new(tx, *value);
    }
    switch (mvcc_way(t)) {
        case MVCC_RECORD:
            return past_follow(tx, t, key, value);
        case MVCC_INDEX: {
            struct slice record;
            return mvcc_get(tx, mvcc_records_of(t, key), *value, &record) &&
                   mvcc_index_has(t, key, record);
        }
        case MVCC_LINK: { /* an archive that somebody made may have others */
            struct slice record;
            return mvcc_get(tx, mvcc_records_of(t, key), *value, &record);
        }
        case MVCC_NOT:
        case MVCC_NAMES:
        case MVCC_PLAIN:
            return true;
    }
    return true;
}

static bool past_look(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    struct mvcc_entry e;
    struct slice now;
    const bool exists = past_now(tx, t, key, &now);
    if (!mvcc_is_versioned(t, key)) {
        *value = now;
        return exists;
    }
    MDB_cursor *c =
        tx->reader != NULL ? mvcc_reader_cursor(tx, T_VERSIONS, t) : mvcc_open(tx, T_VERSIONS);
    const bool kept = mvcc_entry_seek(c, t, key, tx->at + 1, &e) && e.table == t &&
                      slice_eq(e.key, mvcc_short_key(key));
    if (tx->reader == NULL) {
        mdb_cursor_close(c);
    }
    return mvcc_resolve(tx, t, key, kept ? &e : NULL, exists ? &now : NULL, value);
}

bool mvcc_get(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    bool was;
    if (mvcc_way(t) != MVCC_RECORD) {
        return past_look(tx, t, key, value);
    }
    if (!mvcc_recall(tx, t, key, &was, value)) {
        was = past_look(tx, t, key, value);
        mvcc_retain(tx, t, key, was, *value);
    }
    return was;
}

/* ---- room ---- */

static uint64_t table_size(struct tx *tx, enum table t)
{
    MDB_stat st;
    tables_must(mdb_stat(tx->txn, tx->t->dbi[t], &st), "read (stat)");
    return (uint64_t)(st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages) * st.ms_psize;
}

uint64_t mvcc_size(struct tx *tx)
{
    return table_size(tx, T_VERSIONS) + table_size(tx, T_JOURNAL);
}
