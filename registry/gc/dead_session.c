/* Hides and collects dead sessions and their keys. Every write calls dead_session_settle_key()
 * first, so a key that names a dead session has not changed since the session was invalidated. */
#include "registry/gc/dead_session.h"

#include "registry/gc/collector.h"
#include "registry/gc/gc_private.h"
#include "registry/kv/session_parts.h"
#include "registry/routes/routes.h"

static const struct slice none = {NULL, 0};

/* Store the tombstone that covers @key in @out, unless @found says that @out has an earlier one.
 * Return whether @out now holds a tombstone. */
static bool find_earliest(struct tx *tx,
                          enum table t,
                          const struct key *key,
                          bool found,
                          struct range_tombstone *out)
{
    struct range_tombstone range;
    if (!range_tombstone_find(tx, t, key_slice(key), &range) ||
        (found && range.index >= out->index)) {
        return found;
    }
    *out = range;
    return true;
}

static bool find_earliest_by_check(struct tx *tx,
                                   const struct reg_session *s,
                                   struct slice check_id,
                                   bool found,
                                   struct range_tombstone *out)
{
    struct key k;
    session_check_key(&k, s->node, check_id, s->id);
    return find_earliest(tx, T_SESSION_BY_CHECK, &k, found, out);
}

bool dead_session_is(struct tx *tx, const struct reg_session *s, struct range_tombstone *out)
{
    struct key k;
    struct slice id;
    struct slice ns;
    session_node_key(&k, s->node, s->id);
    bool found = find_earliest(tx, T_SESSION_BY_NODE, &k, false, out);
    struct rd it = reg_list_iter(s->node_checks);
    while (reg_list_next(&it, &id)) {
        found = find_earliest_by_check(tx, s, id, found, out);
    }
    it = reg_list_iter(s->service_checks);
    while (reg_list_next(&it, &id) && reg_list_next(&it, &ns)) {
        found = find_earliest_by_check(tx, s, id, found, out);
    }
    return found;
}

bool dead_session_find(struct tx *tx,
                       struct slice id,
                       struct reg_session *s,
                       struct range_tombstone *out)
{
    struct key k;
    struct slice v;
    if (!tx_lags(tx) || id.len == 0) {
        return false;
    }
    key_reset(&k);
    key_name(&k, id);
    if (!tx_get(tx, T_SESSIONS, key_slice(&k), &v)) {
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
    struct key from;
    struct slice k;
    struct slice v;
    struct slice row;
    uint64_t n = 0;
    session_held_key(&from, id, none);
    void *c = tx_cursor(tx, T_HELD);
    for (bool more = tx_seek(c, key_slice(&from), &k, &v);
         more && slice_starts(k, key_slice(&from)); more = tx_next(c, &k, &v)) {
        struct key kv;
        struct reg_kv e;
        struct range_tombstone range;
        key_kv(&kv, v);
        if (tx_get(tx, T_KV, key_slice(&kv), &row) &&
            !range_tombstone_find(tx, T_KV, key_slice(&kv), &range)) {
            stored_must(reg_kv_decode(row, &e), "key");
            n += slice_ieq(e.session, id) ? 1 : 0;
        }
    }
    tx_cursor_free(c);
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
    struct slice k;
    struct slice v;
    uint64_t n = 0;
    if (!dead_session_any(tx)) {
        return 0;
    }
    void *c = tx_cursor(tx, T_SESSIONS);
    for (bool more = tx_seek(c, none, &k, &v); more; more = tx_next(c, &k, &v)) {
        struct reg_session s;
        stored_must(reg_session_decode(v, &s), "session");
        if (s.behavior == REG_SESSION_DELETE && dead_session_is(tx, &s, &range)) {
            n += count_held_keys(tx, s.id);
        }
    }
    tx_cursor_free(c);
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
        buf_reset(&r->scratch);
        reg_kv_encode(&r->scratch, e);
        stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
        tx_put(r->tx, T_KV, key_slice(&k), buf_slice(&r->scratch));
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

/* Copy up to DEAD_SESSION_KEYS_MAX keys that T_HELD lists for the session. Return their number. */
static unsigned list_held_keys(struct reg *r, struct slice id, struct buf *keys)
{
    struct key from;
    struct slice k;
    struct slice v;
    unsigned n = 0;
    key_reset(&from);
    key_name(&from, id);
    key_separator(&from);
    void *c = tx_cursor(r->tx, T_HELD);
    for (bool more = tx_seek(c, key_slice(&from), &k, &v);
         more && n < DEAD_SESSION_KEYS_MAX && slice_starts(k, key_slice(&from));
         more = tx_next(c, &k, &v)) {
        buf_put_bytes(keys, v);
        n++;
    }
    tx_cursor_free(c);
    stored_must(buf_ok(keys) ? 0 : E_NOMEM, "list of keys");
    return n;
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
    const unsigned n = list_held_keys(r, id, &keys);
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
