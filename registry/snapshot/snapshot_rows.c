/* An archive is read by servers that know nothing of graves and news. So what these stand for is
 * written out, as collector.c would do it: the dead are left out, their tombstones are among the
 * others, and the indexes of services are those that readers see. Keys go up within a table. */
#include <stdlib.h>

#include "registry/acl/acl_object.h"
#include "registry/acl/acl_orphans.h"
#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/gc/live_index.h"
#include "registry/kv/apply_kv.h"
#include "registry/snapshot/snapshot_parts.h"

struct rows {
    struct tx *tx;
    const struct state *state;
    bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value);
    bool *done; /* it said no */
    void *arg;
    unsigned pos;
    uint32_t number; /* of the next tombstone */
};

static void rows_yield(const struct rows *r, struct slice key, struct slice value)
{
    *r->done = *r->done || !r->each(r->arg, r->pos, key, value);
}

static void rows_yield_buf(const struct rows *r, struct slice key, struct buf *value)
{
    stored_must(buf_ok(value) ? 0 : E_NOMEM, "tombstone");
    rows_yield(r, key, buf_slice(value));
    buf_fini(value);
}

/* ---- tombstones ---- */

/* A walk through the dead keys. */
struct dead {
    void *cursor;
    bool more;
    struct slice key;    /* as it is stored */
    struct reg_kv entry; /* without what its session's end made of it */
    uint64_t index;
    int64_t clock_ns;
};

/* The earlier end counts: in a grave, or with its session. */
static bool dead_is(const struct rows *r, struct dead *d, struct slice value)
{
    struct range_tombstone own;
    struct range_tombstone ended;
    stored_must(reg_kv_decode(value, &d->entry), "key");
    const bool buried = range_tombstone_find(r->tx, T_KV, d->key, &own);
    const bool went = !dead_session_view_key(r->tx, &d->entry, &ended);
    const struct range_tombstone *g = went && (!buried || ended.index < own.index) ? &ended : &own;
    if (buried || went) {
        d->index = g->index;
        d->clock_ns = g->clock_ns;
    }
    return buried || went;
}

static void dead_go_on(const struct rows *r, struct dead *d, struct slice value)
{
    while (d->more && !dead_is(r, d, value)) {
        d->more = tx_next(d->cursor, &d->key, &value);
    }
}

static void dead_begin(const struct rows *r, struct dead *d)
{
    struct slice value;
    d->cursor = tx_cursor(r->tx, T_KV);
    d->more = tx_lags(r->tx) && tx_seek(d->cursor, slice_of(NULL, 0), &d->key, &value);
    if (d->more) {
        dead_go_on(r, d, value);
    }
}

static void dead_next(const struct rows *r, struct dead *d)
{
    struct slice value;
    d->more = tx_next(d->cursor, &d->key, &value);
    if (d->more) {
        dead_go_on(r, d, value);
    }
}

/* A key may have died before: the last time counts. */
static void rows_yield_tombs(const struct rows *r)
{
    struct dead d;
    struct slice k;
    struct slice v;
    void *c = tx_cursor(r->tx, T_TOMBS);
    bool more = tx_seek(c, slice_of(NULL, 0), &k, &v);
    dead_begin(r, &d);
    while (more || d.more) {
        const int order = !more ? 1 : !d.more ? -1 : slice_cmp(k, d.key);
        if (order < 0) {
            rows_yield(r, k, v);
        } else {
            struct buf value = BUF_INIT;
            kv_tomb_encode(&value, d.index, d.entry.key);
            rows_yield_buf(r, d.key, &value);
            dead_next(r, &d);
        }
        more = order <= 0 ? tx_next(c, &k, &v) : more;
    }
    tx_cursor_free(d.cursor);
    tx_cursor_free(c);
}

/* The indexes at which dead keys died, each once, upwards. */
static void rows_deaths(const struct rows *r, struct buf *out)
{
    struct dead d;
    uint64_t last = 0; /* the common repeat */
    for (dead_begin(r, &d); d.more; dead_next(r, &d)) {
        if (d.index != last) {
            last = d.index;
            buf_add(out, &last, sizeof last);
        }
    }
    tx_cursor_free(d.cursor);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of deletions");
    uint64_t *index = (uint64_t *)(void *)out->p;
    const size_t n = out->len / sizeof *index;
    size_t kept = 0;
    if (n > 0) {
        qsort(index, n, sizeof *index, u64_order);
    }
    for (size_t i = 0; i < n; i++) {
        if (kept == 0 || index[i] != index[kept - 1]) {
            index[kept++] = index[i];
        }
    }
    out->len = kept * sizeof *index;
}

