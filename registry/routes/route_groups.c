/* The checks of an instance are read only while one of its groups has no passing instance. */
#include "registry/routes/route_groups.h"

#include "base/hash.h"
#include "registry/gc/live.h"
#include "registry/query/rows.h"
#include "registry/routes/route_publish.h"

enum { COST_INSTANCE_US = 1, COST_CHECKS_US = 4, INSTANCES_MAX = 65536 };

struct counted_instance {
    struct reg_service record;
    uint64_t routes;
    bool has_read_checks;
    bool passes;
};

uint64_t route_group_of_tag(struct slice tag)
{
    return hash64(HASH64_INIT, tag) | UINT64_C(1) << 63;
}

void route_groups_add_tag(struct route_groups *groups, struct slice tag)
{
    (void)hash_map_put(&groups->tags, route_group_of_tag(tag), true); /* it may be known */
}

static uint64_t groups_key(uint64_t routes, uint64_t group)
{
    return routes ^ hash64_mix(group + 1);
}

/* Without a store, as while a data file is opened, every instance counts as passing. */
static bool groups_instance_passes(struct route_target *to, struct counted_instance *instance)
{
    if (!instance->has_read_checks) {
        to->cost_us += COST_CHECKS_US;
        instance->has_read_checks = true;
        instance->passes = to->r == NULL ||
                           rows_instance_passes(to->r, instance->record.node, instance->record.id);
    }
    return instance->passes;
}

static void groups_add_member(struct route_groups *groups,
                              uint64_t key,
                              struct counted_instance *instance)
{
    const uint64_t *known = hash_map_find(&groups->positions, key);
    const size_t position = known != NULL ? (size_t)*known : groups->members.len;
    if (known == NULL) {
        const struct group_members empty = {.count = 0};
        (void)hash_map_put(&groups->positions, key, position); /* it is absent */
        stored_must(vector_push(&groups->members, &empty) ? 0 : E_NOMEM, "routes");
    }
    struct group_members *members = &groups->members.items[position];
    members->count++;
    members->newest = MAX(members->newest, instance->record.create_index);
    members->passes = members->passes || groups_instance_passes(groups->to, instance);
}

static void groups_join(struct route_groups *groups,
                        uint64_t group,
                        struct counted_instance *instance)
{
    groups_add_member(groups, groups_key(instance->routes, group), instance);
    groups_add_member(groups, groups_key(ANY_ROUTES, group), instance);
}

static uint64_t groups_place_in_split(const struct route_split *split, struct reg_list tags)
{
    if (split->n_groups == 0) {
        return GROUP_SHARE;
    }
    const unsigned position = route_split_group(split, tags);
    if (position == split->n_groups) {
        return GROUP_RESERVE;
    }
    return split->groups[position].percent > 0 ? GROUP_SHARE : GROUP_IDLE;
}

static void groups_count_instance(struct route_groups *groups, struct slice record)
{
    struct counted_instance instance = {.has_read_checks = false};
    struct slice tag;
    stored_must(reg_service_decode(record, &instance.record), "service");
    instance.routes = route_published(&instance.record, groups->to->rules);
    groups->to->cost_us += COST_INSTANCE_US;
    groups_join(groups, groups_place_in_split(groups->split, instance.record.tags), &instance);
    for (struct rd tags = reg_list_iter(instance.record.tags);
         groups->tags.len > 0 && reg_list_next(&tags, &tag);) {
        if (hash_map_find(&groups->tags, route_group_of_tag(tag)) != NULL) {
            groups_join(groups, route_group_of_tag(tag), &instance);
        }
    }
}

static void groups_count(struct route_groups *groups)
{
    struct key storage;
    struct slice key;
    struct slice instance_key;
    struct slice record;
    const struct slice prefix = key_set_prefix(&storage, groups->service);
    struct live names = live_begin(groups->to->tx, T_BY_NAME, prefix);
    void *services = tx_cursor(groups->to->tx, T_SERVICES);
    bool more = live_seek(&names, prefix, &key, &instance_key);
    for (size_t i = 0; more && i < INSTANCES_MAX; i++) {
        stored_must(tx_find(services, instance_key, &record) ? 0 : E_CORRUPT, "index row");
        groups_count_instance(groups, record);
        more = live_next(&names, &key, &instance_key);
    }
    tx_cursor_free(services);
    live_end(&names);
    stored_must(groups->tags.failed || groups->positions.failed ? E_NOMEM : 0, "routes");
    groups->is_counted = true;
}

struct group_members route_groups_get(struct route_groups *groups, uint64_t routes, uint64_t group)
{
    if (!groups->is_counted) {
        groups_count(groups);
    }
    const uint64_t *position = hash_map_find(&groups->positions, groups_key(routes, group));
    return position != NULL ? groups->members.items[*position] : (struct group_members){.count = 0};
}

void route_groups_fini(struct route_groups *groups)
{
    hash_map_fini(&groups->tags);
    hash_map_fini(&groups->positions);
    vector_fini(&groups->members);
}
