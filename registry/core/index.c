/* Where the index of a resource is kept: the table-wide kinds in the state row, service names in a
 * table of their own (its size counts them), all other names in T_INDEX behind a byte for the kind.
 */
#include "registry/core/index.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "registry/recent_log.h"

enum { KEYS_MAX = 1024 * 1024, HASHES_MAX = 65536 };

bool index_is_table_wide(enum reg_watch_kind kind)
{
    return kind == REG_W_NODES || kind == REG_W_SERVICES || kind == REG_W_CHECKS ||
           kind == REG_W_KVS || kind == REG_W_SESSIONS || kind == REG_W_EVENTS ||
           kind == REG_W_COORDS || kind == REG_W_QUERIES || kind == REG_W_ROUTES ||
           kind == REG_W_ROUTE_USE || kind == REG_W_INSTANCES ||
           (kind >= REG_W_ACL_TOKENS && kind != REG_W_ACL_TOKEN);
}

enum table index_table_of(enum reg_watch_kind kind)
{
    return kind == REG_W_SERVICE ? T_SERVICE_INDEX : T_INDEX;
}

void index_row_key(struct key *k, enum reg_watch_kind kind, struct slice name)
{
    key_reset(k);
    if (kind != REG_W_SERVICE) {
        char prefix = (char)('A' + (int)kind);
        key_id(k, slice_of(&prefix, 1));
    }
    key_name(k, name);
}

struct slice index_value(uint64_t v, char p[8])
{
    for (size_t i = 0; i < 8; i++) {
        p[i] = (char)(v >> (8 * i));
    }
    return slice_of(p, 8);
}

static void index_add_change(struct reg *r, uint64_t h)
{
    size_t n = r->hashes.len / sizeof h;
    for (size_t i = n > 8 ? n - 8 : 0; i < n; i++) { /* the common repeats: same table, same name */
        uint64_t seen;
        memcpy(&seen, r->hashes.p + i * sizeof h, sizeof h);
        if (seen == h) {
            return;
        }
    }
    if (n >= HASHES_MAX) {
        r->all_changed = true;
        return;
    }
    buf_add(&r->hashes, &h, sizeof h);
}

void index_touch(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    r->touches++;
    uint64_t h = reg_watch_key(kind, name);
    state_hash_touch(&r->state.hash, h); /* before repeats of this commit are left out */
    index_add_change(r, h);
}

void index_notify(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    index_add_change(r, reg_watch_key(kind, name));
}

void index_touch_key(struct reg *r, struct slice kv_key)
{
    if (r->keys.len + kv_key.len > KEYS_MAX) {
        r->all_changed = true;
    } else {
        buf_put_bytes(&r->keys, kv_key);
    }
    recent_log_add(r->recent_keys, &(struct recent_entry){.tag = r->state.index, .key = kv_key});
    index_touch(r, REG_W_KEY, kv_key);
}

void index_bump(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    if (r->cache != NULL) {
        r->cache_hooks->on_local_change(r, kind, name);
        return;
    }
    if (index_is_table_wide(kind)) {
        r->state.wide[kind] = r->state.index;
    } else {
        struct key k;
        char p[8];
        index_row_key(&k, kind, name);
        tx_put(r->tx, index_table_of(kind), key_slice(&k), index_value(r->state.index, p));
    }
    index_touch(r, kind, name);
}

void index_drop(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    assert(!index_is_table_wide(kind));
    if (r->cache != NULL) {
        r->cache_hooks->on_local_change(r, kind, name);
        return;
    }
    struct key k;
    index_row_key(&k, kind, name);
    (void)tx_del(r->tx, index_table_of(kind),
                 key_slice(&k)); /* there may be none: nothing to forget */
    r->state.gone[kind] = r->state.index;
    index_touch(r, kind, name);
}

uint64_t index_stored(struct tx *tx, enum reg_watch_kind kind, struct slice name)
{
    struct key k;
    struct slice v;
    index_row_key(&k, kind, name);
    if (!tx_get(tx, index_table_of(kind), key_slice(&k), &v)) {
        return 0;
    }
    struct rd r = rd_of(v);
    return rd_u64(&r);
}

void index_store(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t index)
{
    struct key k;
    char p[8];
    index_row_key(&k, kind, name);
    if (index != 0) {
        tx_put(r->tx, index_table_of(kind), key_slice(&k), index_value(index, p));
    } else {
        (void)tx_del(r->tx, index_table_of(kind), key_slice(&k)); /* it may be gone already */
    }
}
