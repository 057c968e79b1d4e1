/* Envoy: the order of cluster and route updates.
 *
 * Envoy polls clusters and routes independently, and a route without its cluster returns 503. New
 * routes therefore wait for their clusters, and a cluster stays after its last route is gone. Both
 * rules read history, because each poll can reach another server.
 *
 * A change of restrictions gives a cluster another name (envoy_names.h). The cluster with the
 * previous name gets no further instances. It keeps those that it had before the change.
 *
 * Envoy removes each cluster that a response omits. If it rejects a cluster, it keeps the previous
 * form, applies the others, and polls with its previous version. An invalid placeholder therefore
 * keeps a cluster that the token can no longer read, or whose history a restore has discarded. */
#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/gateways/formats/envoy.h"
#include "api/gateways/formats/envoy_names.h"
#include "api/gateways/plan_backends.h"
#include "api/gateways/reports/gateway_record.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/core/age.h"
#include "registry/core/history_read.h"
#include "registry/routes/route_split.h"
#include "registry/snapshot/snapshot.h"

enum {
    UPDATE_S = 5,
    WAIT_S = 15,
    RETENTION_MS = 30000, /* longer than the sum of both */
    CHANGES_MAX = 50000,
    /* The routes and instances that a poll reads for one service's changes, and for all. */
    SERVICE_WORK_MAX = 2000,
    REPLACED_WORK_MAX = 100000,
};

/* ---- the changes of routes ---- */

struct route_change {
    uint64_t index;
    struct slice service;
};

struct route_changes {
    struct api_req *r;
    uint64_t since;
    VECTOR(struct route_change) list;
    bool failed;
    struct reg_route_gone at; /* the route that is being read, and the change of its next version */
};

static void route_changes_read_previous(void *arg)
{
    struct route_changes *changes = arg;
    struct reg_reader *reader = changes->r->reader;
    struct reg_route route;
    const bool exists = reg_read_is_historical(reader) &&
                        reg_route_find(reader, changes->at.service, changes->at.id, &route);
    changes->at.index = exists ? MIN(route.modify_index, changes->at.index - 1) : 0;
}

static void route_changes_read_service(void *arg)
{
    struct route_changes *changes = arg;
    struct reg_reader *reader = changes->r->reader;
    struct reg_route route;
    struct reg_iter it;
    uint64_t newest = 0;
    reg_routes(reader, &it, changes->at.service);
    while (reg_read_is_historical(reader) && reg_routes_next(&it, &route)) {
        newest = MAX(newest, route.modify_index);
    }
    reg_iter_end(&it);
    changes->at.index = MIN(newest, changes->at.index - 1);
}

/* Adds @last, and the earlier changes that @read_previous finds. */
static void route_changes_add(struct route_changes *changes,
                              struct reg_route_gone last,
                              void (*read_previous)(void *))
{
    changes->at = last;
    while (last.service.len > 0 && changes->at.index > changes->since &&
           changes->list.len < CHANGES_MAX && !changes->failed) {
        const struct route_change change = {changes->at.index, api_copy(changes->r, last.service)};
        changes->failed = !vector_push(&changes->list, &change);
        reg_read_earlier(changes->r->reader, change.index - 1, read_previous, changes);
    }
}

static int route_change_order(const void *a, const void *b)
{
    const struct route_change *x = a;
    const struct route_change *y = b;
    return x->index != y->index ? (x->index < y->index) - (x->index > y->index)
                                : slice_cmp(x->service, y->service);
}

/* Lists the changes after `since`, starting with the newest one. */
static void route_changes_find(struct route_changes *changes)
{
    struct reg_reader *reader = changes->r->reader;
    const struct route_table *current = route_table(changes->r);
    const uint64_t restored = reg_restored_index(reader);
    struct hash_map services = {0};
    struct reg_route_gone gone;
    struct reg_iter it;
    const struct acl *caller = reg_read_as(reader, NULL); /* like every table, it is unfiltered */
    for (unsigned i = 0; current != NULL && i < current->n; i++) {
        const struct reg_route *route = &current->routes[i];
        const struct reg_route_gone last = {route->modify_index, route->service, route->id};
        const uint64_t key = hash64(HASH64_INIT, route->service);
        route_changes_add(changes, last, route_changes_read_previous);
        /* A restore deletes the records of removed routes, so this searches history. */
        if (restored > changes->since && hash_map_find(&services, key) == NULL) {
            const struct reg_route_gone restore = {.index = restored, .service = route->service};
            (void)hash_map_put(&services, key, true); /* see `failed` */
            route_changes_add(changes, restore, route_changes_read_service);
        }
    }
    changes->failed = changes->failed || services.failed;
    hash_map_fini(&services);
    reg_routes_gone(reader, &it);
    while (reg_routes_gone_next(&it, &gone)) {
        route_changes_add(changes, gone, route_changes_read_previous);
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);
    if (changes->list.len > 1) {
        qsort(changes->list.items, changes->list.len, sizeof *changes->list.items,
              route_change_order);
    }
}

