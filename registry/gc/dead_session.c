/* Hides and collects dead sessions and their keys. Every write calls dead_session_settle_key()
 * first, so a key that names a dead session has not changed since the session was invalidated. */
#include "registry/gc/dead_session.h"

#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/kv/session_parts.h"
#include "registry/routes/routes.h"

static const struct slice none = {NULL, 0};

/* Replace @earliest with the tombstone that covers @k, if that is older. */
static void find_earliest(struct tx *tx,
                          enum table t,
                          const struct key *k,
                          struct range_tombstone *earliest)
{
    struct range_tombstone range;
    if (range_tombstone_find(tx, t, key_slice(k), &range) && range.index < earliest->index) {
        *earliest = range;
    }
}

bool dead_session_is(struct tx *tx, const struct reg_session *s, struct range_tombstone *out)
{
    struct key k;
    struct slice id;
    struct slice ns;
    out->index = UINT64_MAX;
    session_node_key(&k, s->node, s->id);
    find_earliest(tx, T_SESSION_BY_NODE, &k, out);
    for (struct rd it = reg_list_iter(s->node_checks); reg_list_next(&it, &id);) {
        session_check_key(&k, s->node, id, s->id);
        find_earliest(tx, T_SESSION_BY_CHECK, &k, out);
    }
    for (struct rd it = reg_list_iter(s->service_checks);
         reg_list_next(&it, &id) && reg_list_next(&it, &ns);) {
        session_check_key(&k, s->node, id, s->id);
        find_earliest(tx, T_SESSION_BY_CHECK, &k, out);
    }
    return out->index != UINT64_MAX;
}

bool dead_session_find(struct tx *tx,
                       struct slice id,
                       struct reg_session *s,
                       struct range_tombstone *out)
{
    struct key k;
    struct slice v;
    if (!tx_lags(tx) || id.len == 0 || !tx_get(tx, T_SESSIONS, key_set_name(&k, id), &v)) {
        return false;
    }
    stored_must(reg_session_decode(v, s), "session");
    return dead_session_is(tx, s, out);
}

bool dead_session_view_key(struct tx *tx, struct reg_kv *e, struct range_tombstone *range)
{
    struct reg_session s;
    if (!dead_session_find(tx, e->session, &s, range)) {
        return true;
    }
    e->session = none;
    e->modify_index = range->index;
    return s.behavior != REG_SESSION_DELETE;
}

/* Count the keys that the session @id holds and that no tombstone of T_KV covers. */
static uint64_t count_held_keys(struct tx *tx, struct slice id)
{
    struct key prefix;
    struct slice row;
    uint64_t n = 0;
    struct tx_scan held = tx_scan_begin(tx, T_HELD, key_set_prefix(&prefix, id));
    while (tx_scan_next(&held)) {
        struct key kv;
        struct reg_kv e;
        struct range_tombstone range;
        key_kv(&kv, held.value);
        if (tx_get(tx, T_KV, key_slice(&kv), &row) &&
            !range_tombstone_find(tx, T_KV, key_slice(&kv), &range)) {
            stored_must(reg_kv_decode(row, &e), "key");
            n += slice_ieq(e.session, id) ? 1 : 0;
        }
    }
    tx_scan_end(&held);
    return n;
}

bool dead_session_any(struct tx *tx)
{
    struct range_tombstone range;
    return tx_lags(tx) && (range_tombstone_next(tx, T_SESSION_BY_NODE, none, &range) ||
                           range_tombstone_next(tx, T_SESSION_BY_CHECK, none, &range));
}

uint64_t dead_session_count_keys(struct tx *tx)
{
    struct range_tombstone range;
    struct reg_session s;
    uint64_t n = 0;
    struct tx_scan sessions = tx_scan_begin(tx, T_SESSIONS, none);
    for (const bool any = dead_session_any(tx); any && tx_scan_next(&sessions);) {
        stored_must(reg_session_decode(sessions.value, &s), "session");
        if (s.behavior == REG_SESSION_DELETE && dead_session_is(tx, &s, &range)) {
            n += count_held_keys(tx, s.id);
        }
    }
    tx_scan_end(&sessions);
    return n;
}

/* ---- Writing ---- */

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
        e->session = none;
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
        session_swept(r, &s, range.index);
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
