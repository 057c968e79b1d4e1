/* Envoy: the order of cluster and route updates.
 *
 * Envoy polls clusters and routes independently, and a route without its cluster returns 503. New
 * routes therefore wait for their clusters, and a cluster stays after its last route is gone. Both
 * rules read history, because each poll can reach another server.
 *
 * Envoy removes each cluster that a response omits. If it rejects a cluster, it keeps the previous
 * form, applies the others, and polls with its previous version. An invalid placeholder therefore
 * keeps a cluster that the token can no longer read. */
#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/gateways/formats/envoy.h"
#include "api/gateways/reports/gateway_record.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/core/age.h"
#include "registry/core/history_read.h"

enum {
    UPDATE_S = 5,
    WAIT_S = 15,
    RETENTION_MS = 30000, /* longer than the sum of both */
    REPLACED_ROUTES_MAX = 20000,
};

struct replaced_routes {
    struct api_req *r;
    uint64_t since;
    struct buf *records, *scratch;
    unsigned n;
    struct slice service, id; /* the route that is being read */
    uint64_t index;           /* the change that replaced its next version; 0: there is none */
};

static void replaced_routes_read(void *arg)
{
    struct replaced_routes *list = arg;
    struct reg_route route;
    if (!reg_read_is_historical(list->r->reader) ||
        !reg_route_find(list->r->reader, list->service, list->id, &route)) {
        list->index = 0;
        return;
    }
    if (route_is_active(list->r, &route)) {
        list->scratch->len = 0;
        reg_route_encode(list->scratch, &route);
        buf_put_bytes(list->records, buf_slice(list->scratch));
    }
    list->index = route.modify_index;
    list->n++;
}

static void replaced_routes_add(struct replaced_routes *list, const struct reg_route_gone *change)
{
    list->service = change->service;
    list->id = change->id;
    list->index = change->service.len > 0 ? change->index : 0;
    while (list->index > list->since && list->n < REPLACED_ROUTES_MAX) {
        reg_read_earlier(list->r->reader, list->index - 1, replaced_routes_read, list);
    }
}

static void replaced_routes_add_restored(struct replaced_routes *list)
{
    reg_routes_before_restore(list->r->reader, list->scratch);
    for (struct rd it = rd_of(buf_slice(list->scratch)); rd_left(&it) > 0;) {
        const struct slice record = rd_bytes(&it);
        struct reg_route route;
        if (reg_route_decode(record, &route) == 0 && route_is_active(list->r, &route)) {
            buf_put_bytes(list->records, record);
        }
    }
}

/* Returns a new table of the route versions that ended after the index @since, or NULL. */
static const struct route_table *replaced_routes_table(struct api_req *r, uint64_t since)
{
    struct replaced_routes list = {r, since, api_buf(r), .scratch = api_buf(r)};
    const struct route_table *current = route_table(r);
    struct reg_route_gone change;
    struct reg_iter it;
    replaced_routes_add_restored(&list);
    for (unsigned i = 0; current != NULL && i < current->n; i++) {
        const struct reg_route *route = &current->routes[i];
        change = (struct reg_route_gone){route->modify_index, route->service, route->id};
        replaced_routes_add(&list, &change);
    }
    const struct acl *caller =
        reg_read_as(r->reader, NULL); /* like every table, it is unfiltered */
    reg_routes_gone(r->reader, &it);
    while (reg_routes_gone_next(&it, &change)) {
        replaced_routes_add(&list, &change);
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, caller);
    struct route_swap_service all = {.records = buf_slice(list.records)};
    const struct route_swap swap = {&all, 1, .replaces_all = true};
    return buf_ok(list.records) && buf_ok(list.scratch) ? route_table_new(r, &swap) : NULL;
}

struct cluster_list {
    struct json json;
    struct hash_map names; /* for each written cluster, whether it is a placeholder */
};

/* Adds a placeholder for each of the @lost places of @table. @lost may be NULL. */
static void cluster_list_add_lost(struct cluster_list *list,
                                  struct gateway_plan *plan,
                                  const struct route_table *table,
                                  const bool *lost)
{
    for (unsigned i = 0; lost != NULL && i < table->n; i++) {
        if (!lost[table->places[i]]) {
            continue;
        }
        struct buf *name = gateway_plan_buf(plan);
        route_upstream_name(name, &table->routes[i], table->place_variants[i]);
        const struct planned_upstream u = {.name = buf_slice(name)};
        if (hash_map_put(&list->names, hash64(HASH64_INIT, u.name), true)) {
            json_emit(&list->json,
                      "{@type:?,name:?,cluster_type:{name:'rollcall.permission_lost'}}",
                      J(ENVOY_CLUSTER), J(envoy_cluster_name(plan, &u)));
        }
    }
}

static void cluster_list_add(struct cluster_list *list, struct gateway_plan *plan, bool is_current)
{
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        const struct planned_upstream *u = plan->upstreams[i];
        const uint64_t hash = hash64(HASH64_INIT, u->name);
        const uint64_t *is_lost = hash_map_find(&list->names, hash);
        if (is_lost == NULL ? is_current || u->n_backends > 0 : is_current && !*is_lost) {
            (void)hash_map_put(&list->names, hash, false); /* a failure is checked at the end */
            json_emit(&list->json, "{@type:?", J(ENVOY_CLUSTER));
            envoy_put_cluster(plan, &list->json, u);
            json_obj_end(&list->json);
        }
    }
}

/* Adds the clusters of the replaced routes in @table, with their current instances. X-Route-Lossy
 * describes only the current routes. Returns false if memory is exhausted. */
static bool cluster_list_add_retained(struct cluster_list *list,
                                      struct api_req *r,
                                      const struct gateway_plan *current,
                                      const struct route_table *table)
{
    static const struct route_format format = {.name = ""};
    struct render_options options = current->options;
    struct gateway_plan plan;
    options.is_inline = true; /* the endpoint service has only the clusters of current routes */
    const int rc = gateway_plan_build(&plan, r, table, &format, &options);
    if (rc == 0) {
        cluster_list_add(list, &plan, false);
    }
    gateway_plan_fini(&plan);
    return rc == 0 && buf_ok(plan.scratch);
}

void envoy_render_cluster_update(struct api_req *r,
                                 struct gateway_plan *plan,
                                 uint64_t running,
                                 const bool *lost,
                                 struct buf *out)
{
    struct cluster_list list = {.json = json_to(out)};
    /* A lost permission can stop the route updates, so the retention does not end meanwhile. */
    const uint64_t recent =
        lost != NULL ? reg_index_at(r->reader, reg_time_of(r->reader, running) - RETENTION_MS)
                     : reg_index_before(r->reader, RETENTION_MS, clock_wall_ns());
    const uint64_t since = running < recent ? running : recent;
    cluster_list_add_lost(&list, plan, route_table(r), lost);
    cluster_list_add(&list, plan, true);
    if (running > 0 && since < reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0))) {
        const struct route_table *table = replaced_routes_table(r, since);
        if (lost != NULL) {
            cluster_list_add_lost(&list, plan, table,
                                  route_access_check(r, table, true).lost_places);
        }
        out->failed = !cluster_list_add_retained(&list, r, plan, table) || out->failed;
        route_table_free(table);
    }
    out->failed = out->failed || list.names.failed;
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
    const uint64_t now_s = (uint64_t)reg_now(r->reader, clock_wall_ns()).clock_ms / 1000;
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
