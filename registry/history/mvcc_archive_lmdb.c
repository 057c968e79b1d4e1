/* A version of a record is found where mvcc_lmdb.c finds it: in T_VERSIONS, or by following the
 * journal from the next one. So for each row the entries of T_VERSIONS are gone through backwards,
 * and between two of them the journal is followed:
 *
 *     now ─► journal ─► journal ─► entry ─► journal ─► entry ─► ... ─► the floor */
#include "registry/history/mvcc_archive.h"

#include <string.h>

#include "base/log/log.h"
#include "registry/history/author.h"
#include "registry/history/mvcc_lmdb.h"
#include "registry/storage/keys.h"

struct slice mvcc_row_key(struct slice key)
{
    return mvcc_short_key(key);
}

/* ---- reading all ---- */

struct walk {
    struct tx *tx;
    const struct mvcc_export *r;
    enum table table;
    MDB_cursor *now;  /* through the table */
    MDB_cursor *kept; /* through T_VERSIONS */
    bool over;
};

static void walk_tell(struct walk *w,
                      struct slice key,
                      uint64_t number,
                      bool existed,
                      struct slice value)
{
    const struct mvcc_version v = {w->table, mvcc_short_key(key), number, existed, value};
    w->over = w->over || !w->r->version(w->r->arg, &v);
}

/* @value is a record as it was up to some change; the entry before that is of the change @from.
 * Tell what the journal has between. */
static void walk_journal(struct walk *w, struct slice key, struct slice value, uint64_t from)
{
    char rooms[2][MVCC_DIFF_MAX];
    unsigned steps = 0;
    struct mvcc_item item;
    struct mvcc_stamps s = mvcc_stamps(w->table, value);
    uint64_t later = UINT64_MAX;
    while (!w->over && s.modified > from && s.created < s.modified && s.modified < later &&
           mvcc_item_find(w->tx, s.modified, w->table, key, &item)) {
        value = mvcc_apply(&item, value, rooms[steps++ % 2]);
        walk_tell(w, key, s.modified, true, value);
        later = s.modified;
        s = mvcc_stamps(w->table, value);
    }
}

/* The entry of the row @key before the one at which the cursor is; @more: it is at one. */
static bool walk_entry_before(struct walk *w, struct slice key, bool more, struct mvcc_entry *e)
{
    const MDB_cursor_op op = more ? MDB_PREV : MDB_LAST;
    return mvcc_entry_at(w->kept, (MDB_val){0, NULL}, op, e) && e->table == w->table &&
           slice_eq(e->key, mvcc_short_key(key)) && e->number > w->r->floor;
}

/* All versions of the row @key. @now: as it is, or NULL; @kept: T_VERSIONS has some. */
static void walk_versions(struct walk *w, struct slice key, const struct slice *now, bool kept)
{
    struct mvcc_entry e;
    char room[MVCC_DIFF_MAX];
    struct slice value = now != NULL ? *now : slice_of(NULL, 0);
    bool exists = now != NULL;
    if (exists && !w->r->stays(w->r->arg, w->table, key, value)) {
        walk_tell(w, key, w->r->end, true, value);
    }
    bool more = kept && mvcc_entry_seek(w->kept, w->table, key, MVCC_NUMBER_MAX, &e);
    do {
        more = kept && walk_entry_before(w, key, more, &e);
        if (exists && mvcc_strategy(w->table) == MVCC_RECORD) {
            walk_journal(w, key, value, more ? e.number : w->r->floor);
        }
        if (more) {
            exists = e.value.p[0] != VERSION_ABSENT;
            value = mvcc_entry_value(w->tx, &e, room);
            walk_tell(w, key, e.number, exists, value);
        }
    } while (more && !w->over);
}

static bool walk_now(const struct walk *w, MDB_cursor_op op, struct slice *key, struct slice *value)
{
    MDB_val k;
    MDB_val v;
    const int rc = mdb_cursor_get(w->now, &k, &v, op);
    if (rc == MDB_NOTFOUND) {
        return false;
    }
    tables_must(rc, "read (cursor)");
    *key = slice_of(k.mv_data, k.mv_size);
    *value = slice_of(v.mv_data, v.mv_size);
    return true;
}

