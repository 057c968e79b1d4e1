/* Applies the update of a service or a node in three steps:
 *
 *  1. Store the records of the update. A server sends updates in the order in which it has read
 *     them, so each record is at least as new as the stored one.
 *  2. Remove the records that have left the subscription. A complete update does not list them.
 *     They are the stored records of the name that the update lacks.
 *  3. Release the checks and nodes that no cached name needs any more.
 *
 * A record can leave a service and still exist, for example when an instance is renamed. Step 2
 * therefore removes a record only while its stored version belongs to the service. If another name
 * keeps a check that has left, that name is subscribed again. Step 2 also leaves the maintenance
 * that cache_maintenance.c retains. */
#include "base/hash_map.h"
#include "registry/cache/cache_private.h"
#include "registry/cache/record_key.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/query/rows.h"

/* ---- the stored records of a name ---- */

/* Appends the keys of the records to which the rows of the index @table below @prefix lead. */
static void cache_list_indexed(struct reg *r,
                               enum table table,
                               struct slice prefix,
                               struct buf *keys)
{
    struct slice key;
    struct slice target;
    struct slice record;
    struct reg_update_item item = {.type = table == T_BY_NAME ? REG_ITEM_SERVICE : REG_ITEM_CHECK};
    void *cursor = tx_cursor(r->tx, table);
    for (bool more = tx_seek(cursor, prefix, &key, &target); more && slice_starts(key, prefix);
         more = tx_next(cursor, &key, &target)) {
        const bool found =
            tx_get(r->tx, table == T_BY_NAME ? T_SERVICES : T_CHECKS, target, &record);
        stored_must(found ? 0 : E_CORRUPT, "index row");
        stored_must(table == T_BY_NAME ? reg_service_decode(record, &item.service)
                                       : reg_check_decode(record, &item.check),
                    "cached record");
        record_key_append(keys, record_key_of(&item));
    }
    tx_cursor_free(cursor);
}

static void cache_append_ids(struct buf *keys, uint8_t type, struct slice node, struct buf *ids)
{
    for (struct rd in = rd_of(buf_slice(ids)); rd_left(&in) > 0;) {
        record_key_append(keys, (struct record_key){type, node, rd_bytes(&in)});
    }
    buf_reset(ids);
}

static void cache_list_service(struct reg *r, struct slice name, struct buf *keys)
{
    struct key prefix;
    struct buf instances = BUF_INIT;
    struct buf ids = BUF_INIT;
    struct record_key instance;
    cache_list_indexed(r, T_BY_NAME, key_set_prefix(&prefix, name), &instances);
    stored_must(buf_ok(&instances) ? 0 : E_NOMEM, "list of instances");
    for (struct rd in = rd_of(buf_slice(&instances)); record_key_next(&in, &instance);) {
        record_key_append(keys, instance);
        rows_instance_check_ids(r, instance.node, instance.id, &ids);
        cache_append_ids(keys, REG_ITEM_CHECK, instance.node, &ids);
    }
    cache_list_indexed(r, T_BY_SERVICE, key_slice(&prefix), keys);
    buf_fini(&ids);
    buf_fini(&instances);
}

static void cache_list_node(struct reg *r, struct slice node, struct buf *keys)
{
    struct buf ids = BUF_INIT;
    record_key_append(keys, (struct record_key){.type = REG_ITEM_NODE, .node = node});
    rows_service_ids(r, node, &ids);
    cache_append_ids(keys, REG_ITEM_SERVICE, node, &ids);
    rows_check_ids(r, node, &ids);
    cache_append_ids(keys, REG_ITEM_CHECK, node, &ids);
    buf_fini(&ids);
}

/* Appends the keys of the stored records of a name. The nodes of a service are not listed, and a
 * key may be listed twice. */
static void cache_list_records(struct reg *r,
                               enum reg_cache_kind kind,
                               struct slice name,
                               struct buf *keys)
{
    if (kind == REG_CACHE_SERVICE) {
        cache_list_service(r, name, keys);
    } else {
        cache_list_node(r, name, keys);
    }
}

