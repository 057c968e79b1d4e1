/* Where the index of a resource is kept: the table-wide kinds in the state row, service names in a
 * table of their own (its size counts them), all other names in T_INDEX behind a byte for the kind.
 */
#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "registry/cache/cache_state.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/live.h"
#include "registry/recent_log.h"

enum { KEYS_MAX = 1024 * 1024, HASHES_MAX = 65536 };

static bool is_wide(enum reg_watch_kind kind)
{
    return kind == REG_W_NODES || kind == REG_W_SERVICES || kind == REG_W_CHECKS ||
           kind == REG_W_KVS || kind == REG_W_SESSIONS || kind == REG_W_EVENTS ||
           kind == REG_W_COORDS || kind == REG_W_QUERIES || kind == REG_W_ROUTES ||
           kind == REG_W_ROUTE_USE || kind == REG_W_INSTANCES ||
           (kind >= REG_W_ACL_TOKENS && kind != REG_W_ACL_TOKEN);
}

static enum table table_of(enum reg_watch_kind kind)
{
    return kind == REG_W_SERVICE ? T_SERVICE_INDEX : T_INDEX;
}

static void row_key(struct key *k, enum reg_watch_kind kind, struct slice name)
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

void index_touch(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    r->touches++;
    uint64_t h = reg_watch_key(kind, name);
    state_hash_touch(&r->state.hash, h); /* before repeats of this commit are left out */
    size_t n = r->hashes.len / sizeof h;
    for (size_t i = n > 8 ? n - 8 : 0; i < n; i++) { /* the common repeats: same table, same name */
        uint64_t seen;
        memcpy(&seen, r->hashes.p + i * sizeof h, sizeof h);
        if (seen == h) {
            return;
        }
    }
    if (n >= HASHES_MAX) {
        r->all = true;
        return;
    }
    buf_add(&r->hashes, &h, sizeof h);
}

void index_touch_key(struct reg *r, struct slice kv_key)
{
    if (r->keys.len + kv_key.len > KEYS_MAX) {
        r->all = true;
    } else {
        buf_put_bytes(&r->keys, kv_key);
    }
    recent_log_add(r->recent_keys, &(struct recent_entry){.tag = r->state.index, .key = kv_key});
    index_touch(r, REG_W_KEY, kv_key);
}

void index_bump(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    if (r->cache != NULL) {
        cache_on_local_change(r, kind, name);
        return;
    }
    if (is_wide(kind)) {
        r->state.wide[kind] = r->state.index;
    } else {
        struct key k;
        char p[8];
        row_key(&k, kind, name);
        tx_put(r->tx, table_of(kind), key_slice(&k), index_value(r->state.index, p));
    }
    index_touch(r, kind, name);
}

void index_drop(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    assert(!is_wide(kind));
    if (r->cache != NULL) {
        cache_on_local_change(r, kind, name);
        return;
    }
    struct key k;
    row_key(&k, kind, name);
    (void)tx_del(r->tx, table_of(kind), key_slice(&k)); /* there may be none: nothing to forget */
    r->state.gone[kind] = r->state.index;
    index_touch(r, kind, name);
}

uint64_t index_stored(struct tx *tx, enum reg_watch_kind kind, struct slice name)
{
    struct key k;
    struct slice v;
    row_key(&k, kind, name);
    if (!tx_get(tx, table_of(kind), key_slice(&k), &v)) {
        return 0;
    }
    struct rd r = rd_of(v);
    return rd_u64(&r);
}

void index_store(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t index)
{
    struct key k;
    char p[8];
    row_key(&k, kind, name);
    if (index != 0) {
        tx_put(r->tx, table_of(kind), key_slice(&k), index_value(index, p));
    } else {
        (void)tx_del(r->tx, table_of(kind), key_slice(&k)); /* it may be gone already */
    }
}

/* While rows lag the index of a service may be that of what is left of it, or older than the news
 * of a node. @name is a part of a key; 0: nothing lives that has it. */
static uint64_t index_of_service(struct tx *tx,
                                 const struct state *s,
                                 enum reg_watch_kind kind,
                                 struct slice name,
                                 uint64_t stored)
{
    struct key k = {.len = name.len};
    if (name.len >= sizeof k.p) {
        return 0; /* from a forged archive: no instance can have this name */
    }
    if (name.len > 0) {
        memcpy(k.p, name.p, name.len);
    }
    key_separator(&k);
    if (!live_any(tx, kind == REG_W_SERVICE ? T_BY_NAME : T_BY_SERVICE, key_slice(&k))) {
        return stored > s->gone[kind] ? stored : 0;
    }
    const uint64_t news = deferred_index_of(tx, kind, key_slice(&k));
    return news > stored ? news : stored;
}

uint64_t index_of_row(struct tx *tx,
                      const struct state *s,
                      enum table t,
                      struct slice key,
                      struct slice value)
{
    struct rd r = rd_of(value);
    const uint64_t stored = rd_u64(&r);
    const char checks = (char)('A' + (int)REG_W_SERVICE_CHECKS); /* row_key() */
    if (!tx_lags(tx)) {
        return stored;
    }
    if (t == T_SERVICE_INDEX) {
        return index_of_service(tx, s, REG_W_SERVICE, key, stored);
    }
    return key.len >= 2 && key.p[0] == checks && key.p[1] == '\0'
               ? index_of_service(tx, s, REG_W_SERVICE_CHECKS, slice_of(key.p + 2, key.len - 2),
                                  stored)
               : stored;
}

uint64_t index_get(struct tx *tx,
                   const struct state *s,
                   enum reg_watch_kind kind,
                   struct slice name)
{
    if (is_wide(kind)) {
        return s->wide[kind];
    }
    struct key k;
    struct slice v;
    row_key(&k, kind, name);
    const bool found = tx_get(tx, table_of(kind), key_slice(&k), &v);
    const uint64_t index = found ? index_of_row(tx, s, table_of(kind), key_slice(&k), v) : 0;
    return index != 0 ? index : s->gone[kind];
}

/* ---- names ---- */

void names_note(struct names *n, struct slice name)
{
    if (n->last < n->text.len) {
        struct rd last = rd_of(slice_of(n->text.p + n->last, n->text.len - n->last));
        if (slice_ieq(rd_bytes(&last), name)) {
            return; /* the common repeat */
        }
    }
    n->last = n->text.len;
    buf_put_u32(&n->text, (uint32_t)name.len);
    for (size_t i = 0; i < name.len; i++) {
        buf_add_char(&n->text, slice_lower(name.p[i]));
    }
    stored_must(buf_ok(&n->text) ? 0 : E_NOMEM, "list of names");
}

void names_cut(struct names *n, size_t len)
{
    n->text.len = n->last = len;
}

void names_each(struct names *n, void (*each)(void *arg, struct slice name), void *arg)
{
    if (n->text.len == 0) {
        return;
    }
    struct buf list = BUF_INIT;
    struct rd it = rd_of(buf_slice(&n->text));
    while (rd_left(&it) > 0) {
        struct slice name = rd_bytes(&it);
        buf_add(&list, &name, sizeof name);
    }
    stored_must(buf_ok(&list) ? 0 : E_NOMEM, "list of names");
    struct slice *s = (struct slice *)(void *)list.p;
    size_t count = list.len / sizeof *s;
    qsort(s, count, sizeof *s, slice_order);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !slice_eq(s[i], s[i - 1])) {
            each(arg, s[i]);
        }
    }
    buf_fini(&list);
    names_cut(n, 0);
}
