/* An upstream gets the passing instances of its route and of that route's peers. The warm-up sets
 * their weights. Then the splits, or else the zone rule, select among them. If no instance is left,
 * the last resort and the datacenter fallback apply. */
#include "api/gateways/plan_backends.h"

#include "api/gateways/backend_cache.h"
#include "api/gateways/route_fallback.h"
#include "api/gateways/route_zone.h"
#include "api/gateways/rules/peers.h"
#include "api/gateways/split_state.h"
#include "registry/selection/last_resort.h"

struct backend_lister {
    struct gateway_plan *plan;
    struct api_req *r;
    const struct route_table *table;
    bool is_gateway;
    const struct backend_cache *cache;
    struct route_backends walk;
    struct split_part *parts; /* the services of the current upstream */
    unsigned n_parts;
};

static struct route_backend *backends_of(const struct buf *list)
{
    return (struct route_backend *)(void *)list->p;
}

/* Sets the parts to the services of @u, with their splits, and decides whether it may use
 * discovery. */
static void lister_find_splits(struct backend_lister *l, struct planned_upstream *u)
{
    unsigned at = u->position;
    l->n_parts = 0;
    do {
        const struct reg_route *route = &l->table->routes[at];
        struct split_part *part = &l->parts[l->n_parts++];
        part->split.n_groups = 0;
        if (l->is_gateway && split_applies_to(route) &&
            route_split_find(l->r->reader, route->service, &part->split)) {
            u->is_split = true;
        }
        if (l->is_gateway && !l->plan->options.is_inline) {
            const struct route_admission admission =
                route_admission_read(l->r->reader, route->service);
            u->is_protected = u->is_protected || admission.has_restrictions;
            u->discovers_open = admission.has_list;
        }
    } while (!u->omits_peers && (at = l->table->peers[at]) != 0 && l->n_parts <= ROUTE_PEERS_MAX);
    if (u->is_split && !l->plan->options.is_inline && !split_sees_all_nodes(l->r)) {
        u->is_split = false; /* for a route that the request has substituted; others get 403 */
        gateway_plan_report(l->plan, LOSSY_SPLIT);
    }
}

static void lister_add_instances(struct backend_lister *l,
                                 struct planned_upstream *u,
                                 struct buf *list)
{
    l->walk.with_zones = u->zoned;
    for (unsigned i = 0, at = u->position; i < l->n_parts; i++, at = l->table->peers[at]) {
        struct backend_list part;
        if (!backend_cache_list(l->cache, l->r, &l->walk, l->table, at, &part)) {
            list->failed = true;
        }
        buf_add(list, part.backends, part.n * sizeof *part.backends);
        l->parts[i].n_backends = part.n;
        u->n_backends += part.n;
        if (part.has_unreachable) {
            gateway_plan_report(l->plan, LOSSY_ADDRESS);
        }
        if (part.has_withheld) {
            gateway_plan_report(l->plan, LOSSY_WITHHELD);
        }
    }
}

/* Returns false if memory is exhausted. */
static bool lister_apply_splits(struct backend_lister *l,
                                struct planned_upstream *u,
                                const struct buf *list)
{
    struct split_result result;
    if (!buf_ok(list) || !split_weights_apply(backends_of(list), l->parts, l->n_parts, u->zone,
                                              l->plan->format->weight_limit, &result)) {
        return false;
    }
    u->n_backends = result.n_backends;
    u->n_backups = result.n_backups;
    if (result.is_approximate) {
        gateway_plan_report(l->plan, LOSSY_SPLIT);
    }
    return true;
}

/* Replaces @list with the instances of another datacenter. Returns false without memory. */
static bool lister_fall_back(struct backend_lister *l, struct planned_upstream *u, struct buf *list)
{
    list->len = 0;
    u->n_backends = route_fallback_list(l->r, u->service, u->subset, u->port, list);
    l->parts[0].n_backends = u->n_backends;
    l->n_parts = 1;
    const bool ok = u->is_split ? lister_apply_splits(l, u, list) : buf_ok(list);
    u->falls_back = u->n_backends > 0;
    return ok;
}

/* Replaces @list with the selected instances of this datacenter. Returns false without memory. */
static bool lister_select(struct backend_lister *l,
                          struct planned_upstream *u,
                          struct buf *list,
                          bool with_last_resort)
{
    list->len = 0;
    l->walk.with_last_resort = with_last_resort;
    lister_add_instances(l, u, list);
    if (!buf_ok(list)) {
        return false;
    }
    route_backends_warm(backends_of(list), u->n_backends);
    if (u->is_split) {
        return lister_apply_splits(l, u, list);
    }
    if (u->zoned) {
        route_zone_split(u, backends_of(list));
    }
    return true;
}

/* The fallback ranks below local instances with a warning, and above critical ones. Returns false
 * if memory is exhausted. */
static bool lister_select_last_resort(struct backend_lister *l,
                                      struct planned_upstream *u,
                                      struct buf *list)
{
    struct last_resort local;
    last_resort_for_gateways(l->r->reader, u->service, &local);
    bool ok = local.group != HEALTH_WARNING || lister_select(l, u, list, true);
    if (ok && u->n_backends == 0) {
        ok = lister_fall_back(l, u, list);
    }
    if (ok && u->n_backends == 0) {
        lister_find_splits(l, u); /* the fallback has replaced the parts */
        ok = lister_select(l, u, list, true);
    }
    return ok;
}

/* Returns false if memory is exhausted. */
static bool lister_fill(struct backend_lister *l, struct planned_upstream *u)
{
    lister_find_splits(l, u);
    if (!l->plan->knows_instances && !gateway_plan_lists(l->plan, u)) {
        return true;
    }
    struct buf *list = api_buf(l->r);
    bool ok = lister_select(l, u, list, false);
    if (ok && u->n_backends == 0 && l->is_gateway) {
        ok = lister_select_last_resort(l, u, list);
    }
    u->backends = backends_of(list);
    return ok;
}

bool plan_list_backends(struct gateway_plan *plan,
                        struct api_req *r,
                        const struct route_table *table)
{
    const size_t parts_max = table->has_peers ? ROUTE_PEERS_MAX + 1 : 1;
    struct backend_lister l = {.plan = plan,
                               .r = r,
                               .table = table,
                               .is_gateway = !route_format_has(plan->format, FORMAT_NO_GATEWAY),
                               .cache = plan->knows_instances ? backend_cache_get(r) : NULL,
                               .parts = api_alloc(r, parts_max * sizeof(struct split_part))};
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        if (!lister_fill(&l, plan->upstreams[i])) {
            return false;
        }
    }
    if (!plan->knows_instances && l.is_gateway && r->server->has_route_fallback) {
        gateway_plan_report(plan, LOSSY_FALLBACK); /* discovery finds only local instances */
    }
    return true;
}
