/* The filters of the query are not applied to a changed instance, so each counts as a member. */
#include "registry/zones/zone_decision.h"

#include "base/hash.h"
#include "registry/catalog/warmup.h"
#include "registry/query/instance_changes.h"
#include "registry/query/visibility.h"
#include "registry/zones/zone.h"

struct zone_decision zone_decide(struct zone_share share, struct slice zone)
{
    return (struct zone_decision){true, hash64(HASH64_INIT, zone), share};
}

static bool zone_change_opts_in(struct reg_reader *rd, struct slice key)
{
    struct reg_iter it;
    struct reg_service instance;
    reg_instance_with_key(rd, &it, key);
    const bool exists = reg_instances_next_on_any_node(&it, &instance);
    reg_iter_end(&it);
    return !exists || zone_instance_opts_in(&instance);
}

/* Returns true if the instance @key meets the conditions of zone_share.changes_max. */
static bool zone_change_is_small(const struct zone_share *share,
                                 struct reg_reader *rd,
                                 struct slice zone,
                                 struct slice key)
{
    struct reg_iter it;
    struct reg_service instance;
    struct reg_node node;
    reg_instance_with_key(rd, &it, key);
    const bool is_visible = reg_instances_next(&it, &instance);
    reg_iter_end(&it);
    if (!is_visible) {
        return true;
    }
    const int32_t weight = MAX(1, MAX(instance.weight_passing, instance.weight_warning));
    return (uint64_t)weight * reg_warmup_step(rd, &instance) <= share->weight_max &&
           (share->preferred || (reg_node_find(rd, instance.node, &node) &&
                                 !slice_eq(zone_of_instance(&instance, &node), zone)));
}

bool zone_decision_holds(struct zone_decision *decision,
                         struct reg_reader *rd,
                         struct slice zone,
                         struct slice keys)
{
    struct zone_share *share = &decision->share;
    bool holds = decision->zone_hash == hash64(HASH64_INIT, zone);
    struct slice previous = {NULL, 0};
    for (struct rd list = rd_of(keys); holds && rd_left(&list) > 0;) {
        const struct slice key = rd_bytes(&list);
        if (slice_eq(key, previous)) {
            continue; /* a registration changes the instance and its checks */
        }
        previous = key;
        holds = zone_change_opts_in(rd, key) &&
                (zone.len == 0 ||
                 (share->changes_max-- > 0 && zone_change_is_small(share, rd, zone, key)));
    }
    return holds;
}