/* The rows that there are and those that there were, side by side. */
static void walk_table(struct walk *w)
{
    struct mvcc_entry e;
    struct slice key;
    struct slice value;
    bool now = walk_now(w, MDB_FIRST, &key, &value);
    bool kept = mvcc_entry_seek(w->kept, w->table, slice_of(NULL, 0), 0, &e) && e.table == w->table;
    while ((now || kept) && !w->over) {
        const int order = !kept ? -1 : !now ? 1 : slice_cmp(mvcc_short_key(key), e.key);
        const struct slice at = order <= 0 ? key : e.key;
        walk_versions(w, at, order <= 0 ? &value : NULL, order >= 0);
        if (order >= 0) {
            kept =
                mvcc_entry_seek(w->kept, w->table, at, MVCC_NUMBER_MAX, &e) && e.table == w->table;
        }
        if (order <= 0) {
            now = walk_now(w, MDB_NEXT, &key, &value);
        }
    }
}

void mvcc_read_versions(struct tx *tx, const struct mvcc_export *r)
{
    struct walk w = {.tx = tx, .r = r, .kept = mvcc_open(tx, T_VERSIONS)};
    for (enum table t = 0; t < TABLE_COUNT && !w.over; t++) {
        if (mvcc_strategy(t) != MVCC_NONE) {
            w.table = t;
            w.now = mvcc_open(tx, t);
            walk_table(&w);
            mdb_cursor_close(w.now);
        }
    }
    mdb_cursor_close(w.kept);
}

/* A row of the journal without what differs. */
static void journal_tell(struct walk *w, const struct mvcc_moment *row, struct rd *items)
{
    struct buf b = BUF_INIT;
    struct mvcc_item item;
    char at[8];
    mvcc_journal_head(&b, row);
    while (mvcc_items_next(items, &item)) {
        const uint8_t change = item.change == CHANGE_DELTA ? CHANGE_UPDATED : item.change;
        mvcc_item_put(&b, item.offset, (uint8_t)item.table, change, item.key);
    }
    if (!buf_ok(&b)) {
        log_fatal("registry", "Out of memory for the history journal");
    }
    w->over = !w->r->journal(w->r->arg, mvcc_journal_key(at, row->first), buf_slice(&b));
    buf_fini(&b);
}

bool mvcc_read_journal(struct tx *tx, const struct mvcc_export *r)
{
    struct walk w = {.tx = tx, .r = r};
    struct mvcc_moment row;
    struct rd items;
    const bool within = mvcc_items(tx, r->floor, &row, &items) && row.last > r->floor;
    uint64_t from = within ? row.first : r->floor + 1;
    while (!w.over && mvcc_items_from(tx, from, &row, &items)) {
        journal_tell(&w, &row, &items);
        from = row.first + 1;
    }
    return !w.over;
}

/* ---- coming back ---- */

static bool item_good(uint8_t table, uint8_t change, struct slice key)
{
    struct reg_author by;
    return table == MVCC_AUTHOR
               ? reg_author_decode(key, &by) == 0
               : table < TABLE_COUNT && change != CHANGE_DELTA && change <= CHANGE_DELETED &&
                     key.len > 0 && key.len <= KEY_SIZE;
}

bool mvcc_journal_is_valid(struct slice key, struct slice value, uint64_t end)
{
    struct rd at = rd_of(key);
    const uint64_t first = __builtin_bswap64(rd_u64(&at));
    struct rd in = rd_of(value);
    const uint8_t version = rd_u8(&in);
    const uint64_t ms = rd_u64(&in);
    const uint16_t last = rd_u16(&in);
    bool good = rd_done(&at) && first > 0 && version == JOURNAL_VERSION && ms <= MVCC_MS_MAX &&
                first <= end && last <= end - first;
    while (good && rd_left(&in) > 0) {
        const uint16_t offset = rd_u16(&in);
        const uint8_t table = rd_u8(&in);
        const uint8_t change = rd_u8(&in);
        const struct slice row = rd_raw(&in, rd_u16(&in));
        good = rd_ok(&in) && offset <= last && item_good(table, change, row);
    }
    return good && rd_done(&in);
}

/* Is there a version of the row before @v, or the same one? */
static bool version_is_late(struct tx *tx, const struct mvcc_version *v)
{
    struct mvcc_entry e;
    MDB_cursor *c = mvcc_open(tx, T_VERSIONS);
    bool more = mvcc_entry_seek(c, v->table, v->key, v->number, &e);
    bool late = more && e.table == v->table && slice_eq(e.key, v->key) && e.number == v->number;
    more = mvcc_entry_at(c, (MDB_val){0, NULL}, more ? MDB_PREV : MDB_LAST, &e);
    late = late || (more && e.table == v->table && slice_eq(e.key, v->key));
    mdb_cursor_close(c);
    return late;
}

