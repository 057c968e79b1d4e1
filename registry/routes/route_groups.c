/* The instances are first divided into classes with equal routes and tags. With the index of a
 * large service, a record is read only while its class has no passing instance. */
#include "registry/routes/route_groups.h"

#include <assert.h>

#include "base/hash.h"
#include "registry/gc/live.h"
#include "registry/query/rows.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_publishers.h"

enum { INSTANCES_PER_US = 8, COST_CHECKS_US = 4, INSTANCES_MAX = 65536 };

struct instance_class {
    uint64_t routes;
    struct reg_list tags; /* valid until the next write */
    struct group_members members;
};

struct instance_classes {
    struct route_target *to;
    struct hash_map positions;
    VECTOR(struct instance_class) list;
    unsigned n_instances;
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

/* ---- classes ---- */

/* Counts an instance with the @values of route_publishers.h, and returns its class. */
static struct instance_class *classes_count(struct instance_classes *classes,
                                            const uint64_t *values)
{
    const uint64_t key = groups_key(values[PUBLISHED_HASH], values[PUBLISHED_TAGS]);
    const uint64_t *known = hash_map_find(&classes->positions, key);
    const size_t position = known != NULL ? (size_t)*known : classes->list.len;
    if (known == NULL) {
        const struct instance_class empty = {.routes = values[PUBLISHED_HASH]};
        (void)hash_map_put(&classes->positions, key, position); /* it is absent */
        stored_must(vector_push(&classes->list, &empty) ? 0 : E_NOMEM, "routes");
    }
    assert(position < classes->list.len);
    struct instance_class *class = &classes->list.items[position];
    class->members.count++;
    class->members.newest = MAX(class->members.newest, values[PUBLISHED_INDEX]);
    classes->n_instances++;
    return class;
}

/* Without a store, as while a data file is opened, every instance counts as passing. */
static void classes_read_checks(struct route_target *to,
                                struct instance_class *class,
                                const struct reg_service *instance)
{
    const enum reg_status status =
        to->r != NULL ? rows_instance_status(to->r, instance->node, instance->id) : REG_PASSING;
    to->cost_us += COST_CHECKS_US;
    class->tags = instance->tags;
    class->members.passes = status == REG_PASSING;
    class->members.is_live = class->members.is_live || status != REG_CRITICAL;
}

static void classes_read_index(struct instance_classes *classes, const struct instance_index *index)
{
    for (size_t i = 0; i < index->rows.len; i++) {
        struct instance_class *class = classes_count(classes, index->rows.items[i].values);
        struct reg_service instance;
        if (!class->members.passes) {
            const struct slice record = instance_row_record(&index->rows.items[i], classes->to->tx);
            stored_must(reg_service_decode(record, &instance), "service");
            classes_read_checks(classes->to, class, &instance);
        }
    }
}

static void classes_read_table(struct instance_classes *classes, struct slice prefix)
{
    struct route_target *to = classes->to;
    struct slice key;
    struct slice instance_key;
    struct live names = live_begin(to->tx, T_BY_NAME, prefix);
    bool more = live_seek(&names, prefix, &key, &instance_key);
    for (size_t i = 0; more && i < INSTANCES_MAX; i++) {
        struct slice record;
        struct reg_service instance;
        uint64_t values[3];
        stored_must(tx_get(to->tx, T_SERVICES, instance_key, &record) ? 0 : E_CORRUPT, "index row");
        stored_must(reg_service_decode(record, &instance), "service");
        route_publishers_summarize(&instance, values);
        struct instance_class *class = classes_count(classes, values);
        if (!class->members.passes) {
            classes_read_checks(to, class, &instance);
        }
        more = live_next(&names, &key, &instance_key);
    }
    live_end(&names);
}

/* ---- groups ---- */

static void groups_add_members(struct route_groups *groups,
                               uint64_t key,
                               const struct group_members *added)
{
    const uint64_t *known = hash_map_find(&groups->positions, key);
    if (known == NULL) {
        (void)hash_map_put(&groups->positions, key, groups->members.len); /* it is absent */
        stored_must(vector_push(&groups->members, added) ? 0 : E_NOMEM, "routes");
        return;
    }
    struct group_members *members = &groups->members.items[*known];
    members->count += added->count;
    members->newest = MAX(members->newest, added->newest);
    members->passes = members->passes || added->passes;
    members->is_live = members->is_live || added->is_live;
}

static void groups_join(struct route_groups *groups,
                        uint64_t group,
                        const struct instance_class *class)
{
    groups_add_members(groups, groups_key(class->routes, group), &class->members);
    groups_add_members(groups, groups_key(ANY_ROUTES, group), &class->members);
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

static void groups_add_class(struct route_groups *groups, const struct instance_class *class)
{
    struct slice tag;
    groups_join(groups, groups_place_in_split(groups->split, class->tags), class);
    for (struct rd tags = reg_list_iter(class->tags);
         groups->tags.len > 0 && reg_list_next(&tags, &tag);) {
        if (hash_map_find(&groups->tags, route_group_of_tag(tag)) != NULL) {
            groups_join(groups, route_group_of_tag(tag), class);
        }
    }
}

static void groups_count(struct route_groups *groups)
{
    struct route_target *to = groups->to;
    struct instance_classes classes = {.to = to};
    struct key storage;
    const struct slice prefix = key_set_prefix(&storage, groups->service);
    const struct instance_index *index = to->indexed ? route_publishers_find(to->r, prefix) : NULL;
    if (index != NULL) {
        classes_read_index(&classes, index);
    } else {
        classes_read_table(&classes, prefix);
    }
    for (size_t i = 0; i < classes.list.len; i++) {
        groups_add_class(groups, &classes.list.items[i]);
    }
    to->cost_us += classes.n_instances / INSTANCES_PER_US;
    const bool failed = classes.positions.failed || groups->tags.failed || groups->positions.failed;
    stored_must(failed ? E_NOMEM : 0, "routes");
    hash_map_fini(&classes.positions);
    vector_fini(&classes.list);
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
