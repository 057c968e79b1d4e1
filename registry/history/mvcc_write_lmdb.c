/* Keeping what rows were. While a change is applied, the first time that it writes a row notes how
 * that was. When it is over, what was noted is compared with what there is:
 *
 *     T_JOURNAL  BE u64 number of the first of some changes of an entry
 *                -> u8 version (1), i64 ms, u16 offset of the last change, items
 *     an item    u16 offset of the change, u8 table, u8 enum mvcc_change, u16 + key;
 *                CHANGED_BY: u16 size before, u16 + what differs. Before the first item
 *                of a change may stand MVCC_AUTHOR in the place of a table, with the author as key
 *     T_VERSIONS     u8 table, key, BE u56 number -> u8 enum mvcc_was, value
 *
 * The journal grows at its end, which costs little (mvcc_tail_lmdb.c). It tells what the previous
 * version of a record was, and that names the change before (mvcc_rows.h). T_VERSIONS has what
 * cannot be found that way: rows that went, rows without such stamps, and some versions
 * (whole_is_due()), so that no way is long. The last ones can wait, and are written with the
 * journal's end. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "registry/history/mvcc_diff.h"
#include "registry/history/mvcc_lmdb.h"

enum {
    ITEMS_FEW = 32,     /* in a journal's row with more of them nobody looks for a single one */
    JOURNAL_ROW = 1500, /* bytes after which a change begins another: LMDB packs such rows */
    SEEN_LEAST = 64,
    LATER_MAX = 256 * 1024 /* bytes of versions that wait */
};

/* ---- noting ---- */

/* A table of hashes with free places, 0. */
static void seen_grow(struct mvcc_pending *p)
{
    const size_t cap = p->cap_seen == 0 ? SEEN_LEAST : p->cap_seen * 2;
    uint64_t *seen = calloc(cap, sizeof *seen);
    if (seen == NULL) {
        log_fatal("registry", "Out of memory for history rows: rows=%zu", p->n_seen);
    }
    for (size_t i = 0; i < p->cap_seen; i++) {
        size_t at = p->seen[i] & (cap - 1);
        while (p->seen[i] != 0 && seen[at] != 0) {
            at = (at + 1) & (cap - 1);
        }
        seen[at] = p->seen[i] != 0 ? p->seen[i] : seen[at];
    }
    free(p->seen);
    p->seen = seen;
    p->cap_seen = cap;
}

/* False: the change has written this row before. */
static bool seen_add(struct mvcc_pending *p, enum table t, struct slice key)
{
    const uint64_t h = hash64(t + 1, key) | 1;
    if (p->n_seen * 2 >= p->cap_seen) {
        seen_grow(p);
    }
    size_t at = h & (p->cap_seen - 1);
    for (; p->seen[at] != 0; at = (at + 1) & (p->cap_seen - 1)) {
        if (p->seen[at] == h) {
            return false;
        }
    }
    p->seen[at] = h;
    p->n_seen++;
    return true;
}

/* The head of a row that was noted. */
struct noted {
    uint32_t table, key_len;
    uint32_t was_len, now_len; /* NOTED_NONE: there was none */
};
#define NOTED_NONE UINT32_MAX

void mvcc_before_write(struct tx *tx,
                       enum table t,
                       struct slice key,
                       const struct slice *was,
                       const struct slice *now)
{
    struct mvcc_pending *p = &tx->t->past;
    if (!seen_add(p, t, key)) {
        p->twice = true;
        return;
    }
    if (mvcc_way(t) == MVCC_INDEX && was == NULL) {
        return;
    }
    const struct noted n = {t, (uint32_t)key.len, was != NULL ? (uint32_t)was->len : NOTED_NONE,
                            now != NULL ? (uint32_t)now->len : NOTED_NONE};
    buf_add(&p->rows, &n, sizeof n);
    buf_add_slice(&p->rows, key);
    buf_add_slice(&p->rows, was != NULL ? *was : slice_of(NULL, 0));
    buf_add_slice(&p->rows, now != NULL ? *now : slice_of(NULL, 0));
}

/* ---- storing ---- */

/* The journal tells of this row under the same number already: then @was is what it was between the
 * two, and not before the first. *@none: there was none then. */
