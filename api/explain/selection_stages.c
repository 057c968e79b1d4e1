/* Runs the instance selection (registry/selection/) for the query, or for each route of a gateway.
 * Its result decides the split stage and the zone stage. */
#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/gateways/route_address.h"
#include "registry/query/visibility.h"
#include "registry/zones/zone.h"

/* Selects among the instances that pass the stages before the split. */
static struct selection explain_select_for_lookup(const struct explain *x)
{
    const struct route_split *split = x->is_split ? &x->split : NULL;
    struct candidate_reader candidates = {.rd = x->r->reader};
    struct selector usable;
    struct selector any_address;
    struct candidate candidate;
    struct reg_service s;
    struct reg_iter it;
    selector_init(&usable, split, x->zone);
    selector_init(&any_address, split, slice_of(NULL, 0));
    reg_instances(x->r->reader, &it, x->service);
    while (reg_instances_next(&it, &s)) {
        const enum explain_stage stage = explain_evaluate(x, &s).stage;
        if (stage >= STAGE_ADDRESS && candidate_read(&candidates, &s, false, &candidate)) {
            candidate_read_zone(&candidate, &s);
            selector_add(&any_address, &candidate.member);
            if (stage > STAGE_ADDRESS) {
                selector_add(&usable, &candidate.member);
            }
        }
    }
    reg_iter_end(&it);
    struct selection result;
    struct selection bounds;
    selector_finish(&usable, &result);
    selector_finish(&any_address, &bounds);
    /* As in dns/instance_selection.c, unusable addresses in one group give no other group a share
     * that it would otherwise lack. */
    for (unsigned i = 0; i < SELECTION_GROUPS; i++) {
        result.groups[i].share = bounds.groups[i].share > 0 ? result.groups[i].share : 0;
    }
    return result;
}

static struct selection explain_select_for_route(const struct explain *x,
                                                 const struct reg_route *route)
{
    struct route_backends walk = {.with_zones = x->zone.len > 0};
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
