/* Keys and values, after Consul's rules (api/consul.md 4.1): a PUT that changes nothing
 * moves no index; a delete leaves a tombstone, so that the index of a prefix does not go back.
 *
 * Tombstones are forgotten 15 minutes after, by the clock of the log (log_clock.c): no timer, and
 * every server forgets the same ones at the same entry. */
#include <string.h>

#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/reserved_keys.h"
#include "registry/kv/session_collect.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/routes/routes.h"

enum {
    REAP_AT_ONCE = 512, /* as many as an entry may have commands that delete */
    TREE_CHUNK = 1000,
    ROUTE_KEYS = 6 /* one below "routes/" counts for so many, as the routes of its service change */
};
#define TOMB_TTL_NS ((int64_t)15 * 60 * 1000000000)

static const struct slice none = {NULL, 0};
static const struct slice routes = {"routes/", 7};

static void announce(struct reg *r, struct slice key)
{
    index_bump(r, REG_W_KVS, none);
    index_touch_key(r, key);
    routes_note_key(r, key);
}

/* Store @e; @e->key is not in the map. */
static void put(struct reg *r, const struct reg_kv *e)
{
    struct key k;
    key_kv(&k, e->key);
    range_tombstone_split(r, T_KV,
                          key_slice(&k)); /* if that writes there was no key, and @e is not of it */
    buf_reset(&r->scratch);
    reg_kv_encode(&r->scratch, e);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    struct slice key = e->key;
    routes_note_value(r, key, e->value); /* it may write, which invalidates the value */
    tx_put(r->tx, T_KV, key_slice(&k), buf_slice(&r->scratch));
    announce(r, key);
}

static struct reg_kv entry_of(const struct reg *r, const struct reg_kv_op *c)
{
    return (struct reg_kv){.key = c->key,
                           .value = c->value,
                           .flags = c->flags,
                           .create_index = r->state.index,
                           .modify_index = r->state.index};
}

/* Store @e over @was, unless that is the same already. */
static void put_over(struct reg *r, struct reg_kv *e, bool had, const struct reg_kv *was)
{
    if (had) {
        if (was->flags == e->flags && was->lock_index == e->lock_index &&
            slice_eq(was->session, e->session) && slice_eq(was->value, e->value)) {
            return;
        }
        e->create_index = was->create_index;
    }
    put(r, e);
}

static void set(struct reg *r, const struct reg_kv_op *c, bool had, const struct reg_kv *was)
{
    struct reg_kv e = entry_of(r, c);
    if (had) {
        e.session = was->session; /* a plain PUT keeps the lock's holder but not its count */
    }
    put_over(r, &e, had, was);
}

/* ---- locks (api/consul.md 4.2) ---- */

static bool session_given(const struct reg_kv_op *c, struct reg_result *out)
{
    if (c->session.len == 0) {
        result_fail(out, E_INVAL, "missing session");
    }
    return c->session.len > 0;
}

static void lock(struct reg *r,
                 const struct reg_kv_op *c,
                 bool had,
                 const struct reg_kv *was,
                 struct reg_result *out)
{
    if (lock_is_delayed(r, c->key)) { /* Consul asks this before it looks at the session */
        out->ok = false;
        return;
    }
    if (!session_given(c, out) || !reg_session_id_ok(c->session, out)) {
        return;
    }
    if (!session_exists(r, c->session)) {
        result_fail(out, E_NOTFOUND, "invalid session \"%.*s\"", (int)c->session.len, c->session.p);
        return;
    }
    struct reg_kv e = entry_of(r, c);
    e.session = c->session;
    e.lock_index = 1;
    bool held = had && was->session.len > 0;
    if (held && !slice_ieq(was->session, c->session)) {
        out->ok = false;
        return;
    }
    if (had) {
        e.lock_index = was->lock_index + (held ? 0 : 1);
    }
    put_over(r, &e, had, was);
    if (!held) {
        session_hold(r, c->session, c->key);
    }
}