/* ---- the list of clusters ---- */

struct cluster_list {
    struct api_req *r;
    struct gateway_plan *current;
    const struct hash_map *restrictions; /* of the current routes */
    bool has_lost;
    uint64_t recent; /* the changes after this index are within the retention time */
    struct json json;
    struct hash_map names; /* for each written cluster, whether it is a placeholder */
    bool failed;
};

static uint64_t cluster_key(const struct planned_upstream *u)
{
    return hash64(hash64(HASH64_INIT, u->name), u->text);
}

static void cluster_list_add_placeholder(struct cluster_list *list,
                                         const struct planned_upstream *u,
                                         const char *type)
{
    if (hash_map_find(&list->names, cluster_key(u)) == NULL) {
        (void)hash_map_put(&list->names, cluster_key(u), true); /* see `failed` */
        struct buf *name = envoy_cluster_name(list->current, u);
        for (int i = 0; i < 2; i++) { /* the cluster may be an aggregate */
            json_emit(&list->json, "{@type:?,name:?,cluster_type:{name:?}}", J(ENVOY_CLUSTER),
                      J(name), J(type));
            buf_add_str(name, ENVOY_ALL_INSTANCES);
        }
    }
}

/* Adds a placeholder for each of the @lost places of @table. @lost may be NULL. */
static void cluster_list_add_lost(struct cluster_list *list,
                                  const struct route_table *table,
                                  const struct hash_map *restrictions,
                                  const bool *lost)
{
    for (unsigned i = 0; lost != NULL && i < table->n; i++) {
        if (lost[table->places[i]]) {
            struct buf *name = api_buf(list->r);
            route_upstream_name(name, &table->routes[i], table->place_variants[i]);
            const struct planned_upstream u = {
                .name = buf_slice(name),
                .text = envoy_name_suffix(list->r, envoy_restrictions_of(restrictions, table, i))};
            cluster_list_add_placeholder(list, &u, ENVOY_NAME ".permission_lost");
        }
    }
}

static void cluster_list_add(struct cluster_list *list,
                             struct gateway_plan *plan,
                             const struct planned_upstream *u)
{
    if (hash_map_find(&list->names, cluster_key(u)) == NULL &&
        (plan == list->current || u->n_backends > 0)) {
        (void)hash_map_put(&list->names, cluster_key(u), false); /* see `failed` */
        envoy_put_cluster_resources(plan, &list->json, u);
    }
}

/* ---- the clusters of replaced routes ---- */

/* The routes before one change. */
struct replaced {
    struct cluster_list *list;
    struct route_change change; /* its index is 0 for the routes before a restore */
    uint64_t before;            /* an index before the log entry of the change */
    struct buf records;
    bool has_imports; /* other services may share the routes, so the table has all services */
    const struct route_table *table;
    struct gateway_plan plan; /* with only the upstreams whose instances are needed next */
    size_t n_listed;          /* instances that were read */
};

static void replaced_add_route(struct replaced *old, const struct reg_route *route)
{
    struct buf record = BUF_INIT;
    if (route_is_active(old->list->r, route)) {
        reg_route_encode(&record, route);
        buf_put_bytes(&old->records, buf_slice(&record));
        old->records.failed = old->records.failed || !buf_ok(&record);
        old->has_imports = old->has_imports || route->pool.len > 0;
    }
    buf_fini(&record);
}

static void replaced_read_routes(void *arg)
{
    struct replaced *old = arg;
    struct reg_reader *reader = old->list->r->reader;
    struct reg_iter it;
    struct reg_route route;
    const struct acl *caller = reg_read_as(reader, NULL);
    old->records.len = 0;
    reg_routes(reader, &it, old->change.service);
    while (reg_routes_next(&it, &route)) {
        replaced_add_route(old, &route);
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);
}

