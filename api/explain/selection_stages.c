/* Runs the instance selection (registry/selection/) for the query, or for each route of a gateway.
 * Its result decides the split stage and the zone stage. */
#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_fallback.h"
#include "registry/query/visibility.h"
#include "registry/zones/zone.h"

/* Selects among the instances that pass the stages before the split. */
static struct selection explain_select_for_lookup(const struct explain *x)
{
    struct candidates all;
    struct selector selector;
    struct selection result;
    selector_init(&selector, x->is_split ? &x->split : NULL, x->zone);
    candidates_begin(&all, x->r->reader, x->service, false);
    all.reader.last_resort = x->last_resort;
    while (candidates_next(&all)) {
        const enum explain_stage stage = explain_evaluate(x, &all.instance).stage;
        candidate_read_zone(&all.candidate, &all.instance);
        if (stage > STAGE_ADDRESS) {
            selector_add(&selector, &all.candidate.member);
        } else if (stage == STAGE_ADDRESS) {
            selector_add_unusable(&selector, &all.candidate.member);
        }
    }
    candidates_end(&all);
    selector_finish(&selector, &result);
    return result;
}

static struct selection explain_select_for_route(const struct explain *x,
                                                 const struct reg_route *route)
{
    struct route_backends walk = {.with_zones = x->zone.len > 0, .with_last_resort = true};
    struct route_backend backend;
    struct selector selector;
    struct selection result;
    selector_init(&selector, split_applies_to(route) ? &x->split : NULL, x->zone);
    route_backends_begin(&walk, x->r->reader, route);
    while (route_backends_next(&walk, &backend)) {
        if (route_backend_is_reachable(&backend) &&
            reg_instance_is_visible(x->acl, x->service, backend.node)) {
            const struct selection_member member = route_backend_member(&backend);
            selector_add(&selector, &member);
        }
    }
    route_backends_end(&walk);
    selector_finish(&selector, &result);
    return result;
}

void explain_load_selection(struct explain *x)
{
    explain_load_split(x);
    if (x->interface == EXPLAIN_GATEWAY) {
        route_last_resort(x->r, x->service, NULL, &x->last_resort);
    } else {
        last_resort_for_lookups(x->r->reader, x->service, &x->last_resort);
    }
    x->zone_aware = zone_service_is_aware(x->r->reader, x->service);
    x->zone = x->zone_aware ? api_caller_zone(x->r) : slice_of(NULL, 0);
    const bool selects = x->is_split || x->zone.len > 0;
    /* This selection admits every instance, so that explain_evaluate() finds the candidates. */
    x->selection = selection_without_split(x->zone, (struct zone_share){.preferred = false});
    if (selects && x->interface != EXPLAIN_GATEWAY) {
        x->selection = explain_select_for_lookup(x);
    }
    for (unsigned i = 0; i < x->n_routes; i++) {
        struct explain_route *entry = &x->routes[i];
        if (!selects) {
            entry->selection = x->selection;
            continue;
        }
        const struct explain_route *same = explain_first_alike(x, entry);
        entry->selection =
            same == entry ? explain_select_for_route(x, &entry->route) : same->selection;
    }
}

bool explain_is_last_resort(const struct explain *x, const struct reg_service *instance)
{
    if (x->last_resort.group == HEALTH_PASSING) {
        return false;
    }
    struct candidate_reader reader = {.rd = x->r->reader, .last_resort = x->last_resort};
    struct candidate candidate;
    return candidate_read(&reader, instance, true, &candidate) && candidate.status != REG_PASSING;
}

enum explain_stage explain_selection_stage(const struct selection *selection,
                                           const struct explain_result *result)
{
    const struct selection_member member = {.tags = result->service->tags, .zone = result->zone};
    const enum selection_role role = selection_place(selection, &member).role;
    if (role == SELECTION_NO_SHARE && selection->split->n_groups > 0) {
        return STAGE_SPLIT;
    }
    return role == SELECTION_BACKUP ? STAGE_ZONE : STAGE_RETURNED;
}
