/* Stores range tombstones in T_RANGE_TOMBSTONES.
 *
 * The key of a row is the table's letter and the end of the range. The value is the u64 index, the
 * i64 log clock and the start of the range. Ranges do not overlap, so one seek finds the only
 * tombstone that can cover a key. */
#include "registry/gc/range_tombstone.h"

#include <assert.h>

#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/gc/gc_rows.h"

/* Garbage collection processes the tables in the order of their letters. */
static const char table_letters[TABLE_COUNT] = {
    [T_CHECKS] = 'c',   [T_BY_INSTANCE] = 'i',      [T_KV] = 'k',
    [T_SERVICES] = 's', [T_SESSION_BY_CHECK] = 'x', [T_SESSION_BY_NODE] = 'y'};

/* Return the table of a tombstone's key, or TABLE_COUNT if the key is malformed. */
static enum table tombstone_table_of(struct slice key)
{
    const char *letter =
        key.len > 0 && key.p[0] != '\0' ? memchr(table_letters, key.p[0], TABLE_COUNT) : NULL;
    return letter != NULL ? (enum table)(letter - table_letters) : TABLE_COUNT;
}

/* Build the key of the tombstone that ends at @to. One more byte always fits. */
static void range_tombstone_key(struct key *k, enum table t, struct slice to)
{
    assert(t < TABLE_COUNT);
    stored_must(to.len + 2 <= sizeof k->p ? 0 : E_CORRUPT, "range tombstone");
    k->p[0] = table_letters[t];
    k->len = 1 + to.len;
    if (to.len > 0) {
        memcpy(k->p + 1, to.p, to.len);
    }
}

void range_tombstone_decode(struct slice key, struct slice value, struct range_tombstone *out)
{
    struct rd in = rd_of(value);
    out->table = tombstone_table_of(key);
    out->index = rd_u64(&in);
    out->clock_ns = (int64_t)rd_u64(&in);
    gc_key_copy(&out->from, rd_bytes(&in));
    stored_must(rd_done(&in) && out->table != TABLE_COUNT ? 0 : E_CORRUPT, "range tombstone");
    gc_key_copy(&out->to, slice_of(key.p + 1, key.len - 1));
}

bool range_tombstone_is_valid(struct slice key, struct slice value)
{
    struct rd in = rd_of(value);
    (void)rd_u64(&in);
    (void)rd_u64(&in);
    const struct slice from = rd_bytes(&in);
    return tombstone_table_of(key) != TABLE_COUNT && rd_done(&in) && from.len <= KEY_SIZE &&
           key.len + 1 <= KEY_SIZE;
}

void range_tombstone_end(struct key *to, struct slice prefix)
{
    enum { BEYOND_KEY_MAX = KV_PLAIN_MAX + 40 }; /* no key is this long and all 0xff */
    size_t n = prefix.len;
    while (n > 0 && (unsigned char)prefix.p[n - 1] == 0xff) {
        n--;
    }
    if (n == 0) {
        to->len = BEYOND_KEY_MAX;
        memset(to->p, 0xff, BEYOND_KEY_MAX);
        return;
    }
    gc_key_copy(to, slice_of(prefix.p, n));
    to->p[n - 1]++;
}

bool range_tombstone_next(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out)
{
    struct key from;
    struct tx_scan row;
    range_tombstone_key(&from, t, key);
    from.p[from.len++] = '\0'; /* a range that ends at @key does not cover it */
    if (!gc_first_row(tx, T_RANGE_TOMBSTONES, key_slice(&from), &row) ||
        row.key.p[0] != from.p[0]) {
        return false;
    }
    range_tombstone_decode(row.key, row.value, out);
    return true;
}

bool range_tombstone_find(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out)
{
    return range_tombstone_next(tx, t, key, out) && slice_cmp(key_slice(&out->from), key) <= 0;
}

bool range_tombstone_first(struct tx *tx, struct range_tombstone *out)
{
    struct tx_scan row;
    if (!gc_first_row(tx, T_RANGE_TOMBSTONES, slice_of(NULL, 0), &row)) {
        return false;
    }
    range_tombstone_decode(row.key, row.value, out);
    return true;
}

/* Store a tombstone for [@from, @to) with the table, index and time of @range. Return false, and
 * store nothing, if those keys have no row. */
static bool tombstone_put(struct reg *r,
                          const struct range_tombstone *range,
                          struct slice from,
                          struct slice to)
{
    struct key k;
    struct tx_scan first;
    struct buf row = BUF_INIT;
    if (slice_cmp(from, to) >= 0 || !gc_first_row(r->tx, range->table, from, &first) ||
        slice_cmp(first.key, to) >= 0) {
        return false;
    }
    buf_put_u64(&row, range->index);
    buf_put_u64(&row, (uint64_t)range->clock_ns);
    buf_put_bytes(&row, from);
    range_tombstone_key(&k, range->table, to);
    gc_put_row(r, T_RANGE_TOMBSTONES, key_slice(&k), &row);
    gc_set_lag(r, true);
    return true;
}

/* Existing tombstones keep their index, so the new ones cover only the gaps between them. */
bool range_tombstone_add(struct reg *r, enum table t, struct slice prefix)
{
    struct range_tombstone range = {.table = t, .index = r->state.index, .clock_ns = r->clock_ns};
    struct range_tombstone older;
    struct key gap;
    bool added = false;
    gc_key_copy(&gap, prefix);
    range_tombstone_end(&range.to, prefix);
    while (slice_cmp(key_slice(&gap), key_slice(&range.to)) < 0) {
        const bool overlaps = tx_lags(r->tx) &&
                              range_tombstone_next(r->tx, t, key_slice(&gap), &older) &&
                              slice_cmp(key_slice(&older.from), key_slice(&range.to)) < 0;
        const struct key *gap_end = overlaps ? &older.from : &range.to;
        added = tombstone_put(r, &range, key_slice(&gap), key_slice(gap_end)) || added;
        gap = overlaps ? older.to : range.to;
    }
    return added;
}

void range_tombstone_remove(struct reg *r, const struct range_tombstone *range)
{
    struct key k;
    range_tombstone_key(&k, range->table, key_slice(&range->to));
    (void)tx_del(r->tx, T_RANGE_TOMBSTONES, key_slice(&k)); /* the caller found it */
}

void range_tombstone_split(struct reg *r, enum table t, struct slice key)
{
    struct range_tombstone range;
    struct key next;
    struct slice v;
    if (!tx_lags(r->tx) || !range_tombstone_find(r->tx, t, key, &range)) {
        return;
    }
    gc_key_successor(&next, key);
    key = slice_of(next.p, key.len); /* the argument can point into a table */
    range_tombstone_remove(r, &range);
    (void)tombstone_put(r, &range, key_slice(&range.from), key); /* either part can be empty */
    (void)tombstone_put(r, &range, key_slice(&next), key_slice(&range.to));
    if (tx_get(r->tx, t, key, &v)) {
        r->hooks->collect_row(r, &range, key);
    }
}
