/* The entry points of the cache.
 *
 * The store's own index only counts commits. It rises with each operation and never falls below a
 * server's index, so it is at least as high as every index that a client has received.
 *
 * The row "cache" of T_META holds the format, the local node's name, and the position. */
#include "registry/cache/cache.h"

#include <stdlib.h>

#include "base/log/log.h"
#include "base/vector.h"
#include "registry/cache/cache_private.h"
#include "registry/cache/rejected.h"
#include "registry/catalog/write/rows.h"
#include "registry/disk/checkpoint.h"

/* A cache of another format, or of a feature version below the floor, is discarded. */
enum { CACHE_FORMAT = 1 };

static const struct slice cache_meta_key = {"cache", 5};

static void cache_state_free(struct cache_state *state)
{
    buf_fini(&state->node);
    buf_fini(&state->configured);
    free(state);
}

static const struct cache_hooks cache_hooks = {
    .on_local_change = cache_on_local_change,
    .lookup_instance = cache_lookup_instance,
    .lookup_check = cache_lookup_check,
    .free = cache_state_free,
};

void cache_begin(struct reg *r)
{
    store_begin(r);
    r->state.index++;
}

bool cache_is_local_node(const struct reg *r, struct slice node)
{
    return slice_ieq(node, buf_slice(&r->cache->node));
}

bool cache_is_owned(const struct reg *r, struct slice node, uint8_t origin)
{
    return reg_origin_is_agent(origin) && cache_is_local_node(r, node);
}

static void cache_store_meta(struct reg *r)
{
    const struct cache_state *cache = r->cache;
    buf_reset(&r->scratch);
    buf_put_u8(&r->scratch, CACHE_FORMAT);
    buf_put_bytes(&r->scratch, buf_slice(&cache->node));
    buf_add(&r->scratch, cache->position.cluster, sizeof cache->position.cluster);
    buf_put_u64(&r->scratch, cache->position.index);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "cache position");
    tx_put(r->tx, T_META, cache_meta_key, buf_slice(&r->scratch));
}

/* Loads the position. Returns false if the store is not the cache of this node. */
static bool cache_load_meta(struct reg *r)
{
    struct slice row;
    if (!tx_get(r->tx, T_META, cache_meta_key, &row)) {
        return false;
    }
    struct rd in = rd_of(row);
    const uint8_t format = rd_u8(&in);
    const struct slice node = rd_bytes(&in);
    const struct slice cluster = rd_raw(&in, REG_CACHE_CLUSTER_ID);
    const uint64_t index = rd_u64(&in);
    if (!rd_done(&in) || format != CACHE_FORMAT || !cache_is_local_node(r, node)) {
        return false;
    }
    memcpy(r->cache->position.cluster, cluster.p, REG_CACHE_CLUSTER_ID);
    r->cache->position.index = index;
    return true;
}

static void cache_clear(struct reg *r)
{
    struct buf keys = BUF_INIT;
    struct slice key;
    struct slice row;
    void *cursor = tx_cursor(r->tx, T_META);
    for (bool more = tx_seek(cursor, slice_of(NULL, 0), &key, &row); more;
         more = tx_next(cursor, &key, &row)) {
        if (memchr(key.p, '\0', key.len) != NULL) { /* a name or a warm-up step */
            buf_put_bytes(&keys, key);
        }
    }
    tx_cursor_free(cursor);
    stored_must(buf_ok(&keys) ? 0 : E_NOMEM, "list of rows");
    for (struct rd in = rd_of(buf_slice(&keys)); rd_left(&in) > 0;) {
        (void)tx_del(r->tx, T_META, rd_bytes(&in)); /* it was found */
    }
    buf_fini(&keys);
    for (int table = T_META + 1; table < TABLE_COUNT; table++) {
        if (tx_count(r->tx, (enum table)table) > 0) {
            tx_clear(r->tx, (enum table)table);
        }
    }
    memset(r->state.wide, 0, sizeof r->state.wide);
    r->feature_version = 0;
    feature_version_store(r); /* the next update stores the cluster's version */
    store_reset_recent(r);
}

/* Writes the configured record. An unchanged configuration does not replace the servers' copy. */
static void cache_write_local_node(struct reg *r, const struct reg_node *configured)
{
    struct reg_node node = *configured;
    struct reg_node stored;
    struct buf *previous = &r->cache->configured;
    node.name = buf_slice(&r->cache->node);
    if (reg_node_decode(buf_slice(previous), &stored) == 0 && reg_node_same(&stored, &node)) {
        return;
    }
    buf_reset(previous);
    reg_node_encode(previous, &node);
    const bool found = rows_find_node(r, node.name, &stored);
    node.create_index = found ? stored.create_index : r->state.index;
    node.modify_index = found ? stored.modify_index : r->state.index;
    cache_put_node(r, &node);
}

static void cache_log_address_change(struct reg *r, const struct reg_node *configured)
{
    struct reg_node stored;
    if (rows_find_node(r, configured->name, &stored) &&
        !slice_eq(stored.address, configured->address)) {
        log_warn("agent.address",
                 "The node's address differs from the previous run: old=%.*s new=%.*s",
                 SLICE_ARGS(stored.address), SLICE_ARGS(configured->address));
    }
}