static void past_before_both(struct tx *tx,
                             enum table t,
                             struct slice key,
                             struct slice *was,
                             bool *none,
                             char room[MVCC_DIFF_MAX])
{
    struct mvcc_item item;
    struct mvcc_moment m;
    struct rd items;
    for (bool more = mvcc_items(tx, tx->remembers, &m, &items);
         more && mvcc_items_next(&items, &item);) {
        if (m.first + item.later == tx->remembers && item.table == t && slice_eq(item.key, key)) {
            *none = item.change == CHANGE_CREATED;
            *was =
                item.change == CHANGE_CHANGED_BY && !*none ? mvcc_apply(&item, *was, room) : *was;
            return;
        }
    }
}

static void past_put(struct tx *tx, enum table t, struct slice key, const struct slice *was)
{
    struct mvcc_key k;
    struct buf *b = &tx->t->past.value;
    struct slice there;
    struct slice before = was != NULL ? *was : slice_of(NULL, 0);
    bool none = was == NULL;
    char room[MVCC_DIFF_MAX];
    mvcc_key(&k, t, key, tx->remembers);
    if (tx->t->past.again) {
        if (tx_get(tx, T_VERSIONS, slice_of(k.p, k.len), &there)) {
            return; /* the first counts */
        }
        past_before_both(tx, t, key, &before, &none, room);
    }
    buf_reset(b);
    buf_put_u8(b, none ? WAS_NONE : WAS_WHOLE);
    buf_add_slice(b, before);
    if (!buf_ok(b)) {
        log_fatal("registry", "Out of memory for a history row");
    }
    tx_put(tx, T_VERSIONS, slice_of(k.p, k.len), buf_slice(b));
}

void mvcc_item_put(struct buf *b, uint16_t later, uint8_t table, uint8_t change, struct slice key)
{
    buf_put_u16(b, later);
    buf_put_u8(b, table);
    buf_put_u8(b, change);
    buf_put_u16(b, (uint16_t)key.len);
    buf_add_slice(b, key);
}

static void item_put(struct mvcc_pending *p, uint8_t table, struct slice key, uint8_t change)
{
    p->last = (uint16_t)(p->number - p->first);
    mvcc_item_put(&p->items, p->last, table, change, key);
}

/* Whose doing the change is, once. */
static void author_put(struct mvcc_pending *p)
{
    if (p->by.len > 0) {
        item_put(p, MVCC_AUTHOR, p->by, 0);
        p->by = slice_of(NULL, 0);
    }
}

static void item_begin(struct mvcc_pending *p,
                       enum table t,
                       struct slice key,
                       enum mvcc_change change)
{
    author_put(p);
    item_put(p, (uint8_t)t, key, (uint8_t)change);
}

/* An item that tells @was by what differs from @now. False: they are too large for that. */
static bool item_diff(struct mvcc_pending *p,
                      enum table t,
                      struct slice key,
                      struct slice was,
                      struct slice now)
{
    char out[MVCC_DIFF_ROOM];
    if (was.len > MVCC_DIFF_MAX || now.len > MVCC_DIFF_MAX) {
        return false;
    }
    const int n = mvcc_diff(was, now, out, sizeof out);
    if (n <= 0) {
        return false;
    }
    item_begin(p, t, key, CHANGE_CHANGED_BY);
    buf_put_u16(&p->items, (uint16_t)was.len);
    buf_put_u16(&p->items, (uint16_t)n);
    buf_add(&p->items, out, (size_t)n);
    return true;
}

/* Is the version before the change @number to be kept whole? Of a service all that belongs to it is
 * looked at. Keys are written the most, and looked at one by one: a lot for each change will do. */
static bool whole_is_due(struct tx *tx, enum table t, struct slice key, uint64_t number)
{
    return t == T_KV ? hash64_mix(number) % 64 == 0
                     : mvcc_full_version_is_due(tx->t->counts, t, key, number, 12);
}

/* The journal tells the version, too, until it is written. */
static void keep_later(struct mvcc_pending *p, enum table t, struct slice key, struct slice was)
{
    struct mvcc_key k;
    mvcc_key(&k, t, key, p->number);
    buf_put_bytes(&p->later, slice_of(k.p, k.len));
    buf_put_u32(&p->later, (uint32_t)was.len + 1);
    buf_put_u8(&p->later, WAS_WHOLE);
    buf_add_slice(&p->later, was);
}

/* A record that says when it changed: the journal is enough, but some versions are kept whole, too.
 */