/* ---- records that another name keeps ---- */

struct cache_drop {
    struct reg *store;
    enum reg_cache_kind kind;
    reg_cache_name_fn *resubscribe;
    void *arg;
};

/* Returns true if @name is cached, and so keeps a record that has left another name. That record
 * may be deleted before the server reads @name, so only a complete update can remove it. */
static bool cache_hand_over(const struct cache_drop *drop,
                            enum reg_cache_kind kind,
                            struct slice name)
{
    if (!cache_has_name(drop->store, kind, name)) {
        return false;
    }
    cache_name_forget_hash(drop->store, kind, name);
    drop->resubscribe(drop->arg, kind, name);
    return true;
}

static void cache_hand_over_check(const struct cache_drop *drop, struct record_key key)
{
    struct reg *r = drop->store;
    struct buf copy = BUF_INIT;
    struct buf instance_name = BUF_INIT;
    struct reg_check check;
    if (rows_keep_check(r, key.node, key.id, &copy, &check) && check.service_id.len > 0 &&
        !cache_is_owned(r, key.node, check.origin)) {
        buf_add_slice(&instance_name, cache_instance_name(r, &check));
        /* cache_release_check() decides whether the check stays. */
        (void)cache_hand_over(drop, REG_CACHE_NODE, key.node);
        (void)cache_hand_over(drop, REG_CACHE_SERVICE, check.service_name);
        (void)cache_hand_over(drop, REG_CACHE_SERVICE, buf_slice(&instance_name));
    }
    buf_fini(&instance_name);
    buf_fini(&copy);
}

/* ---- updates ---- */

/* Appends the keys of the stored checks of each instance that @update adds to a service. Such an
 * update has all checks of the instance, and the previous service no longer lists them. It also
 * appends the maintenance that the cache may have retained for a local instance. */
static void cache_list_adopted_checks(struct reg *r,
                                      const struct reg_update *update,
                                      struct buf *keys)
{
    struct buf ids = BUF_INIT;
    struct reg_update_item item;
    struct reg_service stored;
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        const struct reg_service *instance = &item.service;
        if (item.type != REG_ITEM_SERVICE || item.removed) {
            continue;
        }
        if (cache_is_local_node(r, instance->node)) {
            cache_list_maintenance(r, update, instance, keys);
        }
        if (cache_is_owned(r, instance->node, instance->origin)) {
            continue;
        }
        if (!rows_find_service(r, instance->node, instance->id, &stored) ||
            !slice_ieq(stored.name, instance->name)) {
            rows_instance_check_ids(r, instance->node, instance->id, &ids);
            cache_append_ids(keys, REG_ITEM_CHECK, instance->node, &ids);
        }
    }
    buf_fini(&ids);
}

/* Appends the keys of the stored records that @update would have if they still existed. */
static void cache_list_missing(struct reg *r, const struct reg_update *update, struct buf *missing)
{
    struct hash_map present = {0};
    struct buf stored = BUF_INIT;
    struct reg_update_item item;
    struct record_key key;
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        if (item.type != REG_ITEM_OTHER) {
            (void)hash_map_put(&present, record_key_hash(record_key_of(&item)), 0); /* a set */
        }
    }
    cache_list_adopted_checks(r, update, &stored);
    if (update->status == REG_UPDATE_COMPLETE) {
        cache_list_records(r, update->kind, update->name, &stored);
    }
    for (struct rd in = rd_of(buf_slice(&stored)); record_key_next(&in, &key);) {
        if (hash_map_find(&present, record_key_hash(key)) == NULL) {
            record_key_append(missing, key);
        }
    }
    missing->failed = missing->failed || present.failed || !buf_ok(&stored);
    buf_fini(&stored);
    hash_map_fini(&present);
}

static void cache_list_removed(const struct reg_update *update, struct buf *removed)
{
    struct reg_update_item item;
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        if (item.removed && item.type != REG_ITEM_OTHER) {
            record_key_append(removed, record_key_of(&item));
        }
    }
}

