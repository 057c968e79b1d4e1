/* A row of T_RANGE_TOMBSTONES: the table's letter and the end of the range -> u64 index, i64 clock,
 * the range's first key. As the end is the key, the first row behind a key tells whether that is
 * dead.
 */
#include "registry/gc/range_tombstone.h"

#include <string.h>

#include "registry/gc/collector.h"

static const struct {
    enum table table;
    char letter;
} grave_tables[] = {/* in the order of the letters, and so of sweeping */
                    {T_CHECKS, 'c'},   {T_BY_INSTANCE, 'i'},      {T_KV, 'k'},
                    {T_SERVICES, 's'}, {T_SESSION_BY_CHECK, 'x'}, {T_SESSION_BY_NODE, 'y'}};

static char grave_letter(enum table t)
{
    for (size_t i = 0; i < sizeof grave_tables / sizeof grave_tables[0]; i++) {
        if (grave_tables[i].table == t) {
            return grave_tables[i].letter;
        }
    }
    return '\0';
}

static void grave_copy(struct key *k, struct slice s)
{
    stored_must(s.len <= sizeof k->p ? 0 : E_CORRUPT, "range tombstone");
    k->len = s.len;
    if (s.len > 0) {
        memcpy(k->p, s.p, s.len);
    }
}

/* The key of the row whose range ends at @to; or with @behind, the least one of those that end
 * behind it. */
static void grave_row_key(struct key *k, enum table t, struct slice to, bool behind)
{
    stored_must(to.len + 2 <= sizeof k->p ? 0 : E_CORRUPT, "range tombstone");
    k->len = 0;
    k->p[k->len++] = grave_letter(t);
    if (to.len > 0) {
        memcpy(k->p + k->len, to.p, to.len);
        k->len += to.len;
    }
    if (behind) {
        k->p[k->len++] = '\0';
    }
}

static void grave_decode(struct slice key, struct slice value, struct range_tombstone *g)
{
    struct rd in = rd_of(value);
    g->index = rd_u64(&in);
    g->clock_ns = (int64_t)rd_u64(&in);
    grave_copy(&g->from, rd_bytes(&in));
    stored_must(rd_done(&in) && key.len > 0 ? 0 : E_CORRUPT, "range tombstone");
    grave_copy(&g->to, slice_of(key.p + 1, key.len - 1));
    for (size_t i = 0; i < sizeof grave_tables / sizeof grave_tables[0]; i++) {
        if (grave_tables[i].letter == key.p[0]) {
            g->table = grave_tables[i].table;
            return;
        }
    }
    stored_must(E_CORRUPT, "range tombstone");
}

bool range_tombstone_is_valid(struct slice key, struct slice value)
{
    struct rd in = rd_of(value);
    (void)rd_u64(&in);
    (void)rd_u64(&in);
    const struct slice from = rd_bytes(&in);
    bool known = false;
    for (size_t i = 0; key.len > 0 && i < sizeof grave_tables / sizeof grave_tables[0]; i++) {
        known = known || grave_tables[i].letter == key.p[0];
    }
    return known && rd_done(&in) && from.len <= KEY_SIZE && key.len + 1 <= KEY_SIZE;
}

void range_tombstone_end(struct key *to, struct slice prefix)
{
    enum { LAST = KV_PLAIN_MAX + 40 }; /* behind every key, as none is longer and all 0xff */
    size_t n = prefix.len;
    while (n > 0 && (unsigned char)prefix.p[n - 1] == 0xff) {
        n--;
    }
    if (n == 0) {
        to->len = LAST;
        memset(to->p, 0xff, LAST);
        return;
    }
    grave_copy(to, slice_of(prefix.p, n));
    to->p[n - 1]++;
}

bool range_tombstone_next(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out)
{
    struct key from;
    struct slice k;
    struct slice v;
    grave_row_key(&from, t, key, true);
    void *c = tx_cursor(tx, T_RANGE_TOMBSTONES);
    bool found = tx_seek(c, key_slice(&from), &k, &v) && k.p[0] == from.p[0];
    if (found) {
        grave_decode(k, v, out);
    }
    tx_cursor_free(c);
    return found;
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
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, T_RANGE_TOMBSTONES);
    bool found = tx_seek(c, slice_of(NULL, 0), &k, &v);
    if (found) {
        grave_decode(k, v, out);
    }
    tx_cursor_free(c);
    return found;
}

/* Does a row of @t lie in [@from, @to)? */
static bool grave_any(struct tx *tx, enum table t, struct slice from, struct slice to)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, t);
    bool any = tx_seek(c, from, &k, &v) && slice_cmp(k, to) < 0;
    tx_cursor_free(c);
    return any;
}

/* Store @g for [@from, @to), if there is anything in it. */
static bool grave_put(struct reg *r,
                      const struct range_tombstone *g,
                      struct slice from,
                      struct slice to)
{
    struct key k;
    struct buf row = BUF_INIT;
    if (slice_cmp(from, to) >= 0 || !grave_any(r->tx, g->table, from, to)) {
        return false;
    }
    buf_put_u64(&row, g->index);
    buf_put_u64(&row, (uint64_t)g->clock_ns);
    buf_put_bytes(&row, from);
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "range tombstone");
    grave_row_key(&k, g->table, to, false);
    tx_put(r->tx, T_RANGE_TOMBSTONES, key_slice(&k), buf_slice(&row));
    buf_fini(&row);
    state_set_lag(r, true);
    return true;
}

/* What is dead already stays as it is: only the rows between are new. */
bool range_tombstone_add(struct reg *r, enum table t, struct slice prefix)
{
    struct range_tombstone g = {.table = t, .index = r->state.index, .clock_ns = r->clock_ns};
    struct range_tombstone old;
    struct key at;
    bool any = false;
    grave_copy(&at, prefix);
    range_tombstone_end(&g.to, prefix);
    while (slice_cmp(key_slice(&at), key_slice(&g.to)) < 0) {
        const bool more = tx_lags(r->tx) && range_tombstone_next(r->tx, t, key_slice(&at), &old) &&
                          slice_cmp(key_slice(&old.from), key_slice(&g.to)) < 0;
        any = grave_put(r, &g, key_slice(&at), key_slice(more ? &old.from : &g.to)) || any;
        at = more ? old.to : g.to;
    }
    return any;
}

void range_tombstone_remove(struct reg *r, const struct range_tombstone *g)
{
    struct key k;
    grave_row_key(&k, g->table, key_slice(&g->to), false);
    (void)tx_del(r->tx, T_RANGE_TOMBSTONES, key_slice(&k)); /* it was found */
}

void range_tombstone_split(struct reg *r, enum table t, struct slice key)
{
    struct range_tombstone g;
    struct key at;
    struct slice v;
    if (!tx_lags(r->tx) || !range_tombstone_find(r->tx, t, key, &g)) {
        return;
    }
    grave_copy(&at, key);
    range_tombstone_remove(r, &g);
    (void)grave_put(r, &g, key_slice(&g.from), key_slice(&at)); /* there may be nothing in it */
    at.p[at.len++] = '\0';
    (void)grave_put(r, &g, key_slice(&at), key_slice(&g.to)); /* likewise */
    at.len--;
    if (tx_get(r->tx, t, key_slice(&at), &v)) {
        gc_collect_row(r, &g, key_slice(&at));
    }
}
