/* Releases or deletes the keys of dead sessions, with the index and time of the invalidation. */
#include "registry/kv/session_collect.h"

#include "registry/gc/budget.h"
#include "registry/gc/gc_rows.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/sessions.h"
#include "registry/routes/routes.h"

enum { DEAD_SESSION_KEYS_MAX = 16 }; /* keys in one batch */

/* Release or delete the key @e, as the invalidation of its session @s at @range would have done.
 * @e must be a copy, and @s may point into a table. Return false if the key is deleted. */
static bool release_key(struct reg *r,
                        struct reg_kv *e,
                        const struct reg_session *s,
                        const struct range_tombstone *range)
{
    struct key k;
    const bool deleted = s->behavior == REG_SESSION_DELETE;
    const int64_t delay_ns = s->lock_delay_ns;
    key_kv(&k, e->key);
    session_unhold(r, e->session, e->key);
    lock_delay_put(r, e->key, range->clock_ns, delay_ns);
    if (deleted) {
        kv_take_out(r, e->key, range->index, range->clock_ns);
    } else {
        e->session = slice_of(NULL, 0);
        e->modify_index = range->index;
        struct buf record = BUF_INIT;
        reg_kv_encode(&record, e);
        gc_put_row(r, T_KV, key_slice(&k), &record);
    }
    routes_note_key(r, e->key);
    return !deleted;
}

bool dead_session_settle_deleted_key(struct reg *r, struct reg_kv *e, uint64_t index)
{
    struct reg_session s;
    struct range_tombstone range;
    return !dead_session_find(r->tx, e->session, &s, &range) || range.index > index ||
           release_key(r, e, &s, &range);
}

void dead_session_settle_key(struct reg *r, struct slice key)
{
    struct key k;
    struct slice v;
    struct reg_kv e;
    struct reg_session s;
    struct range_tombstone range;
    key_kv(&k, key);
    if (!tx_lags(r->tx) || !tx_get(r->tx, T_KV, key_slice(&k), &v)) {
        return;
    }
    stored_must(reg_kv_decode(v, &e), "key");
    if (!dead_session_find(r->tx, e.session, &s, &range)) {
        return;
    }
    struct range_tombstone own;
    if (range_tombstone_find(r->tx, T_KV, key_slice(&k), &own)) {
        /* Collecting the key applies both deletions in the order of their indexes. */
        range_tombstone_split(r, T_KV, key_slice(&k));
        return;
    }
    struct buf record = BUF_INIT;
    stored_must(reg_kv_decode(gc_copy(&record, v), &e), "key");
    (void)release_key(r, &e, &s, &range); /* the caller reads the key again */
    buf_fini(&record);
}

/* Remove a session that holds no more keys, and update the checks that monitor it. */
static void remove_session(struct reg *r, struct slice id)
{
    struct buf copy = BUF_INIT;
    struct reg_session s;
    struct range_tombstone range;
    const bool dead = dead_session_find(r->tx, id, &s, &range);
    if (dead) {
        reg_session_encode(&copy, &s);
        stored_must(buf_ok(&copy) ? reg_session_decode(buf_slice(&copy), &s) : E_NOMEM, "session");
    }
    session_take(r, id);
    if (dead) {
        session_collected(r, &s, range.index);
    }
    buf_fini(&copy);
}

bool dead_session_collect(struct reg *r, struct slice id)
{
    struct buf keys = BUF_INIT;
    struct key prefix;
    unsigned n = 0;
    struct tx_scan held = tx_scan_begin(r->tx, T_HELD, key_set_prefix(&prefix, id));
    for (; n < DEAD_SESSION_KEYS_MAX && tx_scan_next(&held); n++) {
        buf_put_bytes(&keys, held.value);
    }
    tx_scan_end(&held);
    stored_must(buf_ok(&keys) ? 0 : E_NOMEM, "list of keys");
    for (struct rd it = rd_of(buf_slice(&keys)); rd_left(&it) > 0;) {
        const struct slice key = rd_bytes(&it);
        dead_session_settle_key(r, key);
        session_unhold(r, id, key); /* T_HELD can list a key that was released */
    }
    buf_fini(&keys);
    if (n < DEAD_SESSION_KEYS_MAX) {
        remove_session(r, id);
    }
    return n < DEAD_SESSION_KEYS_MAX;
}

void dead_session_collect_all(struct reg *r, const struct range_tombstone *range, struct slice id)
{
    (void)range; /* the session's earliest tombstone applies */
    while (!dead_session_collect(r, id)) {
    }
}

unsigned dead_session_collect_batch(struct reg *r, struct slice id)
{
    return dead_session_collect(r, id) ? COST_SESSION_US + COST_KEY_US
                                       : DEAD_SESSION_KEYS_MAX * 2 * COST_KEY_US;
}