static void replaced_build_table(struct replaced *old)
{
    struct route_swap_service all = {.records = buf_slice(&old->records)};
    const struct route_swap swap = {&all, 1, .replaces_all = true};
    const bool needs_all = old->has_imports && old->change.index > 0;
    if (old->records.len > 0 || needs_all) {
        old->table = route_table_new(old->list->r, needs_all ? NULL : &swap);
        old->list->failed = old->list->failed || old->table == NULL;
    }
    old->list->failed = old->list->failed || !buf_ok(&old->records);
}

static void replaced_read_table(void *arg)
{
    struct replaced *old = arg;
    if (reg_read_is_historical(old->list->r->reader)) {
        replaced_read_routes(old);
        replaced_build_table(old);
    }
}

static void replaced_list_instances(void *arg)
{
    struct replaced *old = arg;
    if (!plan_list_backends(&old->plan, old->list->r, old->table)) {
        old->list->failed = true;
        old->plan.n_upstreams = 0;
    }
    for (unsigned i = 0; i < old->plan.n_upstreams; i++) {
        old->n_listed += old->plan.upstreams[i]->n_backends;
    }
}

enum instance_fate { INSTANCE_GONE, INSTANCE_FAILING, INSTANCE_STAYS };

/* An instance that has registered after old->before may need the new restrictions. If the log entry
 * of the change has only updated the instance, and it has passed ever since, Envoy has it already.
 * It then stays for a short time. */
static enum instance_fate replaced_find_instance(const struct replaced *old,
                                                 const struct route_backend *backend)
{
    struct reg_reader *reader = old->list->r->reader;
    const uint64_t index = old->change.index;
    const bool is_recent = index > old->list->recent;
    struct reg_service instance;
    struct reg_check check;
    struct reg_iter it;
    if (!reg_service_find(reader, backend->node, backend->id, &instance) ||
        instance.create_index > old->before || instance.modify_index > index) {
        return INSTANCE_GONE;
    }
    bool is_steady = is_recent;
    reg_instance_checks(reader, &it, instance.node, instance.id);
    while (reg_checks_next(&it, &check)) {
        is_steady = is_steady && check.modify_index <= index;
    }
    reg_iter_end(&it);
    const bool is_unchanged = instance.modify_index <= old->before;
    if (!is_unchanged && !is_steady) {
        return INSTANCE_GONE;
    }
    reg_host_checks(reader, &it, &instance);
    bool passes = !reg_checks_bar(&it, true);
    reg_instance_checks(reader, &it, instance.node, instance.id);
    passes = !reg_checks_bar(&it, true) && passes;
    return passes ? INSTANCE_STAYS : (is_recent && is_unchanged ? INSTANCE_FAILING : INSTANCE_GONE);
}

/* Reduces @u to the instances that still pass. If there are none, the failing ones stay for a short
 * time, because they may only be draining. The instances of another datacenter are current. */
static void replaced_filter(const struct replaced *old, struct planned_upstream *u)
{
    const unsigned total = u->n_backends + u->n_backups;
    struct route_backend *kept = api_alloc(old->list->r, (total + 1) * sizeof *kept);
    unsigned n = 0;
    unsigned n_primary = 0;
    for (int fate = INSTANCE_STAYS; n == 0 && fate > INSTANCE_GONE; fate--) {
        for (unsigned i = 0; i < total; i++) {
            if (u->falls_back || (int)replaced_find_instance(old, &u->backends[i]) == fate) {
                kept[n++] = u->backends[i];
                n_primary += i < u->n_backends;
            }
        }
    }
    u->backends = kept;
    u->n_backends = n_primary > 0 ? n_primary : n;
    u->n_backups = n - u->n_backends;
}

/* Adds the cluster of @u, without the instances that came after old->before. */
static void replaced_add_closed(struct replaced *old, struct planned_upstream *u)
{
    struct cluster_list *list = old->list;
    if (old->change.index > 0) {
        reg_read_earlier(list->r->reader, old->before, replaced_list_instances, old);
        replaced_filter(old, u);
        cluster_list_add(list, &old->plan, u);
    } else if (reg_restored_index(list->r->reader) > list->recent) {
        cluster_list_add_placeholder(list, u, ENVOY_NAME ".restored");
    }
}

/* A subset can have instances at 0% of a split, whose restrictions the current routes may lack. */
static bool replaced_suits_current_instances(const struct replaced *old,
                                             const struct hash_map *restrictions,
                                             const struct planned_upstream *u)
{
    struct reg_kv split;
    return envoy_restrictions_of(restrictions, old->table, u->position) ==
               envoy_restrictions_of(old->list->restrictions, old->table, u->position) &&
           (u->subset.len == 0 || !route_split_entry(old->list->r->reader, u->service, &split));
}