static void unlock(struct reg *r,
                   const struct reg_kv_op *c,
                   bool had,
                   const struct reg_kv *was,
                   struct reg_result *out)
{
    if (!session_given(c, out)) {
        return;
    }
    out->ok = had && slice_ieq(was->session, c->session);
    if (out->ok) {
        struct reg_kv e = entry_of(r, c);
        e.lock_index = was->lock_index;
        put_over(r, &e, had, was);
        session_unhold(r, c->session, c->key);
    }
}

/* ---- deleting ---- */

void kv_tomb_encode(struct buf *b, uint64_t index, struct slice key)
{
    buf_put_u64(b, index);
    buf_put_bytes(b, key);
}

void kv_tomb_order_encode(struct buf *b, int64_t clock_ns, struct slice stored)
{
    buf_put_u64(b, (uint64_t)clock_ns);
    buf_put_bytes(b, stored);
}

/* Big endian, so that the oldest comes first. */
struct slice kv_tomb_order_key(char p[TOMB_ORDER_SIZE], uint64_t index, uint32_t seq)
{
    for (int i = 0; i < 8; i++) {
        p[i] = (char)(index >> (56 - 8 * i));
    }
    for (int i = 0; i < 4; i++) {
        p[8 + i] = (char)(seq >> (24 - 8 * i));
    }
    return slice_of(p, TOMB_ORDER_SIZE);
}

/* The entry goes, and leaves a tombstone. @key is not in the map. */
static void take_out(struct reg *r,
                     struct slice key,
                     uint64_t index,
                     int64_t clock_ns,
                     uint32_t seq)
{
    struct key k;
    char order[TOMB_ORDER_SIZE];
    key_kv(&k, key);
    routes_note_value(r, key, none);
    (void)tx_del(r->tx, T_KV, key_slice(&k)); /* it was found */
    buf_reset(&r->scratch);
    kv_tomb_encode(&r->scratch, index, key);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    tx_put(r->tx, T_TOMBS, key_slice(&k), buf_slice(&r->scratch));
    buf_reset(&r->scratch);
    kv_tomb_order_encode(&r->scratch, clock_ns, key_slice(&k));
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    tx_put(r->tx, T_TOMB_ORDER, kv_tomb_order_key(order, index, seq), buf_slice(&r->scratch));
}

/* @key is not in the map. */
static void delete_one(struct reg *r, struct slice key)
{
    struct reg_kv was;
    dead_session_settle_key(r, key);
    if (!kv_find_entry(r, key, &was)) {
        return;
    }
    if (was.session.len > 0) {
        session_unhold(r, was.session, key);
    }
    take_out(r, key, r->state.index, r->clock_ns, r->tombstone_seq++);
    announce(r, key);
}

void kv_take_out(struct reg *r, struct slice key, uint64_t index, int64_t clock_ns)
{
    take_out(r, key, index, clock_ns, gc_tombstone_seq_next(r));
}

void kv_collect_key(struct reg *r, const struct range_tombstone *range, struct slice record)
{
    struct reg_kv e;
    stored_must(reg_kv_decode(record, &e), "key");
    if (!dead_session_settle_deleted_key(r, &e, range->index)) {
        return;
    }
    if (e.session.len > 0) {
        session_unhold(r, e.session, e.key);
    }
    kv_take_out(r, e.key, range->index, range->clock_ns);
    routes_note_key(r, e.key);
}

/* Returns true if the deletion of @prefix must keep the reserved keys below it. */
static bool tree_keeps_reserved(struct slice prefix)
{
    return !kv_is_reserved(prefix) && slice_starts(SLICE_LIT(ROUTE_FALLBACK_PREFIX), prefix);
}

/* Appends the records of the reserved keys. The limits exceed what the leader writes. */
static void tree_copy_reserved(struct reg *r, struct buf *records)
{
    enum { KEYS_MAX = 1024, BYTES_MAX = 16 * 1024 * 1024 };
    struct slice key;
    struct slice record;
    struct live l = live_begin(r->tx, T_KV, SLICE_LIT(ROUTE_FALLBACK_PREFIX));
    bool more = live_seek(&l, l.within, &key, &record);
    for (unsigned i = 0; more && i < KEYS_MAX && records->len < BYTES_MAX; i++) {
        buf_put_bytes(records, record);
        more = txn_goes_on(r, STEPS_DELETE) && live_next(&l, &key, &record);
    }
    live_end(&l);
    stored_must(buf_ok(records) ? 0 : E_NOMEM, "list of keys");
}

