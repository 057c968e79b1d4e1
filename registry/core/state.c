/* The state row is little endian:
 *
 *     u32 schema | u64 Raft index | u64 term | u64 index | u32 kinds | wide, gone of each | hash */
#include "registry/core/state.h"

/* Schema 1 has neither the number of kinds nor the hash. Schema 3 has the layout of schema 2. It
 * marks a state whose checks can have reg_check.since. */
enum { SCHEMA_BARE = 1, SCHEMA_SINCE = 3 };

const struct slice state_key = {"state", 5};
const struct slice restored_key = {"restored", 8};
static const struct slice version_key = {"rules", 5};

void state_encode(struct buf *b, const struct state *s)
{
    buf_put_u32(b, SCHEMA_SINCE);
    buf_put_u64(b, s->raft_index);
    buf_put_u64(b, s->raft_term);
    buf_put_u64(b, s->index);
    buf_put_u32(b, WATCH_KINDS);
    for (int i = 0; i < WATCH_KINDS; i++) {
        buf_put_u64(b, s->wide[i]);
        buf_put_u64(b, s->gone[i]);
    }
    state_hash_encode(b, &s->hash);
}

int state_decode(struct slice raw, struct state *s)
{
    struct rd r = rd_of(raw);
    uint32_t schema = rd_u32(&r);
    if (schema < SCHEMA_BARE || schema > SCHEMA_SINCE) {
        return E_CORRUPT;
    }
    s->raft_index = rd_u64(&r);
    s->raft_term = rd_u64(&r);
    s->index = rd_u64(&r);
    uint32_t kinds = schema != SCHEMA_BARE ? rd_u32(&r) : (uint32_t)(rd_left(&r) / 16);
    if (kinds > WATCH_KINDS) {
        return E_CORRUPT;
    }
    for (uint32_t i = 0; i < WATCH_KINDS; i++) {
        s->wide[i] = i < kinds ? rd_u64(&r) : 0;
        s->gone[i] = i < kinds ? rd_u64(&r) : 0;
    }
    s->hash = (struct state_hash){.whole = false};
    int rc = schema != SCHEMA_BARE ? state_hash_decode(&r, &s->hash) : 0;
    return rc == 0 && rd_done(&r) ? 0 : E_CORRUPT;
}

bool state_has_history(struct tx *tx)
{
    struct slice v;
    struct rd r = rd_of(tx_get(tx, T_META, state_key, &v) ? v : slice_of(NULL, 0));
    return rd_u32(&r) >= SCHEMA_SINCE;
}

uint8_t feature_version_stored(struct tx *tx)
{
    struct slice v;
    const bool known = tx_get(tx, T_META, version_key, &v) && v.len == 1;
    return known ? (uint8_t)v.p[0] : 0;
}

void feature_version_load(struct reg *r, struct tx *tx)
{
    atomic_store(&r->published_version, feature_version_stored(tx));
}

void feature_version_store(struct reg *r)
{
    const uint8_t before = feature_version_stored(r->tx);
    const char now = (char)r->feature_version;
    if (before != r->feature_version || before == 0) {
        tx_put(r->tx, T_META, version_key, slice_of(&now, 1));
    }
    atomic_store(&r->published_version, r->feature_version);
}
