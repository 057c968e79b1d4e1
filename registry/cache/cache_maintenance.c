/* Retains the maintenance of the local node and its instances while the servers lack them.
 *
 * The servers remove a maintenance check with its node or instance. They restore the check when the
 * agent registers the node or instance again (registry/catalog/saved_checks.h). The cache still has
 * the local record meanwhile, so without the check it would list a drained instance as healthy. The
 * check stays until an update has its node or instance again, or until a local command removes the
 * instance. Other checks that the catalog owns are treated like maintenance. */
#include "base/hash_map.h"
#include "registry/cache/cache_private.h"
#include "registry/cache/record_key.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/write/rows.h"

static bool cache_find_maintenance(struct reg *r,
                                   struct slice node,
                                   struct slice id,
                                   struct reg_check *check)
{
    return cache_is_local_node(r, node) && rows_find_check(r, node, id, check) &&
           (reg_is_maintenance(check) || check->origin == REG_ORIGIN_CATALOG);
}

bool cache_is_local_maintenance(struct reg *r, struct slice node, struct slice check_id)
{
    struct reg_check check;
    return cache_find_maintenance(r, node, check_id, &check);
}

/* Returns true if @key is a maintenance check whose node or instance stays in the cache, although
 * @update lacks it. @removed is the set of the local nodes and instances that it removes. */
static bool cache_retains_check(struct reg *r,
                                const struct reg_update *update,
                                struct record_key key,
                                const struct hash_map *removed)
{
    struct reg_check check;
    struct reg_service instance;
    if (key.type != REG_ITEM_CHECK || !cache_find_maintenance(r, key.node, key.id, &check)) {
        return false;
    }
    const bool of_node = check.service_id.len == 0;
    const struct record_key owner = {of_node ? REG_ITEM_NODE : REG_ITEM_SERVICE, key.node,
                                     check.service_id};
    const bool is_removed = hash_map_find(removed, record_key_hash(owner)) != NULL;
    if (of_node) {
        return is_removed;
    }
    if (!rows_find_service(r, key.node, owner.id, &instance) ||
        !cache_is_owned(r, key.node, instance.origin)) {
        return false;
    }
    /* After a local rename, the check has the old service name, but the instance does not. The
     * update of the local node then decides. */
    return is_removed ||
           (update->kind == REG_CACHE_SERVICE && update->status == REG_UPDATE_COMPLETE &&
            !slice_ieq(instance.name, update->name));
}

void cache_retain_maintenance(struct reg *r, const struct reg_update *update, struct buf *removed)
{
    struct hash_map owners = {0};
    struct buf remaining = BUF_INIT;
    struct record_key key;
    for (struct rd in = rd_of(buf_slice(removed)); record_key_next(&in, &key);) {
        if (key.type != REG_ITEM_CHECK && cache_is_local_node(r, key.node)) {
            (void)hash_map_put(&owners, record_key_hash(key), 0); /* a set */
        }
    }
    for (struct rd in = rd_of(buf_slice(removed)); record_key_next(&in, &key);) {
        if (!cache_retains_check(r, update, key, &owners)) {
            record_key_append(&remaining, key);
        }
    }
    remaining.failed = remaining.failed || removed->failed || owners.failed;
    hash_map_fini(&owners);
    buf_fini(removed);
    *removed = remaining;
}

void cache_list_maintenance(struct reg *r,
                            const struct reg_update *update,
                            const struct reg_service *instance,
                            struct buf *keys)
{
    struct reg_service stored;
    /* The update of a service omits the checks of an instance if only its warm-up has advanced. */
    if (!rows_find_service(r, instance->node, instance->id, &stored) ||
        (update->kind == REG_CACHE_SERVICE && stored.modify_index == instance->modify_index)) {
        return;
    }
    struct buf ids = BUF_INIT;
    rows_instance_check_ids(r, instance->node, instance->id, &ids);
    for (struct rd in = rd_of(buf_slice(&ids)); rd_left(&in) > 0;) {
        const struct record_key key = {REG_ITEM_CHECK, instance->node, rd_bytes(&in)};
        if (cache_is_local_maintenance(r, key.node, key.id)) {
            record_key_append(keys, key);
        }
    }
    buf_fini(&ids);
}