/* Up to TREE_CHUNK keys below @prefix, copied, from *@at on, which moves behind them. Keys of a
 * bucket (keys.h) are compared in full. */
static void collect(struct reg *r, struct slice prefix, struct key *at, struct buf *keys)
{
    struct key from;
    key_kv(&from, slice_of(prefix.p, prefix.len > KV_PLAIN_MAX ? KV_PLAIN_MAX : prefix.len));
    struct slice k;
    struct slice v;
    struct live l = live_begin(r->tx, T_KV, key_slice(&from));
    bool more = live_seek(&l, key_slice(at->len == 0 ? &from : at), &k, &v);
    unsigned n = 0;
    while (more && n < TREE_CHUNK && txn_goes_on(r, STEPS_LOOK)) {
        at->len = k.len;
        memcpy(at->p, k.p, k.len);
        struct reg_kv e;
        stored_must(reg_kv_decode(v, &e), "key");
        if (slice_starts(e.key, prefix) &&
            !(kv_is_reserved(e.key) && tree_keeps_reserved(prefix))) {
            buf_put_bytes(keys, e.key);
            n++;
        }
        more = live_next(&l, &k, &v);
    }
    live_end(&l);
    stored_must(buf_ok(keys) ? 0 : E_NOMEM, "list of keys");
}

/* Delete all keys below @prefix, which are many, by a grave. Clients that wait for one of them
 * wake, as all are told that everything may have changed. */
static void bury_tree(struct reg *r, struct slice prefix)
{
    struct buf reserved = BUF_INIT;
    if (tree_keeps_reserved(prefix)) {
        tree_copy_reserved(r, &reserved);
    }
    if (range_tombstone_add(r, T_KV, prefix)) {
        index_bump(r, REG_W_KVS, none);
        r->all_changed = true;
        if (slice_starts(prefix, routes) || slice_starts(routes, prefix)) {
            routes_note_range_delete(r);
        }
    }
    for (struct rd in = rd_of(buf_slice(&reserved)); rd_left(&in) > 0;) {
        struct reg_kv e;
        stored_must(reg_kv_decode(rd_bytes(&in), &e), "key");
        dead_session_settle_key(r, e.key);
        set(r, &(struct reg_kv_op){.verb = REG_KV_SET, .key = e.key, .value = e.value}, false, &e);
    }
    buf_fini(&reserved);
}

static void delete_each(struct reg *r, struct slice prefix)
{
    struct buf keys = BUF_INIT;
    struct key at = {.len = 0};
    do {
        buf_reset(&keys);
        collect(r, prefix, &at, &keys);
        struct rd it = rd_of(buf_slice(&keys));
        while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
            delete_one(r, rd_bytes(&it));
        }
    } while (keys.len > 0);
    buf_fini(&keys);
}

/* How many of the @n keys below @prefix, or a few more, have a say in routes? */
static unsigned count_routes(struct reg *r, struct slice prefix, unsigned n, unsigned max)
{
    return slice_starts(prefix, routes)   ? n
           : slice_starts(routes, prefix) ? live_count(r->tx, T_KV, routes, max)
                                          : 0;
}

/* The keys below @prefix and the pages of their values, up to @max or a little more. */
static unsigned weigh_tree(struct reg *r, struct slice prefix, unsigned max)
{
    struct live l = live_begin(r->tx, T_KV, prefix);
    struct slice k;
    struct slice v;
    unsigned n = 0;
    for (bool any = live_seek(&l, prefix, &k, &v); any && n < max; any = live_next(&l, &k, &v)) {
        n += 1 + gc_overflow_pages(v);
    }
    live_end(&l);
    return n;
}

