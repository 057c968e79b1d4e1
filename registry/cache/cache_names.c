/* The cached names, and the indexes that readers see.
 *
 * Each name has a row in T_META:
 *
 *     "cache-name", kind, name -> u8 kind, name, u64 hash, u64 index, u64 checks index,
 *                                 u8 unconfirmed
 *
 * The row keeps the servers' indexes of a service. The index tables hold the indexes that readers
 * see, which differ only after a local command that no update follows, or after a change of the
 * split that has no index of its own.
 *
 * A service with abridged records also has the row "cache-abridged", name. */
#include "base/codec.h"
#include "registry/acl/acl_object.h"
#include "registry/cache/cache_private.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"

#define NAMES_PREFIX "cache-name"

/* The row of a cached name. */
struct cache_name {
    uint8_t kind; /* enum reg_cache_kind */
    struct slice name;
    uint64_t hash;         /* of the last update; 0: the next subscription requests all records */
    uint64_t index;        /* of a service: the servers' index of REG_W_SERVICE */
    uint64_t checks_index; /* and that of REG_W_SERVICE_CHECKS */
    bool unconfirmed;      /* the service has changed on this agent, and @index has not moved */
};

static struct slice cache_name_key(struct key *key, unsigned kind, struct slice name)
{
    const char letter = (char)('0' + kind);
    key_reset(key);
    key_id(key, SLICE_LIT(NAMES_PREFIX));
    key_id(key, slice_of(&letter, 1));
    if (kind == REG_CACHE_TOKEN) {
        key_id(key, name);
    } else {
        key_name(key, name);
    }
    return key_slice(key);
}

static struct slice cache_abridged_key(struct key *key, struct slice service)
{
    key_reset(key);
    key_id(key, SLICE_LIT("cache-abridged"));
    key_name(key, service);
    return key_slice(key);
}

static void cache_set_abridged(struct reg *r, struct slice service, bool is_abridged)
{
    struct key key;
    if (is_abridged) {
        tx_put(r->tx, T_META, cache_abridged_key(&key, service), SLICE_LIT("1"));
    } else {
        (void)tx_del(r->tx, T_META, cache_abridged_key(&key, service)); /* it is seldom there */
    }
}

FIELDS(cache_name,
       U8(kind),
       BYTES(name),
       U64(hash),
       U64(index),
       U64(checks_index),
       BOOL(unconfirmed));

static struct cache_name cache_name_decode(struct slice row)
{
    struct cache_name name;
    stored_must(cache_name_unpack_row(row, &name), "cached name");
    return name;
}

static void cache_name_store(struct reg *r, const struct cache_name *name)
{
    struct key key;
    buf_reset(&r->scratch);
    cache_name_pack(&r->scratch, name);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "cached name");
    tx_put(r->tx, T_META, cache_name_key(&key, name->kind, name->name), buf_slice(&r->scratch));
}

/* Looks up a name. @out->name is @name, so it stays valid after a write. */
static bool cache_name_find(struct tx *tx,
                            enum reg_cache_kind kind,
                            struct slice name,
                            struct cache_name *out)
{
    struct key key;
    struct slice row;
    if (!tx_get(tx, T_META, cache_name_key(&key, kind, name), &row)) {
        return false;
    }
    *out = cache_name_decode(row);
    out->name = name;
    return true;
}

bool cache_has_name(struct reg *r, enum reg_cache_kind kind, struct slice name)
{
    struct cache_name unused;
    return cache_name_find(r->tx, kind, name, &unused);
}

/* Appends all rows to @rows, each as buf_put_bytes() writes it. */
static void cache_names_copy(struct tx *tx, struct buf *rows)
{
    const struct slice prefix = SLICE_LIT(NAMES_PREFIX "\0");
    struct slice key;
    struct slice row;
    void *cursor = tx_cursor(tx, T_META);
    for (bool more = tx_seek(cursor, prefix, &key, &row); more && slice_starts(key, prefix);
         more = tx_next(cursor, &key, &row)) {
        buf_put_bytes(rows, row);
    }
    tx_cursor_free(cursor);
    stored_must(buf_ok(rows) ? 0 : E_NOMEM, "list of cached names");
}

/* Calls @each, which may write, for each name. */
static void cache_names_visit(struct reg *r, void (*each)(struct reg *r, struct cache_name *name))
{
    struct buf rows = BUF_INIT;
    cache_names_copy(r->tx, &rows);
    for (struct rd in = rd_of(buf_slice(&rows)); rd_left(&in) > 0;) {
        struct cache_name name = cache_name_decode(rd_bytes(&in));
        each(r, &name);
    }
    buf_fini(&rows);
}

/* ---- indexes ---- */

void cache_invalidate_indexes(struct reg *r)
{
    char room[8];
    tx_put(r->tx, T_META, restored_key, index_value(r->state.index, room));
}