static void store_record(struct tx *tx,
                         enum table t,
                         struct slice key,
                         const struct slice *was,
                         const struct slice *now,
                         bool few)
{
    struct mvcc_pending *p = &tx->t->past;
    const uint64_t n = tx->remembers;
    const struct mvcc_stamps s = now != NULL ? mvcc_stamps(t, *now) : (struct mvcc_stamps){0, 0};
    if (was == NULL && s.created == n) {
        item_begin(p, t, key, CHANGE_CREATED);
        return;
    }
    const bool linked = was != NULL && now != NULL && s.modified == n && s.created < n && few;
    if (linked && item_diff(p, t, key, *was, *now)) {
        if (whole_is_due(tx, t, key, n)) {
            keep_later(p, t, key, *was);
        }
        return;
    }
    item_begin(p, t, key,
               was == NULL   ? CHANGE_CREATED
               : now == NULL ? CHANGE_DELETED
                             : CHANGE_CHANGED);
    past_put(tx, t, key, was);
}

static void store_row(struct tx *tx,
                      enum table t,
                      struct slice key,
                      const struct slice *was,
                      const struct slice *now,
                      bool few)
{
    const enum mvcc_way way = mvcc_way(t);
    if ((now != NULL) == (was != NULL) &&
        (now == NULL || way == MVCC_NAMES || slice_eq(*now, *was))) {
        return;
    }
    if (way == MVCC_RECORD) {
        store_record(tx, t, key, was, now, few);
    } else if (way != MVCC_INDEX || now == NULL) {
        author_put(&tx->t->past);
        past_put(tx, t, key, was);
    }
}

void mvcc_settle(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->past;
    if (p->rows.len == 0) {
        return;
    }
    struct buf rows = p->rows; /* what is written here is not noted */
    p->rows = (struct buf)BUF_INIT;
    const bool few = p->n_seen <= ITEMS_FEW && !p->again;
    if (!buf_ok(&rows)) {
        log_fatal("registry", "Out of memory for history rows: bytes=%zu", rows.len);
    }
    for (struct rd in = rd_of(buf_slice(&rows)); rd_left(&in) > 0;) {
        struct noted n;
        memcpy(&n, rd_raw(&in, sizeof n).p, sizeof n);
        const enum table t = (enum table)n.table;
        const struct slice key = rd_raw(&in, n.key_len);
        const struct slice was = rd_raw(&in, n.was_len != NOTED_NONE ? n.was_len : 0);
        struct slice now = rd_raw(&in, n.now_len != NOTED_NONE ? n.now_len : 0);
        const bool exists = p->twice ? tx_get(tx, t, key, &now) : n.now_len != NOTED_NONE;
        store_row(tx, t, key, n.was_len != NOTED_NONE ? &was : NULL, exists ? &now : NULL, few);
    }
    p->twice = false;
    buf_reset(&rows);
    p->rows = rows;
    memset(p->seen, 0, p->cap_seen * sizeof *p->seen);
    p->n_seen = 0;
}

void mvcc_journal_head(struct buf *b, const struct mvcc_moment *row)
{
    buf_put_u8(b, JOURNAL_VERSION);
    buf_put_u64(b, (uint64_t)row->ms);
    buf_put_u16(b, (uint16_t)(row->last - row->first));
}

void mvcc_write(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->past;
    mvcc_tail_write(tx);
    if (!buf_ok(&p->later)) {
        log_fatal("registry", "Out of memory for history rows");
    }
    for (struct rd in = rd_of(buf_slice(&p->later)); rd_left(&in) > 0;) {
        const struct slice key = rd_bytes(&in);
        tx_put(tx, T_VERSIONS, key, rd_bytes(&in));
    }
    buf_reset(&p->later);
}

/* The row @k is written at once, behind all others; or added to the one that is there already: of
 * an entry that had no command. */
static void journal_write(struct tx *tx, struct slice k, bool again)
{
    struct mvcc_pending *p = &tx->t->past;
    struct slice there;
    mvcc_write(tx);
    if (again && tx_get(tx, T_JOURNAL, k, &there)) {
        buf_add(&p->value, there.p + JOURNAL_HEAD, there.len - JOURNAL_HEAD);
        tables_must(buf_ok(&p->value) ? 0 : ENOMEM, "written (journal)");
        tx_put(tx, T_JOURNAL, k, buf_slice(&p->value));
    } else {
        tx_append(tx, T_JOURNAL, k, buf_slice(&p->value));
    }
}