static void cache_apply_inventory(struct reg *r, struct slice body)
{
    struct reg_inventory inventory;
    struct buf ids = BUF_INIT;
    if (reg_inventory_decode(body, &inventory) != 0) {
        return;
    }
    rows_instance_check_ids(r, inventory.node, slice_of(NULL, 0), &ids);
    for (struct rd in = rd_of(buf_slice(&ids)); rd_left(&in) > 0;) {
        const struct slice id = rd_bytes(&in);
        const bool is_retained =
            !inventory.exists && cache_is_local_maintenance(r, inventory.node, id);
        if (!is_retained && !reg_list_has(inventory.check_ids, id, false)) {
            cache_remove_check(r, inventory.node, id);
        }
    }
    buf_fini(&ids);
    if (!inventory.exists) {
        cache_remove_node(r, inventory.node);
    }
}

/* Returns true if the subscription of its node has already stored this version of @check. */
static bool cache_node_has_check(struct reg *r, const struct reg_check *check)
{
    struct reg_check stored;
    return cache_has_name(r, REG_CACHE_NODE, check->node) &&
           rows_find_check(r, check->node, check->check_id, &stored) &&
           stored.modify_index == check->modify_index && stored.output.len > check->output.len;
}

static void cache_store_item(struct reg *r,
                             const struct reg_update *update,
                             const struct reg_update_item *item)
{
    if (item->type == REG_ITEM_NODE) {
        cache_put_node(r, &item->node);
    } else if (item->type == REG_ITEM_CHECK) {
        if (!reg_update_is_abridged(update) || !cache_node_has_check(r, &item->check)) {
            cache_put_check(r, &item->check);
        }
    } else if (item->type == REG_ITEM_SERVICE) {
        cache_put_service(r, &item->service);
        if (update->kind == REG_CACHE_SERVICE) {
            cache_set_warmup(r, item->service.node, item->service.id, item->warmup_step);
            /* The step may be the only change, and a reconnecting agent keeps its local index. */
            index_touch(r, REG_W_SERVICE, update->name);
        }
    } else if (item->extra.type == REG_EXTRA_INVENTORY) {
        cache_apply_inventory(r, item->extra.body);
    }
}

static void cache_remove_from_node(struct reg *r, struct record_key key)
{
    if (key.type == REG_ITEM_NODE) {
        cache_remove_node(r, key.node);
    } else if (key.type == REG_ITEM_SERVICE) {
        cache_remove_service(r, key.node, key.id);
    } else {
        cache_remove_check(r, key.node, key.id);
    }
}

static void cache_remove_instance(struct reg *r, struct slice name, struct record_key key)
{
    struct reg_service instance;
    if (!rows_find_service(r, key.node, key.id, &instance)) {
        cache_set_warmup(r, key.node, key.id, 0); /* a local command may have removed it */
    } else if (slice_ieq(instance.name, name)) {
        cache_set_warmup(r, key.node, key.id, 0);
        cache_remove_service(r, key.node, key.id);
    }
}

static void cache_remove_bound_check(struct reg *r, struct slice name, struct record_key key)
{
    struct reg_check check;
    if (rows_find_check(r, key.node, key.id, &check) && check.service_id.len > 0 &&
        (slice_ieq(check.service_name, name) || slice_ieq(cache_instance_name(r, &check), name))) {
        cache_remove_check(r, key.node, key.id);
    }
}

/* Removes the instances first, because they decide which checks belong to the service. */
static void cache_remove_records(struct reg *r, const struct reg_update *update, struct slice keys)
{
    struct record_key key;
    for (struct rd in = rd_of(keys); record_key_next(&in, &key);) {
        if (update->kind == REG_CACHE_NODE) {
            cache_remove_from_node(r, key);
        } else if (key.type == REG_ITEM_SERVICE) {
            cache_remove_instance(r, update->name, key);
        }
    }
    for (struct rd in = rd_of(keys); record_key_next(&in, &key);) {
        if (update->kind == REG_CACHE_SERVICE && key.type == REG_ITEM_CHECK) {
            cache_remove_bound_check(r, update->name, key);
        }
    }
}