/* Write them, the oldest first. */
static void group_write(struct tx *tx, struct mvcc_group *g)
{
    if (!buf_ok(&g->rows) || !buf_ok(&g->places)) {
        log_fatal("registry", "Out of memory for history rows: bytes=%zu", g->rows.len);
    }
    while (g->places.len > 0) {
        size_t at;
        g->places.len -= sizeof at;
        memcpy(&at, g->places.p + g->places.len, sizeof at);
        struct rd in = rd_of(slice_of(g->rows.p + at, g->rows.len - at));
        const struct slice key = rd_bytes(&in);
        tx_put(tx, T_VERSIONS, key, rd_bytes(&in));
    }
    buf_reset(&g->rows);
    g->last.key = slice_of(NULL, 0);
}

/* Append by what it differs from the last version that is whole. False: it is not worth that. */
static bool group_add_diff(struct mvcc_group *g, struct slice value)
{
    char diff[MVCC_DIFF_ROOM];
    if (g->since == 0 || g->since >= FULL_VERSION_INTERVAL - 1 || value.len > MVCC_DIFF_MAX ||
        g->whole_size > MVCC_DIFF_MAX || !buf_ok(&g->rows)) {
        return false;
    }
    const int n =
        mvcc_diff(value, slice_of(g->rows.p + g->whole, g->whole_size), diff, sizeof diff);
    if (n <= 0 || (size_t)n + 2 >= value.len) {
        return false;
    }
    buf_put_u32(&g->rows, (uint32_t)n + 3);
    buf_put_u8(&g->rows, VERSION_DELTA);
    buf_put_u16(&g->rows, (uint16_t)value.len);
    buf_add(&g->rows, diff, (size_t)n);
    return true;
}

static void group_add(struct mvcc_group *g, const struct mvcc_version *v)
{
    struct mvcc_key k;
    const size_t at = g->rows.len;
    mvcc_key(&k, v->table, v->key, v->number);
    buf_add(&g->places, &at, sizeof at);
    buf_put_bytes(&g->rows, slice_of(k.p, k.len));
    if (!v->existed || !group_add_diff(g, v->value)) {
        buf_put_u32(&g->rows, (uint32_t)v->value.len + 1);
        buf_put_u8(&g->rows, v->existed ? VERSION_FULL : VERSION_ABSENT);
        buf_add_slice(&g->rows, v->value);
        if (v->existed) {
            g->whole = g->rows.len - v->value.len;
            g->whole_size = v->value.len;
            g->since = 0;
        }
    }
    g->since += v->existed || g->since > 0;
    g->last = *v;
}

void mvcc_put_version(struct tx *tx, struct mvcc_group *g, const struct mvcc_version *v)
{
    const bool same = g->last.table == v->table && slice_eq(g->last.key, v->key);
    if (!same) {
        group_write(tx, g);
        g->since = 0;
    }
    /* Others come only in an archive that somebody made: what is there rests on those behind it. */
    if (same ? v->number < g->last.number : !version_is_late(tx, v)) {
        group_add(g, v);
    }
}

void mvcc_group_end(struct tx *tx, struct mvcc_group *g)
{
    group_write(tx, g);
    buf_fini(&g->rows);
    buf_fini(&g->places);
}

void mvcc_mark_absent(struct tx *tx, enum table t, struct slice key, uint64_t number)
{
    const char none = VERSION_ABSENT;
    struct mvcc_key k;
    struct slice was;
    mvcc_key(&k, t, key, number);
    if (!tx_get(tx, T_VERSIONS, slice_of(k.p, k.len), &was)) {
        tx_put(tx, T_VERSIONS, slice_of(k.p, k.len), slice_of(&none, 1));
    }
}

void mvcc_restart(struct tx *tx, uint64_t number, int64_t ms)
{
    struct mvcc_pending *p = &tx->t->history;
    const struct slice by = p->by;
    mvcc_tail_drop(tx);
    mvcc_pending_fini(p);
    *p = (struct mvcc_pending){.rows = BUF_INIT};
    tx_history_begin(tx, number, ms, by);
}