static void cache_show_index(struct reg *r,
                             enum reg_watch_kind kind,
                             struct slice service,
                             uint64_t index)
{
    const uint64_t shown = index_stored(r->tx, kind, service);
    if (shown == index) {
        return;
    }
    if (index < shown) {
        cache_invalidate_indexes(r);
    }
    index_store(r, kind, service, index);
    index_touch(r, kind, service);
}

/* Shows the servers' new @index in place of their @previous one. */
static void cache_adopt_index(struct reg *r,
                              enum reg_watch_kind kind,
                              struct slice service,
                              uint64_t previous,
                              uint64_t index)
{
    const uint64_t shown = index_stored(r->tx, kind, service);
    if (r->cache->connected && previous <= index && index < shown) {
        /* reg_cache_announce_local() is ahead of the servers. The index must not repeat a value. */
        cache_show_index(r, kind, service, index == previous ? shown : shown + 1);
        return;
    }
    /* A local index can equal the new one by chance. Blocking queries must still see a change. */
    const bool collides = index != previous && index == shown;
    cache_show_index(r, kind, service, collides ? index + 1 : index);
}

static void cache_set_wide_index(struct reg *r, enum reg_watch_kind kind, uint64_t index)
{
    if (r->state.wide[kind] == index) {
        return;
    }
    if (index < r->state.wide[kind]) {
        cache_invalidate_indexes(r);
    }
    r->state.wide[kind] = index;
    index_touch(r, kind, slice_of(NULL, 0));
}

void cache_set_wide_indexes(struct reg *r, struct reg_wide_indexes wide)
{
    cache_set_wide_index(r, REG_W_NODES, wide.nodes);
    cache_set_wide_index(r, REG_W_INSTANCES, wide.instances);
    cache_set_wide_index(r, REG_W_CHECKS, wide.checks);
}

void cache_on_local_change(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    struct cache_name service;
    index_touch(r, kind, name);
    if (kind == REG_W_NODE || kind == REG_W_NODE_CHECKS) {
        r->state.gone[kind] = r->state.index; /* a cache has one index for all nodes */
        return;
    }
    const bool of_service = kind == REG_W_SERVICE || kind == REG_W_SERVICE_CHECKS;
    if (!of_service || !cache_name_find(r->tx, REG_CACHE_SERVICE, name, &service)) {
        return;
    }
    if (!r->cache->connected) {
        index_store(r, kind, name, r->state.index);
    } else if (!service.unconfirmed) {
        service.unconfirmed = true;
        cache_name_store(r, &service);
    }
}

static void cache_name_switch_indexes(struct reg *r, struct cache_name *name)
{
    if (name->kind != REG_CACHE_SERVICE) {
        return;
    }
    if (r->cache->connected) {
        /* While disconnected, only cache_name_advance_index() sets `unconfirmed`. */
        cache_show_index(r, REG_W_SERVICE, name->name, name->index + (name->unconfirmed ? 1 : 0));
        cache_show_index(r, REG_W_SERVICE_CHECKS, name->name, name->checks_index);
        if (name->unconfirmed) {
            name->unconfirmed = false;
            cache_name_store(r, name);
        }
    } else if (name->unconfirmed) {
        /* No server will announce this change now. */
        cache_show_index(r, REG_W_SERVICE, name->name, r->state.index);
        cache_show_index(r, REG_W_SERVICE_CHECKS, name->name, r->state.index);
        name->unconfirmed = false;
        cache_name_store(r, name);
    }
}

void cache_names_switch_indexes(struct reg *r)
{
    cache_names_visit(r, cache_name_switch_indexes);
}

static void cache_name_announce(struct reg *r, struct cache_name *name)
{
    static const enum reg_watch_kind kinds[] = {REG_W_SERVICE, REG_W_SERVICE_CHECKS};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        cache_show_index(r, kinds[i], name->name, index_stored(r->tx, kinds[i], name->name) + 1);
    }
    name->unconfirmed = false;
    cache_name_store(r, name);
}

bool reg_cache_announce_local(struct reg *r, uint64_t index)
{
    struct buf rows = BUF_INIT;
    bool has_advanced = false;
    cache_begin(r);
    cache_names_copy(r->tx, &rows);
    for (struct rd in = rd_of(buf_slice(&rows)); rd_left(&in) > 0;) {
        struct cache_name name = cache_name_decode(rd_bytes(&in));
        if (name.unconfirmed && name.index >= index) {
            cache_name_announce(r, &name);
            has_advanced = true;
        }
    }
    buf_fini(&rows);
    reg_commit(r);
    return has_advanced;
}

bool cache_name_has_index(struct reg *r, const struct reg_update *update)
{
    struct cache_name name;
    return cache_name_find(r->tx, update->kind, update->name, &name) && name.index == update->index;
}

void cache_name_advance_index(struct reg *r, struct slice service)
{
    struct cache_name name;
    cache_show_index(r, REG_W_SERVICE, service, index_stored(r->tx, REG_W_SERVICE, service) + 1);
    if (!r->cache->connected && cache_name_find(r->tx, REG_CACHE_SERVICE, service, &name)) {
        name.unconfirmed = true; /* so that the index stays ahead after the reconnect */
        cache_name_store(r, &name);
    }
}

