#include "api/console/impact.h"

#include "api/gateways/route_address.h"
#include "api/gateways/split_state.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/selection/last_resort.h"

struct forecast {
    struct api_req *r;
    struct slice service;
    struct hash_map removed; /* the instance_hash() of each instance that goes out of use */
    bool changes_selection;
    bool split_withholds; /* some callers lose their last instance only because of the split */
};

/* The selections of one kind of caller, before and after the operation. */
struct comparison {
    struct selector now, after;
    unsigned removed[SELECTION_GROUPS];
    bool has_remaining;
};

static uint64_t instance_hash(const struct reg_service *instance)
{
    return hash64(hash64(HASH64_INIT, instance->node) + 1, instance->id);
}

/* The zone rule is omitted, because it never empties a selection. */
static void comparison_init(struct comparison *comparison, const struct route_split *split)
{
    *comparison = (struct comparison){.has_remaining = false};
    selector_init(&comparison->now, split, SLICE_LIT(""));
    selector_init(&comparison->after, split, SLICE_LIT(""));
}

static void comparison_add(struct comparison *comparison,
                           const struct forecast *forecast,
                           const struct reg_service *instance,
                           struct selection_member member)
{
    selector_add(&comparison->now, &member);
    if (hash_map_find(&forecast->removed, instance_hash(instance)) != NULL) {
        comparison->removed[route_split_group(comparison->now.result.split, member.tags)]++;
    } else {
        selector_add(&comparison->after, &member);
        comparison->has_remaining = true;
    }
}

/* Returns true if the callers lose their last usable instance. */
static bool comparison_finish(struct comparison *comparison, struct forecast *forecast)
{
    struct selection now;
    struct selection after;
    selector_finish(&comparison->now, &now);
    selector_finish(&comparison->after, &after);
    for (unsigned i = 0; i <= now.split->n_groups; i++) {
        forecast->changes_selection |= comparison->removed[i] > 0 && now.groups[i].share > 0;
    }
    const bool is_lost = !selection_is_empty(&now) && selection_is_empty(&after);
    forecast->split_withholds |= is_lost && comparison->has_remaining;
    return is_lost;
}

static bool lookups_are_lost(struct forecast *forecast,
                             const struct route_split *split,
                             bool only_passing)
{
    struct comparison comparison;
    struct candidates all;
    comparison_init(&comparison, split->for_lookups ? split : NULL);
    candidates_begin(&all, forecast->r->reader, forecast->service, only_passing);
    last_resort_for_lookups(forecast->r->reader, forecast->service, &all.reader.last_resort);
    while (candidates_next(&all)) {
        comparison_add(&comparison, forecast, &all.instance, all.candidate.member);
    }
    candidates_end(&all);
    return comparison_finish(&comparison, forecast);
}

static bool route_is_lost(struct forecast *forecast,
                          const struct route_split *split,
                          const struct reg_route *route)
{
    struct comparison comparison;
    struct route_backends walk = {.with_last_resort = true};
    struct route_backend backend;
    comparison_init(&comparison, split_applies_to(route) ? split : NULL);
    route_backends_begin(&walk, forecast->r->reader, route);
    while (route_backends_next(&walk, &backend)) {
        if (route_backend_is_reachable(&backend)) {
            comparison_add(&comparison, forecast, &walk.instance, route_backend_member(&backend));
        }
    }
    route_backends_end(&walk);
    return comparison_finish(&comparison, forecast);
}

/* Evaluates routes that select the same instances only once. Sets @first to the ID of a lost one.
 */
static unsigned count_lost_routes(struct forecast *forecast,
                                  const struct route_split *split,
                                  struct slice *first)
{
    struct hash_map results = {.len = 0};
    struct reg_iter routes;
    struct reg_route route;
    unsigned count = 0;
    reg_routes(forecast->r->reader, &routes, forecast->service);
    while (reg_routes_next(&routes, &route)) {
        if (route.disabled || !route_is_active(forecast->r, &route)) {
            continue;
        }
        const uint64_t key = hash64(hash64(hash64(HASH64_INIT, route.subset) + 1, route.port) + 1,
                                    route.is_partial ? route.pool : SLICE_LIT(""));
        const uint64_t *known = hash_map_find(&results, key);
        const bool is_lost = known != NULL ? *known != 0 : route_is_lost(forecast, split, &route);
        (void)hash_map_put(&results, key, is_lost); /* a failure only repeats an evaluation */
        if (is_lost && count++ == 0) {
            *first = api_copy(forecast->r, route.id);
        }
    }
    reg_iter_end(&routes);
    hash_map_fini(&results);
    return count;
}

static void find_removed(struct forecast *forecast, impact_removes_fn removes)
{
    struct reg_iter instances;
    struct reg_service instance;
    reg_instances(forecast->r->reader, &instances, forecast->service);
    while (reg_instances_next(&instances, &instance)) {
        if (removes(forecast->r, &instance)) {
            /* Without memory, the warning may be missing. The operation stays possible. */
            (void)hash_map_put(&forecast->removed, instance_hash(&instance), 0);
        }
    }
    reg_iter_end(&instances);
}

struct impact impact_of(struct api_req *r, struct slice service, impact_removes_fn removes)
{
    struct forecast forecast = {.r = r, .service = service};
    struct route_split split = {.for_lookups = false};
    struct slice route = SLICE_LIT("");
    const struct acl *caller = reg_read_as(r->reader, NULL);
    (void)route_split_find(r->reader, service, &split); /* otherwise it has no groups */
    find_removed(&forecast, removes);
    const char *lookups = lookups_are_lost(&forecast, &split, false)  ? "lookups"
                          : lookups_are_lost(&forecast, &split, true) ? "lookups with ?passing"
                                                                      : NULL;
    const unsigned n_routes = count_lost_routes(&forecast, &split, &route);
    (void)reg_read_as(r->reader, caller);
    hash_map_fini(&forecast.removed);

    struct impact impact = {forecast.changes_selection, n_routes, SLICE_LIT("")};
    if (lookups == NULL && n_routes == 0) {
        return impact;
    }
    struct buf *text = api_buf(r);
    buf_printf(text, "No healthy instance will remain for %s%s", lookups != NULL ? lookups : "",
               lookups != NULL && n_routes > 0 ? " and " : "");
    if (n_routes == 1) {
        buf_printf(text, "the route %.*s", SLICE_ARGS(route));
    } else if (n_routes > 1) {
        buf_printf(text, "%u routes", n_routes);
    }
    buf_printf(text, " of %.*s.", SLICE_ARGS(service));
    if (forecast.split_withholds) {
        buf_add_str(text, " The other instances have 0% of the traffic split (");
        route_split_describe(text, &split);
        buf_add_str(text, ").");
    }
    impact.warning = buf_slice(text);
    return impact;
}
