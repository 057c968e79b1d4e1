/* The split keeps the order within both groups, so that equal states give equal bytes. */
#include "api/gateways/route_zone.h"

#include "registry/zones/zone.h"

bool route_zone_is_possible(const struct api_req *r)
{
    const struct zone_map *map = &r->server->zones;
    return map->agent_zone.len > 0 || map->n_subnets > 0 || api_flag(r, "zone");
}

bool route_zone_applies(struct api_req *r, struct slice service)
{
    return route_zone_is_possible(r) && zone_service_is_aware(r->reader, service) &&
           (api_flag(r, "zone") || api_caller_zone(r).len > 0);
}

void route_zone_split(struct planned_upstream *u, struct route_backend *list)
{
    const unsigned count = u->n_backends;
    struct selection selection;
    route_backends_select(list, count, NULL, u->zone, &selection);
    if (selection.groups[0].backup.count == 0) {
        return;
    }
    struct route_backend *backups = calloc(count, sizeof *backups);
    if (backups == NULL) {
        return; /* as in selector_finish(), all zones are used */
    }
    u->n_backends = 0;
    for (unsigned i = 0; i < count; i++) {
        const struct selection_member member = route_backend_member(&list[i]);
        if (selection_place(&selection, &member).role == SELECTION_SERVING) {
            list[u->n_backends++] = list[i];
        } else {
            backups[u->n_backups++] = list[i];
        }
    }
    memcpy(list + u->n_backends, backups, u->n_backups * sizeof *backups);
    free(backups);
}

void route_zone_report_dns(struct gateway_plan *plan, const struct planned_upstream *u)
{
    if (u->zoned && plan->options.has_zone) {
        gateway_plan_report(plan, LOSSY_ZONE);
    }
}
