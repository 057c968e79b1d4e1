/* Writes and removes single records, and notifies the readers without changing a service's index.
 *
 * Records have no reference counts. Whether a cached name needs a record follows from the records:
 *
 *     instance         its service or its node is cached
 *     check            its node, its service name, or the service of its instance is cached
 *     node             it is cached or local, or it has an instance or a check of an instance
 *     check of a node  the node is needed */
#include "registry/cache/cache_private.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/keys.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"

static const struct slice no_name = {NULL, 0};

/* ---- notifications ---- */

static void cache_touch_services_of(struct reg *r, struct slice node)
{
    struct buf names = BUF_INIT;
    rows_service_names(r, node, &names);
    for (struct rd in = rd_of(buf_slice(&names)); rd_left(&in) > 0;) {
        index_touch(r, REG_W_SERVICE, rd_bytes(&in));
    }
    buf_fini(&names);
}

/* Notifies the readers of @key, but leaves the indexes of services and tables to the servers. It
 * must not write to a table, because the name of a key can point into one. */
static void cache_touch_key(struct reg *r, const struct watch_key *key)
{
    if (key->effect == WATCH_SERVICES_OF_NODE) {
        cache_touch_services_of(r, key->name);
        return;
    }
    if (key->effect == WATCH_NOTIFY) {
        index_notify(r, key->kind, key->name);
        return;
    }
    if (key->effect == WATCH_RAISE_IF_EXISTS) {
        return; /* it is a check's copy of a name, and no instance of that service has the check */
    }
    switch (key->kind) {
        case REG_W_NODE:
        case REG_W_NODE_CHECKS:
            cache_on_local_change(r, key->kind, key->name);
            if (cache_is_local_node(r, key->name)) {
                index_touch(r, REG_W_AGENT, key->name);
            }
            break;
        case REG_W_AGENT:        /* the previous case touches it, for the local node only */
        case REG_W_CHECKS:       /* cache_set_wide_indexes() touches it */
        case REG_W_STATE_CHECKS: /* the agent forwards the requests that use it */
        case REG_W_SERVICES:     /* likewise */
            break;
        default:
            index_touch(r, key->kind, key->name);
            break;
    }
}

static void cache_touch_keys(struct reg *r, const struct watch_keys *keys)
{
    for (unsigned i = 0; i < keys->n; i++) {
        cache_touch_key(r, &keys->key[i]);
    }
}

/* These notify the readers of a record that changed from @before to @after. One may be NULL. */

static void cache_touch_node(struct reg *r,
                             const struct reg_node *before,
                             const struct reg_node *after)
{
    const struct node_change change = {.before = before, .after = after, .cause = CHANGE_REPLICA};
    struct watch_keys keys;
    node_change_keys(&change, &keys);
    cache_touch_keys(r, &keys);
}

static void cache_touch_service(struct reg *r,
                                const struct reg_service *before,
                                const struct reg_service *after)
{
    const struct instance_change change = {
        .before = before, .after = after, .cause = CHANGE_REPLICA};
    struct watch_keys keys;
    instance_change_keys(&change, &keys);
    cache_touch_keys(r, &keys);
}

static void cache_touch_check(struct reg *r,
                              const struct reg_check *before,
                              const struct reg_check *after)
{
    const struct check_change change = {
        .before = before,
        .after = after,
        .cause = CHANGE_REPLICA,
        .instance_before = before != NULL ? cache_instance_name(r, before) : no_name,
        .instance_after = after != NULL ? cache_instance_name(r, after) : no_name};
    struct watch_keys keys;
    check_change_keys(&change, &keys);
    cache_touch_keys(r, &keys);
}

struct slice cache_instance_name(struct reg *r, const struct reg_check *check)
{
    struct reg_service instance;
    const bool found = check->service_id.len > 0 &&
                       rows_find_service(r, check->node, check->service_id, &instance);
    return found ? instance.name : no_name;
}

/* ---- writing ---- */

void cache_put_node(struct reg *r, const struct reg_node *node)
{
    struct buf copy = BUF_INIT;
    struct reg_node old;
    const bool found = rows_keep_node(r, node->name, &copy, &old);
    const bool same = found && reg_node_same(&old, node) &&
                      old.create_index == node->create_index &&
                      old.modify_index == node->modify_index;
    if (!same) {
        if (found) {
            rows_unindex_node(r, &old);
        }
        rows_put_node(r, node);
        cache_touch_node(r, found ? &old : NULL, node);
    }
    buf_fini(&copy);
}

/* Stores @service over @old, which may be NULL. */
static void cache_replace_service(struct reg *r,
                                  const struct reg_service *old,
                                  const struct reg_service *service)
{
    if (old != NULL) {
        if (reg_service_same(old, service) && old->create_index == service->create_index &&
            old->modify_index == service->modify_index) {
            return;
        }
        rows_unindex_service(r, old);
    }
    rows_put_service(r, service);
    cache_touch_service(r, old, service);
}