/* The places of those that died at @index in the order of tombstones. */
static void rows_yield_deaths(struct rows *r, uint64_t index)
{
    struct dead d;
    for (dead_begin(r, &d); d.more; dead_next(r, &d)) {
        if (d.index == index) {
            char place[TOMB_ORDER_SIZE];
            struct buf value = BUF_INIT;
            kv_tomb_order_encode(&value, d.clock_ns, d.key);
            rows_yield_buf(r, kv_tomb_order_key(place, index, r->number++), &value);
        }
    }
    tx_cursor_free(d.cursor);
}

static void rows_yield_order(struct rows *r)
{
    struct buf deaths = BUF_INIT;
    struct slice k;
    struct slice v;
    char place[TOMB_ORDER_SIZE];
    size_t at = 0;
    rows_deaths(r, &deaths);
    const uint64_t *index = (const uint64_t *)(const void *)deaths.p;
    const size_t n = deaths.len / sizeof *index;
    r->number = gc_tombstone_seq_peek(r->tx);
    void *c = tx_cursor(r->tx, T_TOMB_ORDER);
    for (bool more = tx_seek(c, slice_of(NULL, 0), &k, &v); more; more = tx_next(c, &k, &v)) {
        for (; at < n && slice_cmp(kv_tomb_order_key(place, index[at], r->number), k) < 0; at++) {
            rows_yield_deaths(r, index[at]);
        }
        rows_yield(r, k, v);
    }
    for (; at < n; at++) {
        rows_yield_deaths(r, index[at]);
    }
    tx_cursor_free(c);
    buf_fini(&deaths);
}

/* ---- all ---- */

/* What a session's end made of a key is in no row yet. */
static void rows_yield_key(const struct rows *r, struct slice key, struct slice value)
{
    struct reg_kv e;
    struct range_tombstone unused;
    struct buf now = BUF_INIT;
    stored_must(reg_kv_decode(value, &e), "key");
    (void)dead_session_view_key(r->tx, &e, &unused); /* it lives */
    reg_kv_encode(&now, &e);
    rows_yield_buf(r, key, &now);
}

static bool rows_is_orphan(const struct rows *r, struct slice value)
{
    struct reg_acl a;
    stored_must(reg_acl_decode(value, &a), "ACL object");
    return acl_is_orphan(r->tx, &a);
}

static void rows_yield_living(const struct rows *r, enum table t)
{
    const bool indexes = t == T_INDEX || t == T_SERVICE_INDEX;
    struct slice k;
    struct slice v;
    char p[8];
    struct live l = live_begin(r->tx, t, slice_of(NULL, 0));
    for (bool more = live_seek(&l, l.within, &k, &v); more && !*r->done;
         more = live_next(&l, &k, &v)) {
        const uint64_t index =
            indexes && tx_lags(r->tx) ? index_of_row(r->tx, r->state, t, k, v) : 0;
        if (t == T_ACL && rows_is_orphan(r, v)) {
            continue;
        }
        if (t == T_KV && tx_lags(r->tx)) {
            rows_yield_key(r, k, v);
        } else if (!indexes || !tx_lags(r->tx)) {
            rows_yield(r, k, v);
        } else if (index != 0) {
            rows_yield(r, k, index_value(index, p));
        }
    }
    live_end(&l);
}

void snapshot_each_row(struct tx *tx,
                       const struct state *s,
                       bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value),
                       void *arg)
{
    bool done = false;
    struct rows r = {.tx = tx, .state = s, .each = each, .arg = arg, .done = &done};
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        if (!table_is_data(t)) {
            continue;
        }
        r.pos++;
        if (t == T_TOMBS) {
            rows_yield_tombs(&r);
        } else if (t == T_TOMB_ORDER) {
            rows_yield_order(&r);
        } else {
            rows_yield_living(&r, t);
        }
    }
}