/* Adds the missing clusters of old->plan. Only their instances are read. */
static void replaced_add_clusters(struct replaced *old, const struct hash_map *restrictions)
{
    struct planned_upstream **all = old->plan.upstreams;
    const unsigned n = old->plan.n_upstreams;
    for (unsigned i = 0; i < n && !old->list->failed; i++) {
        if (hash_map_find(&old->list->names, cluster_key(all[i])) != NULL) {
            continue;
        }
        old->plan.upstreams = &all[i];
        old->plan.n_upstreams = 1;
        if (replaced_suits_current_instances(old, restrictions, all[i])) {
            replaced_list_instances(old);
            cluster_list_add(old->list, &old->plan, all[i]);
        } else {
            replaced_add_closed(old, all[i]);
        }
    }
    old->plan.upstreams = all;
}

/* Adds the clusters of old->table, and frees the members of @old. The endpoint service has only the
 * clusters of current routes, so these list their instances. X-Route-Lossy ignores them. */
static void replaced_finish(struct replaced *old)
{
    static const struct route_format format = {.name = "", .flags = FORMAT_LISTS_LATER};
    struct cluster_list *list = old->list;
    struct hash_map restrictions = {0};
    struct render_options options = list->current->options;
    options.is_inline = true;
    envoy_hash_restrictions(list->r, old->table, &restrictions);
    if (old->table != NULL) {
        list->failed =
            gateway_plan_build(&old->plan, list->r, old->table, &format, &options) != 0 ||
            list->failed;
        envoy_name_clusters(list->r, &old->plan, old->table, &restrictions);
        if (list->has_lost) {
            cluster_list_add_lost(list, old->table, &restrictions,
                                  route_access_check(list->r, old->table, true).lost_places);
        }
        replaced_add_clusters(old, &restrictions);
        list->failed = list->failed || !buf_ok(old->plan.scratch);
    }
    gateway_plan_fini(&old->plan);
    hash_map_fini(&restrictions);
    route_table_free(old->table);
    buf_fini(&old->records);
}

/* Adds the clusters of the routes before @change, and returns the number of routes and instances
 * that it has read. */
static size_t cluster_list_add_change(struct cluster_list *list,
                                      struct route_change change,
                                      uint64_t running_routes)
{
    struct reg_reader *reader = list->r->reader;
    struct replaced old = {list, .change = change};
    /* A route can have a higher index than the command that has changed it. The index of the
     * running routes is the end of an entry. */
    old.before = MAX(reg_index_before_entry(reader, change.index),
                     running_routes < change.index ? running_routes : 0);
    if (list->r->server->settings.route_imports) { /* the service may have become a peer */
        reg_read_earlier(reader, change.index, replaced_read_routes, &old);
    }
    reg_read_earlier(reader, change.index - 1, replaced_read_table, &old);
    const size_t n_routes = old.table != NULL ? old.table->n : 0;
    replaced_finish(&old);
    return n_routes + old.n_listed;
}

/* Envoy runs the routes that it has confirmed, or newer ones. For each service, this adds the
 * newest routes up to SERVICE_WORK_MAX, and the confirmed ones in any case. */
static void cluster_list_add_replaced(struct cluster_list *list, uint64_t since, uint64_t confirmed)
{
    struct route_changes changes = {list->r, .since = since};
    struct hash_map first = {0}; /* by service, the first change that Envoy has not confirmed */
    struct hash_map work = {0};
    route_changes_find(&changes);
    const struct route_change *all = changes.list.items;
    for (size_t i = 0; i < changes.list.len && all[i].index > confirmed; i++) {
        (void)hash_map_put(&first, hash64(HASH64_INIT, all[i].service), all[i].index);
    }
    for (size_t i = 0, total = 0; i < changes.list.len && total < REPLACED_WORK_MAX; i++) {
        const uint64_t key = hash64(HASH64_INIT, all[i].service);
        const uint64_t *unconfirmed = hash_map_find(&first, key);
        const uint64_t *known = hash_map_find(&work, key);
        const uint64_t spent = known != NULL ? *known : 0;
        if ((i == 0 || route_change_order(&all[i], &all[i - 1]) != 0) &&
            (spent < SERVICE_WORK_MAX || (unconfirmed != NULL && *unconfirmed == all[i].index))) {
            const size_t cost = cluster_list_add_change(list, all[i], confirmed);
            (void)hash_map_put(&work, key, spent + cost); /* failures are checked below */
            total += cost;
        }
    }
    list->failed = list->failed || changes.failed || first.failed || work.failed;
    hash_map_fini(&first);
    hash_map_fini(&work);
    vector_fini(&changes.list);
}