static void delete_tree(struct reg *r, struct slice prefix)
{
    const unsigned max = gc_inline_count_max(r, COST_KEY_US);
    if (prefix.len > KV_PLAIN_MAX) {
        delete_each(r, prefix);
        return;
    }
    const unsigned n = weigh_tree(r, prefix, max);
    const unsigned dear = count_routes(r, prefix, n, max);
    if (gc_allows_inline(r, n + ROUTE_KEYS * dear, COST_KEY_US)) {
        delete_each(r, prefix);
        return;
    }
    bury_tree(r, prefix);
}

void kv_invalidate(struct reg *r, struct slice key, struct slice id, bool delete_it)
{
    struct reg_kv e;
    dead_session_settle_key(r, key);
    if (!kv_find_entry(r, key, &e) || !slice_ieq(e.session, id)) {
        return;
    }
    if (delete_it) {
        delete_one(r, key);
        return;
    }
    e.key = key;
    e.session = none;
    e.modify_index = r->state.index;
    put(r, &e);
}

void apply_kv(struct reg *r, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv was;
    if (c->verb != REG_KV_DELETE_TREE) {
        dead_session_settle_key(r, c->key);
    }
    bool had = c->verb != REG_KV_DELETE_TREE && kv_find_entry(r, c->key, &was);
    switch ((enum reg_kv_verb)c->verb) {
        case REG_KV_SET:
            set(r, c, had, &was);
            return;
        case REG_KV_CAS:
            out->ok = c->index == 0 ? !had : had && was.modify_index == c->index;
            if (out->ok) {
                set(r, c, had, &was);
            }
            return;
        case REG_KV_DELETE:
            delete_one(r, c->key);
            return;
        case REG_KV_DELETE_CAS:
            out->ok = !had || was.modify_index == c->index;
            if (out->ok) {
                delete_one(r, c->key);
            }
            return;
        case REG_KV_DELETE_TREE:
            delete_tree(r, c->key);
            return;
        case REG_KV_LOCK:
            lock(r, c, had, &was, out);
            return;
        case REG_KV_UNLOCK:
            unlock(r, c, had, &was, out);
            return;
        case REG_KV_GET:
        case REG_KV_GET_OR_EMPTY:
        case REG_KV_GET_TREE:
        case REG_KV_CHECK_INDEX:
        case REG_KV_CHECK_SESSION:
        case REG_KV_CHECK_NOT_EXISTS:
            break; /* apply_txn.c sees to these */
    }
    result_fail(out, E_PROTO, "unknown KV verb %u", (unsigned)c->verb);
}

/* Forget the oldest tombstone if it is due. */
static bool reap_one(struct reg *r)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(r->tx, T_TOMB_ORDER);
    bool any = tx_seek(c, none, &k, &v);
    tx_cursor_free(c);
    if (!any) {
        return false;
    }
    struct rd it = rd_of(v);
    int64_t buried_ns = (int64_t)rd_u64(&it);
    struct slice stored = rd_bytes(&it);
    stored_must(rd_done(&it) && stored.len <= KEY_SIZE && k.len == 12 ? 0 : E_CORRUPT, "tombstone");
    if (buried_ns > r->clock_ns - TOMB_TTL_NS && buried_ns <= r->clock_ns + TOMB_TTL_NS) {
        return false; /* one of the far future, as an archive may have, would keep all others */
    }
    struct key tomb = {.len = stored.len};
    char order[12];
    memcpy(tomb.p, stored.p, stored.len);
    memcpy(order, k.p, sizeof order);
    uint64_t index = 0;
    for (int i = 0; i < 8; i++) {
        index = index << 8 | (unsigned char)order[i];
    }
    if (tx_get(r->tx, T_TOMBS, key_slice(&tomb), &v)) {
        it = rd_of(v);
        if (rd_u64(&it) == index) { /* not buried anew since */
            (void)tx_del(r->tx, T_TOMBS, key_slice(&tomb));
        }
    }
    (void)tx_del(r->tx, T_TOMB_ORDER, slice_of(order, sizeof order));
    return true;
}

void kv_expire(struct reg *r)
{
    for (int i = 0; i < REAP_AT_ONCE && reap_one(r); i++) {
    }
    lock_delays_reap(r);
}
