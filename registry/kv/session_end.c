/* A session ends in the command that ends it or its reason to live: in the same transaction its
 * rows go, and the keys that it holds are released or deleted, each with a lock delay. Where that
 * is too much for one log entry it is left for later ones (dead_session.h). */
#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/kv_private.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/routes/routes.h"
#include "registry/storage/record_keys.h"

enum { HELD_AT_ONCE = 1000, LOOKED_AT = 500 };

static const struct slice none = {NULL, 0};

/* Up to HELD_AT_ONCE keys that the session holds, copied. */
static void collect_held(struct reg *r, struct slice id, struct buf *keys)
{
    struct key from;
    struct slice k;
    struct slice v;
    session_held_key(&from, id, none);
    void *c = tx_cursor(r->tx, T_HELD);
    bool more = tx_seek(c, key_slice(&from), &k, &v);
    for (int n = 0; more && n < HELD_AT_ONCE && slice_starts(k, key_slice(&from)); n++) {
        buf_put_bytes(keys, v);
        more = tx_next(c, &k, &v);
    }
    tx_cursor_free(c);
    stored_must(buf_ok(keys) ? 0 : E_NOMEM, "list of keys");
}

/* A key that lies in a grave has left its row in T_HELD. */
static bool still_holds(struct reg *r, struct slice id, struct slice key)
{
    struct reg_kv e;
    return !tx_lags(r->tx) || (kv_find_entry(r, key, &e) && slice_ieq(e.session, id));
}

/* Does it hold a key? Of more than LOOKED_AT rows the answer is yes in any case: clients that wait
 * for keys have a needless look then. */
static bool holds_any(struct reg *r, struct slice id)
{
    struct key from;
    struct slice k;
    struct slice v;
    unsigned n = 0;
    bool any = false;
    session_held_key(&from, id, none);
    void *c = tx_cursor(r->tx, T_HELD);
    for (bool more = tx_seek(c, key_slice(&from), &k, &v);
         more && !any && slice_starts(k, key_slice(&from)); more = tx_next(c, &k, &v)) {
        any = ++n > LOOKED_AT || still_holds(r, id, v);
    }
    tx_cursor_free(c);
    return any;
}

/* Each turn takes at least one row out of T_HELD. */
static void let_go(struct reg *r, const struct reg_session *s)
{
    struct buf keys = BUF_INIT;
    do {
        buf_reset(&keys);
        collect_held(r, s->id, &keys);
        struct rd it = rd_of(buf_slice(&keys));
        while (rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE)) {
            struct slice key = rd_bytes(&it);
            const bool holds = still_holds(r, s->id, key);
            session_unhold(r, s->id, key);
            if (holds) {
                kv_invalidate(r, key, s->id, s->behavior == REG_SESSION_DELETE);
                lock_delay_put(r, key, r->clock_ns, s->lock_delay_ns);
            }
        }
    } while (keys.len > 0 && txn_goes_on(r, 0));
    buf_fini(&keys);
}

/* Does the session hold so many keys that they are left for later? */
static bool bury_session(struct reg *r, const struct reg_session *s)
{
    struct key k;
    session_held_key(&k, s->id, none);
    const unsigned max = gc_inline_count_max(r, COST_KEY_US);
    if (gc_allows_inline(r, live_count(r->tx, T_HELD, key_slice(&k), max), COST_KEY_US)) {
        return false;
    }
    routes_note_range_delete(r);
    if (holds_any(r, s->id)) {
        index_bump(r, REG_W_KVS, none);
    }
    session_node_key(&k, s->node, s->id);
    (void)range_tombstone_add(r, T_SESSION_BY_NODE, key_slice(&k)); /* it is there */
    r->all_changed = true;
    return true;
}

void session_end(struct reg *r, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_session s;
    if (session_keep(r, id, &keep, &s)) {
        if (!bury_session(r, &s)) {
            session_drop(r, &s);
            let_go(r, &s);
        }
        index_bump(r, REG_W_SESSIONS, none);
        session_ended(r, &s);
    }
    buf_fini(&keep);
}

/* May it take long to find one that lives, as very many there are dead already? */
static bool is_crowded(struct reg *r, enum table t, const struct key *prefix)
{
    struct slice k;
    struct slice v;
    unsigned n = 0;
    if (!tx_lags(r->tx)) {
        return false;
    }
    void *c = tx_cursor(r->tx, t);
    for (bool more = tx_seek(c, key_slice(prefix), &k, &v);
         more && n <= LOOKED_AT && slice_starts(k, key_slice(prefix)); more = tx_next(c, &k, &v)) {
        n++;
    }
    tx_cursor_free(c);
    return n > LOOKED_AT;
}

/* Does one of the sessions below @prefix hold a key? As holds_any(). */
static bool may_hold_keys(struct reg *r, enum table t, const struct key *prefix)
{
    struct slice k;
    struct slice v;
    struct live l = live_begin(r->tx, t, key_slice(prefix));
    bool hold = false;
    unsigned n = 0;
    for (bool more = live_seek(&l, l.within, &k, &v); more && !hold; more = live_next(&l, &k, &v)) {
        hold = ++n > LOOKED_AT || holds_any(r, v);
    }
    live_end(&l);
    return hold;
}

/* So many sessions end that the rest is left for later. @crowded: there are very many dead ones
 * among them. */
static void bury_rest(struct reg *r,
                      enum table t,
                      const struct key *prefix,
                      struct slice node,
                      bool crowded)
{
    routes_note_range_delete(r);
    const bool hold = crowded || may_hold_keys(r, t, prefix);
    if (range_tombstone_add(r, t, key_slice(prefix))) {
        if (hold) {
            index_bump(r, REG_W_KVS, none);
        }
        index_bump(r, REG_W_SESSIONS, none);
        r->kv->sessions_ended = true;
        r->all_changed = true;
    }
    if (t == T_SESSION_BY_NODE) { /* so that its checks find them dead at once */
        (void)range_tombstone_add(r, T_SESSION_BY_CHECK, key_slice(prefix));
    }
    sessions_note_range_delete(r, node);
}

/* End each session whose key @t lists under @prefix, a complete component. Each turn takes a row
 * out of @t. */
static void end_under(struct reg *r, enum table t, struct key *prefix, struct slice node)
{
    char id[SESSION_ID_SIZE];
    key_separator(prefix);
    if (is_crowded(r, t, prefix)) {
        bury_rest(r, t, prefix, node, true);
        return;
    }
    while (txn_goes_on(r, STEPS_DELETE) && session_first_under(r, t, prefix, id)) {
        if (gc_inline_is_full(r)) {
            bury_rest(r, t, prefix, node, false);
            return;
        }
        (void)gc_allows_inline(r, 1, COST_SESSION_US); /* it counts */
        session_end(r, slice_of(id, sizeof id));
    }
}

void sessions_end_of_check(struct reg *r, struct slice node, struct slice check_id)
{
    struct key k;
    key_reset(&k);
    key_name(&k, node);
    key_id(&k, check_id);
    end_under(r, T_SESSION_BY_CHECK, &k, node);
}

void sessions_end_of_node(struct reg *r, struct slice node)
{
    struct key k;
    key_reset(&k);
    key_name(&k, node);
    end_under(r, T_SESSION_BY_NODE, &k, node);
}
