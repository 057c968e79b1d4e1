/* Hides dead sessions and their keys. Every write settles its key first (kv/session_collect.h), so
 * a key that names a dead session has not changed since the session was invalidated. */
#include "registry/gc/dead_session.h"

#include "registry/gc/gc_private.h"
#include "registry/storage/record_keys.h"
#include "registry/storage/tx_scan.h"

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