int reg_cache_init(struct reg *r, const struct reg_node *local_node, struct errmsg *e)
{
    if (!reg_cache_name_valid(REG_CACHE_NODE, local_node->name)) {
        return err_set(e, E_INVAL, "node_name must have 1 to %d bytes", REG_NAME_MAX);
    }
    if (r->state.raft_index != 0) {
        return err_set(e, E_EXISTS,
                       "\"%s\" holds the state of a server. Give the client agent another data_dir",
                       r->dir);
    }
    /* Without a Raft log, a checkpoint could restore tokens that were deleted long ago. */
    const int rc = checkpoint_discard(r, e);
    if (rc != 0) {
        return rc;
    }
    r->cache = calloc(1, sizeof *r->cache);
    if (r->cache == NULL) {
        return err_set(e, E_NOMEM, "out of memory");
    }
    r->cache_hooks = &cache_hooks;
    buf_add_slice(&r->cache->node, local_node->name);
    if (!buf_ok(&r->cache->node)) {
        return err_set(e, E_NOMEM, "out of memory");
    }
    cache_begin(r);
    if (!cache_space_reserve(r, 0, CACHE_SPACE_LOCAL)) {
        reg_commit(r);
        return err_set(e, E_NOSPACE, "the disk of \"%s\" is full. Free at least 8 MiB", r->dir);
    }
    if (feature_version_stored(r->tx) < FEATURE_FLOOR || !cache_load_meta(r)) {
        cache_clear(r);
        cache_store_meta(r);
    }
    cache_log_address_change(r, local_node);
    cache_write_local_node(r, local_node);
    cache_names_switch_indexes(r);
    reg_commit(r);
    return 0;
}

void reg_cache_set_node(struct reg *r, const struct reg_node *local_node)
{
    cache_begin(r);
    cache_write_local_node(r, local_node);
    reg_commit(r);
}

void reg_cache_set_connected(struct reg *r, bool connected)
{
    if (r->cache->connected == connected) {
        return;
    }
    cache_begin(r);
    r->cache->connected = connected;
    r->cache->next_period_end_ns = 0;
    cache_names_switch_indexes(r);
    if (connected) {
        cache_invalidate_indexes(r); /* also those that an earlier process has issued */
    }
    reg_commit(r);
}

struct reg_cache_position reg_cache_position(const struct reg *r)
{
    return r->cache->position;
}

void reg_cache_set_cluster(struct reg *r, const uint8_t cluster[REG_CACHE_CLUSTER_ID])
{
    struct reg_cache_position *position = &r->cache->position;
    if (memcmp(position->cluster, cluster, REG_CACHE_CLUSTER_ID) == 0) {
        return;
    }
    cache_begin(r);
    memcpy(position->cluster, cluster, REG_CACHE_CLUSTER_ID);
    position->index = 0;
    cache_store_meta(r);
    cache_names_forget_hashes(r);
    cache_set_wide_indexes(r, (struct reg_wide_indexes){0});
}

static int cache_admit_update(struct reg *r, const struct reg_update *update)
{
    const bool known = cache_has_name(r, update->kind, update->name);
    if (!known && update->status != REG_UPDATE_COMPLETE) {
        return E_PROTO;
    }
    if (update->kind == REG_CACHE_SYSTEM || update->status == REG_UPDATE_UNCHANGED) {
        return 0;
    }
    const bool local = update->kind == REG_CACHE_NODE && cache_is_local_node(r, update->name);
    const enum cache_space_use use = known || local ? CACHE_SPACE_CHANGE : CACHE_SPACE_NEW_NAME;
    return cache_space_reserve(r, update->items.len, use) ? 0 : E_NOSPACE;
}

static int cache_apply_items(struct reg *r,
                             const struct reg_update *update,
                             reg_cache_name_fn *resubscribe,
                             void *arg)
{
    if (update->kind == REG_CACHE_SERVICE || update->kind == REG_CACHE_NODE) {
        return cache_catalog_apply(r, update, resubscribe, arg);
    }
    cache_name_apply(r, update);
    if (update->status == REG_UPDATE_COMPLETE) {
        cache_acl_apply(r, update);
    }
    return 0;
}

int reg_cache_apply_update(struct reg *r,
                           const struct reg_update *update,
                           reg_cache_name_fn *resubscribe,
                           void *arg)
{
    cache_begin(r);
    r->state.index = MAX(r->state.index, update->store_index + 1);
    int rc = cache_admit_update(r, update);
    if (rc != 0) {
        return rc;
    }
    rc = cache_apply_items(r, update, resubscribe, arg);
    if (rc != 0) {
        return rc;
    }
    r->feature_version = MIN(update->rules, (uint8_t)FEATURE_VERSION);
    feature_version_store(r);
    /* Each connection starts with the local node. Its index is lower if writes were lost. */
    const bool starts_connection = update->status == REG_UPDATE_COMPLETE &&
                                   update->kind == REG_CACHE_NODE &&
                                   cache_is_local_node(r, update->name);
    if (starts_connection || update->store_index > r->cache->position.index) {
        r->cache->position.index = update->store_index;
        cache_store_meta(r);
    }
    return 0;
}

void reg_cache_drop(struct reg *r,
                    enum reg_cache_kind kind,
                    struct slice name,
                    reg_cache_name_fn *resubscribe,
                    void *arg)
{
    cache_begin(r);
    if (!cache_has_name(r, kind, name)) {
        return;
    }
    cache_name_remove(r, kind, name);
    if (kind == REG_CACHE_TOKEN) {
        cache_acl_drop_token(r, name);
    } else if (kind != REG_CACHE_SYSTEM) {
        cache_catalog_drop(r, kind, name, resubscribe, arg);
    }
}