static void cluster_list_add_restored(struct cluster_list *list)
{
    struct replaced old = {.list = list};
    struct buf *records = api_buf(list->r);
    struct reg_route route;
    reg_routes_before_restore(list->r->reader, records);
    for (struct rd it = rd_of(buf_slice(records)); rd_left(&it) > 0;) {
        if (reg_route_decode(rd_bytes(&it), &route) == 0) {
            replaced_add_route(&old, &route);
        }
    }
    list->failed = list->failed || !buf_ok(records);
    replaced_build_table(&old);
    replaced_finish(&old);
}

/* ---- responses ---- */

static uint64_t update_now_s(struct api_req *r)
{
    return (uint64_t)reg_now(r->reader, clock_wall_ns()).clock_ms / 1000;
}

bool envoy_add_cluster_version(const struct envoy_poll *poll, struct buf *version)
{
    struct reg_reader *reader = poll->r->reader;
    const uint64_t routes = reg_index(reader, REG_W_ROUTES, slice_of(NULL, 0));
    const bool is_recent = routes > reg_index_before(reader, RETENTION_MS, clock_wall_ns());
    const bool is_unconfirmed = poll->running_routes > 0 && poll->running_routes < routes;
    buf_add_str(version, is_recent ? "-recent" : "");
    buf_add_str(version, is_unconfirmed ? "-unconfirmed" : "");
    return is_recent || is_unconfirmed;
}

void envoy_render_cluster_update(const struct envoy_poll *poll,
                                 struct gateway_plan *plan,
                                 struct buf *out)
{
    struct api_req *r = poll->r;
    struct cluster_list list = {
        .r = r,
        .current = plan,
        .restrictions = &poll->restrictions,
        .has_lost = poll->lost_places != NULL,
        .recent = reg_index_before(r->reader, RETENTION_MS, clock_wall_ns()),
        .json = json_to(out)};
    /* A lost permission can stop the route updates, so the retention does not end meanwhile. */
    uint64_t since =
        list.has_lost
            ? reg_index_at(r->reader, reg_time_of(r->reader, poll->running) - RETENTION_MS)
            : list.recent;
    since = MIN(since, poll->running);
    since = poll->running_routes > 0 ? MIN(since, poll->running_routes) : since;
    cluster_list_add_lost(&list, route_table(r), list.restrictions, poll->lost_places);
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        cluster_list_add(&list, plan, plan->upstreams[i]);
    }
    if (poll->running > 0 && since < reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0))) {
        cluster_list_add_replaced(&list, since, poll->running_routes);
        cluster_list_add_restored(&list);
    }
    out->failed = out->failed || list.failed || list.names.failed;
    hash_map_fini(&list.names);
}

/* Returns true if Envoy lacks a route change that is older than a normal update takes. */
static bool routes_are_late(struct api_req *r, uint64_t running)
{
    const struct acl *caller = reg_read_as(r->reader, NULL);
    const bool is_late = running < gateway_due_index(r->reader, UPDATE_S, clock_wall_ns());
    (void)reg_read_as(r->reader, caller);
    return is_late;
}

/* The wait starts at a poll, because Envoy may have been disconnected or denied since the change.
 * Neither special version is ever current, so the gateway stays outdated while it lacks a cluster.
 */
enum envoy_route_step envoy_next_route_step(struct api_req *r,
                                            uint64_t running,
                                            struct slice current,
                                            struct slice *version)
{
    if (running == 0 || route_access_check(r, route_table(r), true).denial != NULL) {
        return ENVOY_UPDATE; /* without the permission, a missing cluster cannot arrive */
    }
    const uint64_t now_s = update_now_s(r);
    const char *waiting = handler_printf(r, "%" PRIu64 "-waiting-", running);
    if (slice_starts(current, slice_str(waiting))) {
        const uint64_t start_s =
            slice_to_u64_or(slice_from(current, strlen(waiting)), UINT64_MAX, 0);
        if (MAX(now_s, start_s) - MIN(now_s, start_s) < WAIT_S) { /* the clock may have gone back */
            return ENVOY_UPDATE;
        }
        *version = slice_str(handler_printf(r, "%.*s-overdue", SLICE_ARGS(*version)));
        return ENVOY_FORCE;
    }
    if (!routes_are_late(r, running)) {
        return ENVOY_UPDATE;
    }
    *version = slice_str(handler_printf(r, "%s%" PRIu64, waiting, now_s));
    return ENVOY_START_WAIT;
}