void cache_put_service(struct reg *r, const struct reg_service *service)
{
    struct buf copy = BUF_INIT;
    struct reg_service old;
    const bool found = rows_keep_service(r, service->node, service->id, &copy, &old);
    if (found && cache_is_owned(r, old.node, old.origin)) {
        struct reg_service adopted = old;
        adopted.create_index = service->create_index;
        adopted.modify_index = service->modify_index;
        cache_replace_service(r, &old, &adopted);
    } else if (!cache_is_owned(r, service->node, service->origin)) {
        cache_replace_service(r, found ? &old : NULL, service);
    } else if (found) {
        cache_remove_service(r, service->node, service->id);
    }
    buf_fini(&copy);
}

/* Stores @check over @old, which may be NULL. */
static void cache_replace_check(struct reg *r,
                                const struct reg_check *old,
                                const struct reg_check *check)
{
    if (old != NULL) {
        if (reg_check_same(old, check) && old->create_index == check->create_index &&
            old->modify_index == check->modify_index && slice_eq(old->since, check->since)) {
            return;
        }
        rows_unindex_check(r, old, check);
    }
    rows_put_check(r, check);
    cache_touch_check(r, old, check);
}

void cache_put_check(struct reg *r, const struct reg_check *check)
{
    struct buf copy = BUF_INIT;
    struct reg_check old;
    const bool found = rows_keep_check(r, check->node, check->check_id, &copy, &old);
    if (found && cache_is_owned(r, old.node, old.origin)) {
        struct reg_check adopted = old;
        char room[CACHE_STAMP_SIZE];
        cache_adopt_check(&adopted, check, room);
        /* A local registration can leave outdated copies in a check, which its sync replaces. */
        if (slice_eq(old.service_id, check->service_id) &&
            slice_eq(cache_instance_name(r, &old), check->service_name)) {
            adopted.service_name = check->service_name;
            adopted.service_tags = check->service_tags;
        }
        cache_replace_check(r, &old, &adopted);
    } else if (!cache_is_owned(r, check->node, check->origin)) {
        cache_replace_check(r, found ? &old : NULL, check);
    } else if (found) {
        cache_remove_check(r, check->node, check->check_id);
    }
    buf_fini(&copy);
}

void cache_set_warmup(struct reg *r, struct slice node, struct slice id, unsigned step)
{
    warmup_store_step(r, node, id, step == 0 ? WARMUP_STEPS : step);
}

/* ---- removing ---- */

void cache_remove_node(struct reg *r, struct slice node)
{
    struct buf copy = BUF_INIT;
    struct reg_node old;
    if (!cache_is_local_node(r, node) && rows_keep_node(r, node, &copy, &old)) {
        rows_drop_node(r, &old);
        cache_touch_node(r, &old, NULL);
    }
    buf_fini(&copy);
}

void cache_remove_service(struct reg *r, struct slice node, struct slice id)
{
    struct buf copy = BUF_INIT;
    struct reg_service old;
    if (rows_keep_service(r, node, id, &copy, &old) && !cache_is_owned(r, node, old.origin)) {
        rows_drop_service(r, &old);
        cache_set_warmup(r, node, id, 0);
        cache_touch_service(r, &old, NULL);
    }
    buf_fini(&copy);
}

void cache_remove_check(struct reg *r, struct slice node, struct slice id)
{
    struct buf copy = BUF_INIT;
    struct reg_check old;
    if (rows_keep_check(r, node, id, &copy, &old) && !cache_is_owned(r, node, old.origin)) {
        rows_drop_check(r, &old);
        cache_touch_check(r, &old, NULL);
    }
    buf_fini(&copy);
}

void cache_release_check(struct reg *r, struct slice node, struct slice id)
{
    struct reg_check check;
    if (!rows_find_check(r, node, id, &check) || check.service_id.len == 0) {
        return; /* cache_release_node() removes the checks of a node */
    }
    const bool needed = cache_has_name(r, REG_CACHE_NODE, node) ||
                        cache_has_name(r, REG_CACHE_SERVICE, check.service_name) ||
                        cache_has_name(r, REG_CACHE_SERVICE, cache_instance_name(r, &check));
    if (!needed) {
        cache_remove_check(r, node, id);
    }
}

static bool cache_find_bound_check(void *found, const struct reg_check *check)
{
    *(bool *)found = check->service_id.len > 0;
    return check->service_id.len == 0;
}

static bool cache_needs_node(struct reg *r, struct slice node)
{
    if (cache_is_local_node(r, node) || rows_count_services(r, node, 1) > 0 ||
        cache_has_name(r, REG_CACHE_NODE, node)) {
        return true;
    }
    bool found = false;
    rows_each_check(r, node, no_name, cache_find_bound_check, &found);
    return found;
}

void cache_release_node(struct reg *r, struct slice node)
{
    if (cache_needs_node(r, node)) {
        return;
    }
    struct buf ids = BUF_INIT;
    rows_check_ids(r, node, &ids);
    for (struct rd in = rd_of(buf_slice(&ids)); rd_left(&in) > 0;) {
        cache_remove_check(r, node, rd_bytes(&in));
    }
    buf_fini(&ids);
    cache_remove_node(r, node);
}