static void cache_release_records(struct reg *r, struct slice keys)
{
    struct record_key key;
    for (struct rd in = rd_of(keys); record_key_next(&in, &key);) {
        if (key.type == REG_ITEM_CHECK) {
            cache_release_check(r, key.node, key.id);
        }
    }
    struct slice previous = {NULL, 0};
    for (struct rd in = rd_of(keys); record_key_next(&in, &key); previous = key.node) {
        if (!slice_eq(key.node, previous)) {
            cache_release_node(r, key.node);
        }
    }
}

static void cache_hand_over_checks(const struct cache_drop *drop, struct slice keys)
{
    struct record_key key;
    for (struct rd in = rd_of(keys); record_key_next(&in, &key);) {
        if (key.type == REG_ITEM_CHECK) {
            cache_hand_over_check(drop, key);
        }
    }
}

int cache_catalog_apply(struct reg *r,
                        const struct reg_update *update,
                        reg_cache_name_fn *resubscribe,
                        void *arg)
{
    const struct cache_drop drop = {r, update->kind, resubscribe, arg};
    struct buf removed = BUF_INIT;
    struct reg_update_item item;
    cache_list_missing(r, update, &removed);
    cache_list_removed(update, &removed);
    cache_retain_maintenance(r, update, &removed);
    if (!buf_ok(&removed)) {
        buf_fini(&removed);
        return E_NOMEM;
    }
    const bool keeps_index = cache_name_has_index(r, update);
    cache_name_apply(r, update); /* from here on, the name needs its records */
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        if (!item.removed) {
            cache_store_item(r, update, &item);
        }
    }
    cache_remove_records(r, update, buf_slice(&removed));
    cache_hand_over_checks(&drop, buf_slice(&removed));
    cache_release_records(r, buf_slice(&removed));
    buf_fini(&removed);
    if (update->kind == REG_CACHE_NODE && cache_is_local_node(r, update->name)) {
        cache_periods_apply(r, update);
    }
    /* The servers raise no index for the agent's upgrade, and only later for a lazy delete. */
    if (update->kind == REG_CACHE_SERVICE && cache_split_apply(r, update) && keeps_index &&
        rows_any_instance(r, update->name)) {
        cache_name_advance_index(r, update->name);
    }
    return 0;
}

/* ---- dropping ---- */

static void cache_drop_instance(const struct cache_drop *drop, struct record_key key)
{
    struct reg *r = drop->store;
    struct buf copy = BUF_INIT;
    struct reg_service instance;
    if (drop->kind == REG_CACHE_SERVICE) {
        cache_set_warmup(r, key.node, key.id, 0);
    }
    if (rows_keep_service(r, key.node, key.id, &copy, &instance) &&
        !cache_is_owned(r, key.node, instance.origin) &&
        !cache_hand_over(drop, REG_CACHE_NODE, key.node) &&
        !cache_hand_over(drop, REG_CACHE_SERVICE, instance.name)) {
        cache_remove_service(r, key.node, key.id);
    }
    buf_fini(&copy);
}

void cache_catalog_drop(struct reg *r,
                        enum reg_cache_kind kind,
                        struct slice name,
                        reg_cache_name_fn *resubscribe,
                        void *arg)
{
    const struct cache_drop drop = {r, kind, resubscribe, arg};
    struct buf keys = BUF_INIT;
    struct record_key key;
    cache_list_records(r, kind, name, &keys);
    stored_must(buf_ok(&keys) ? 0 : E_NOMEM, "list of cached records");
    for (struct rd in = rd_of(buf_slice(&keys)); record_key_next(&in, &key);) {
        if (key.type == REG_ITEM_SERVICE) {
            cache_drop_instance(&drop, key);
        } else if (key.type == REG_ITEM_CHECK) {
            cache_hand_over_check(&drop, key);
        }
    }
    cache_release_records(r, buf_slice(&keys));
    if (kind == REG_CACHE_SERVICE) {
        cache_split_remove(r, name);
    }
    buf_fini(&keys);
}