/* The items become a row. */
static void journal_put(struct tx *tx)
{
    struct mvcc_pending *p = &tx->t->past;
    char at[8];
    if (p->items.len == 0) {
        return;
    }
    buf_reset(&p->value);
    mvcc_journal_head(&p->value, &(struct mvcc_moment){p->first, p->first + p->last, p->ms});
    buf_add_slice(&p->value, buf_slice(&p->items));
    if (!buf_ok(&p->items) || !buf_ok(&p->value)) {
        log_fatal("registry", "Out of memory for the history journal");
    }
    const bool again = p->first <= p->put;
    if (again || p->later.len > LATER_MAX || !mvcc_tail_add(tx, p->first, buf_slice(&p->value))) {
        journal_write(tx, mvcc_journal_key(at, p->first), again);
    }
    p->put = p->first;
    buf_reset(&p->items);
}

void tx_history_end(struct tx *tx)
{
    mvcc_settle(tx);
    journal_put(tx);
}

void mvcc_flush(struct tx *tx)
{
    tx_history_end(tx);
    mvcc_write(tx);
    tx->t->past.first = tx->t->past.number;
}

void tx_history_begin(struct tx *tx, uint64_t number, int64_t ms, struct slice by)
{
    struct mvcc_pending *p = &tx->t->past;
    struct mvcc_moment last;
    mvcc_settle(tx);
    if (p->items.len > JOURNAL_ROW) {
        journal_put(tx);
    }
    if (p->number == 0 && mvcc_moment_of(tx, UINT64_MAX, &last)) {
        p->ms = last.ms;
        p->put = last.first;
    }
    p->again = p->number == 0 || number == p->number;
    p->number = tx->remembers = number;
    p->ms = ms > p->ms ? ms : p->ms;
    p->first = p->items.len == 0 ? number : p->first;
    p->by = by;
}

void mvcc_pending_fini(struct mvcc_pending *p)
{
    buf_fini(&p->rows);
    buf_fini(&p->items);
    buf_fini(&p->value);
    buf_fini(&p->later);
    free(p->seen);
}

/* ---- forgetting ---- */

/* The first row of the journal goes, if it is not behind @upto. */
static bool forget_first(struct tx *tx, uint64_t upto)
{
    char p[8];
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, T_JOURNAL);
    const bool any = tx_seek(c, slice_of(NULL, 0), &k, &v);
    const bool old = any && slice_cmp(k, mvcc_journal_key(p, upto)) <= 0;
    if (old) {
        memcpy(p, k.p, sizeof p);
    }
    tx_cursor_free(c);
    return old && tx_del(tx, T_JOURNAL, slice_of(p, sizeof p));
}

bool mvcc_expire(struct tx *tx, uint64_t upto, unsigned rows)
{
    struct mvcc_key *at = &tx->t->past.next;
    uint64_t first;
    struct slice k;
    struct slice v;
    if (tx->t->past.forgot == upto) {
        return true;
    }
    if (mvcc_tail_from(tx, 0, &first, &v) && first <= upto) {
        mvcc_write(tx);
    }
    unsigned i = 0;
    while (i < rows && forget_first(tx, upto)) {
        i++;
    }
    void *c = tx_cursor(tx, T_VERSIONS);
    bool more = tx_seek(c, slice_of(at->p, at->len), &k, &v);
    for (unsigned looked = 0; more && looked < rows; looked++) {
        memcpy(at->p, k.p, k.len);
        at->len = k.len;
        if (mvcc_number(k) <= upto) {
            tx_cursor_free(c);                                  /* it would not survive that */
            (void)tx_del(tx, T_VERSIONS, slice_of(at->p, at->len)); /* it was found */
            c = tx_cursor(tx, T_VERSIONS);
            more = tx_seek(c, slice_of(at->p, at->len), &k, &v);
        } else {
            more = tx_next(c, &k, &v);
        }
    }
    at->len = more ? k.len : 0;
    if (more) {
        memcpy(at->p, k.p, k.len);
    }
    tx_cursor_free(c);
    tx->t->past.forgot = more || i == rows ? 0 : upto;
    return tx->t->past.forgot == upto;
}
