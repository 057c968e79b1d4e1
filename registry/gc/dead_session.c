/* A key that names a dead session was not written since that ended, as dead_session_settle_key()
 * comes before.
 */
#include "registry/gc/dead_session.h"

#include <string.h>

#include "registry/gc/collector.h"
#include "registry/kv/session_parts.h"
#include "registry/routes/routes.h"

static const struct slice none = {NULL, 0};

/* The earlier grave of the two, if @key lies in one. */
static bool ended_in(struct tx *tx,
                     enum table t,
                     const struct key *key,
                     bool any,
                     struct range_tombstone *out)
{
    struct range_tombstone g;
    if (!range_tombstone_find(tx, t, key_slice(key), &g) || (any && g.index >= out->index)) {
        return any;
    }
    *out = g;
    return true;
}

static bool ended_with_check(struct tx *tx,
                             const struct reg_session *s,
                             struct slice check_id,
                             bool any,
                             struct range_tombstone *out)
{
    struct key k;
    session_check_key(&k, s->node, check_id, s->id);
    return ended_in(tx, T_SESSION_BY_CHECK, &k, any, out);
}

bool dead_session_is(struct tx *tx, const struct reg_session *s, struct range_tombstone *out)
{
    struct key k;
    struct slice id;
    struct slice ns;
    session_node_key(&k, s->node, s->id);
    bool any = ended_in(tx, T_SESSION_BY_NODE, &k, false, out);
    struct rd it = reg_list_iter(s->node_checks);
    while (reg_list_next(&it, &id)) {
        any = ended_with_check(tx, s, id, any, out);
    }
    it = reg_list_iter(s->service_checks);
    while (reg_list_next(&it, &id) && reg_list_next(&it, &ns)) {
        any = ended_with_check(tx, s, id, any, out);
    }
    return any;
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

/* The dead session that @e names. */
static bool ended_holder(struct tx *tx,
                         const struct reg_kv *e,
                         struct reg_session *s,
                         struct range_tombstone *out)
{
    return dead_session_find(tx, e->session, s, out);
}

bool dead_session_view_key(struct tx *tx, struct reg_kv *e, struct range_tombstone *g)
{
    struct reg_session s;
    if (!ended_holder(tx, e, &s, g)) {
        return true;
    }
    e->session = none;
    e->modify_index = g->index;
    return s.behavior != REG_SESSION_DELETE;
}

/* The keys that went with the session @id. */
static uint64_t ended_count_of(struct tx *tx, struct slice id)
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
        struct range_tombstone g;
        key_kv(&kv, v);
        if (tx_get(tx, T_KV, key_slice(&kv), &row) &&
            !range_tombstone_find(tx, T_KV, key_slice(&kv), &g)) {
            stored_must(reg_kv_decode(row, &e), "key");
            n += slice_ieq(e.session, id) ? 1 : 0;
        }
    }
    tx_cursor_free(c);
    return n;
}

bool dead_session_any(struct tx *tx)
{
    struct range_tombstone g;
    return tx_lags(tx) && (range_tombstone_next(tx, T_SESSION_BY_NODE, none, &g) ||
                           range_tombstone_next(tx, T_SESSION_BY_CHECK, none, &g));
}

uint64_t dead_session_count_keys(struct tx *tx)
{
    struct range_tombstone g;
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
        if (s.behavior == REG_SESSION_DELETE && dead_session_is(tx, &s, &g)) {
            n += ended_count_of(tx, s.id);
        }
    }
    tx_cursor_free(c);
    return n;
}

/* ---- writing ---- */

/* @e, which is not in the map, was let go by @s, which is, in the grave @g. False: it is deleted.
 */
static bool ended_release(struct reg *r,
                          struct reg_kv *e,
                          const struct reg_session *s,
                          const struct range_tombstone *g)
{
    struct key k;
    const bool deleted = s->behavior == REG_SESSION_DELETE;
    const int64_t delay_ns = s->lock_delay_ns;
    key_kv(&k, e->key);
    session_unhold(r, e->session, e->key);
    lock_delay_put(r, e->key, g->clock_ns, delay_ns);
    if (deleted) {
        kv_take_out(r, e->key, g->index, g->clock_ns);
    } else {
        e->session = none;
        e->modify_index = g->index;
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
    struct range_tombstone g;
    return !ended_holder(r->tx, e, &s, &g) || g.index > index || ended_release(r, e, &s, &g);
}

void dead_session_settle_key(struct reg *r, struct slice key)
{
    struct key k;
    struct slice v;
    struct reg_kv e;
    struct reg_session s;
    struct range_tombstone g;
    key_kv(&k, key);
    if (!tx_lags(r->tx) || !tx_get(r->tx, T_KV, key_slice(&k), &v)) {
        return;
    }
    stored_must(reg_kv_decode(v, &e), "key");
    if (!ended_holder(r->tx, &e, &s, &g)) {
        return;
    }
    struct range_tombstone own;
    if (range_tombstone_find(r->tx, T_KV, key_slice(&k), &own)) {
        range_tombstone_split(r, T_KV,
                              key_slice(&k)); /* sweeps it, in the order in which things happened */
        return;
    }
    struct buf record = BUF_INIT;
    buf_add_slice(&record, v);
    stored_must(buf_ok(&record) ? reg_kv_decode(buf_slice(&record), &e) : E_NOMEM, "key");
    (void)ended_release(r, &e, &s, &g); /* the key need not be there */
    buf_fini(&record);
}

/* Up to DEAD_SESSION_KEYS_MAX keys that the session is noted to hold, copied. */
static unsigned ended_collect(struct reg *r, struct slice id, struct buf *keys)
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

/* All its keys are seen to: the session goes, and the checks that follow it hear of it. */
static void ended_forget(struct reg *r, struct slice id)
{
    struct buf keep = BUF_INIT;
    struct reg_session s;
    struct range_tombstone g;
    const bool dead = dead_session_find(r->tx, id, &s, &g);
    if (dead) {
        reg_session_encode(&keep, &s);
        stored_must(buf_ok(&keep) ? reg_session_decode(buf_slice(&keep), &s) : E_NOMEM, "session");
    }
    session_take(r, id);
    if (dead) {
        session_swept(r, &s, g.index);
    }
    buf_fini(&keep);
}

bool dead_session_collect(struct reg *r, struct slice id)
{
    struct buf keys = BUF_INIT;
    const unsigned n = ended_collect(r, id, &keys);
    for (struct rd it = rd_of(buf_slice(&keys)); rd_left(&it) > 0;) {
        const struct slice key = rd_bytes(&it);
        dead_session_settle_key(r, key);
        session_unhold(r, id, key); /* if it was not held any more */
    }
    buf_fini(&keys);
    if (n < DEAD_SESSION_KEYS_MAX) {
        ended_forget(r, id);
    }
    return n < DEAD_SESSION_KEYS_MAX;
}