/* ---- names ---- */

static void cache_name_touch(struct reg *r, enum reg_cache_kind kind, struct slice name)
{
    if (kind == REG_CACHE_SERVICE) {
        index_touch(r, REG_W_SERVICE, name);
        index_touch(r, REG_W_SERVICE_CHECKS, name);
    } else if (kind == REG_CACHE_NODE) {
        cache_on_local_change(r, REG_W_NODE, name);
        cache_on_local_change(r, REG_W_NODE_CHECKS, name);
    } else {
        index_touch(r, kind == REG_CACHE_TOKEN ? REG_W_ACL_TOKENS : REG_W_ACL_POLICIES,
                    slice_of(NULL, 0));
    }
}

void cache_name_apply(struct reg *r, const struct reg_update *update)
{
    struct cache_name name = {.kind = update->kind, .name = update->name};
    if (!cache_name_find(r->tx, update->kind, update->name, &name)) {
        cache_name_touch(r, update->kind, update->name);
    }
    if (update->kind == REG_CACHE_SERVICE) {
        cache_adopt_index(r, REG_W_SERVICE, name.name, name.index, update->index);
        cache_adopt_index(r, REG_W_SERVICE_CHECKS, name.name, name.checks_index,
                          update->checks_index);
        name.unconfirmed = name.unconfirmed && name.index == update->index;
        cache_set_abridged(r, name.name, reg_update_is_abridged(update));
        name.index = update->index;
        name.checks_index = update->checks_index;
    } else if (update->wide.nodes != 0) {
        cache_set_wide_indexes(r, update->wide);
    }
    name.hash = update->hash;
    cache_name_store(r, &name);
}

void cache_name_remove(struct reg *r, enum reg_cache_kind kind, struct slice name)
{
    struct key key;
    (void)tx_del(r->tx, T_META, cache_name_key(&key, kind, name)); /* the caller has found it */
    if (kind == REG_CACHE_SERVICE) {
        cache_set_abridged(r, name, false);
        index_store(r, REG_W_SERVICE, name, 0);
        index_store(r, REG_W_SERVICE_CHECKS, name, 0);
    }
    cache_name_touch(r, kind, name);
}

static void cache_name_clear_hash(struct reg *r, struct cache_name *name)
{
    name->hash = 0;
    cache_name_store(r, name);
}

void cache_name_forget_hash(struct reg *r, enum reg_cache_kind kind, struct slice name)
{
    struct cache_name row;
    if (cache_name_find(r->tx, kind, name, &row)) {
        cache_name_clear_hash(r, &row);
    }
}

void cache_names_forget_hashes(struct reg *r)
{
    cache_names_visit(r, cache_name_clear_hash);
}

/* ---- readers ---- */

bool reg_cache_contains(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name)
{
    struct cache_name unused;
    if (rd->reg->cache == NULL) {
        return false;
    }
    return (kind == REG_CACHE_NODE && cache_is_local_node(rd->reg, name)) ||
           cache_name_find(rd->tx, kind, name, &unused);
}

bool reg_cache_is_abridged(struct reg_reader *rd, struct slice service)
{
    struct key key;
    struct slice unused;
    return tx_get(rd->tx, T_META, cache_abridged_key(&key, service), &unused);
}

bool reg_cache_summary(struct reg_reader *rd,
                       enum reg_cache_kind kind,
                       struct slice name,
                       struct reg_cache_summary *out)
{
    struct cache_name row;
    if (!cache_name_find(rd->tx, kind, name, &row)) {
        return false;
    }
    *out = (struct reg_cache_summary){.hash = row.hash};
    if (kind == REG_CACHE_SERVICE) {
        struct key prefix;
        out->empty = !tx_any(rd->tx, T_BY_NAME, key_set_prefix(&prefix, name));
        out->usage_key = reg_watch_key(REG_W_SERVICE, name);
    } else if (kind == REG_CACHE_NODE) {
        struct reg_node node;
        out->empty = !reg_node_find(rd, name, &node);
        out->usage_key = reg_watch_key(REG_W_NODE, name);
    } else if (kind == REG_CACHE_TOKEN) {
        struct reg_acl token;
        out->empty = !reg_acl_find_secret(rd, (const unsigned char *)name.p, &token);
        out->usage_key = out->empty ? 0 : reg_watch_key(REG_W_ACL_TOKEN, token.id);
    }
    return true;
}

void reg_cache_each_name(struct reg_reader *rd, reg_cache_name_fn *each, void *arg)
{
    struct buf rows = BUF_INIT;
    cache_names_copy(rd->tx, &rows);
    for (struct rd in = rd_of(buf_slice(&rows)); rd_left(&in) > 0;) {
        const struct cache_name name = cache_name_decode(rd_bytes(&in));
        each(arg, name.kind, name.name);
    }
    buf_fini(&rows);
}

uint64_t reg_cache_size(struct reg_reader *rd)
{
    return tx_size(rd->tx);
}
