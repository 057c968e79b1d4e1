/* Describes the zone stage. The rule applies to each group of a split, and at gateways to each
 * combination of subset and port that a route uses. */
#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "registry/zones/zone.h"

void explain_describe_zone(const struct explain *x, struct explain_result *out)
{
    const char *place = out->zone.len > 0
                            ? handler_printf(x->r, "is in zone \"%.*s\"", SLICE_ARGS(out->zone))
                            : "has no zone";
    out->why = slice_str(handler_printf(
        x->r, "the instance %s, and the caller's zone \"%.*s\" has enough healthy instances%s",
        place, SLICE_ARGS(x->zone),
        x->selection.split->n_groups > 0 ? " in its group of the split" : ""));
    if (out->zone.len == 0) {
        out->fix = "Register the instance with Locality.Zone or the metadata key \"zone\".";
    } else if (x->interface == EXPLAIN_GATEWAY) {
        out->fix =
            "No action is needed: gateways in its own zone use the instance, and it is a backup "
            "for the others.";
    } else {
        out->fix = "No action is needed: callers in its own zone receive the instance.";
    }
}

/* Describes a service that is not zone-aware although some of its instances opt in. */
static const char *explain_disagreement(const struct explain *x)
{
    unsigned opted_in = 0;
    struct slice other = {NULL, 0};
    struct reg_service s;
    struct reg_iter it;
    reg_instances(x->r->reader, &it, x->service);
    while (reg_instances_next(&it, &s)) {
        if (zone_instance_opts_in(&s)) {
            opted_in++;
        } else {
            other = s.id;
        }
    }
    reg_iter_end(&it);
    if (opted_in == 0) {
        return "";
    }
    return handler_printf(x->r,
                          "The service is not zone-aware until all of its instances have the "
                          "metadata \"" ZONE_AWARE_KEY "\": \"true\". It is missing on %.*s.",
                          SLICE_ARGS(other.len > 0 ? other : SLICE_LIT("a hidden instance")));
}

const char *explain_zone_note(const struct explain *x)
{
    if (!x->zone_aware) {
        return explain_disagreement(x);
    }
    if (x->zone.len == 0) {
        return "The service is zone-aware, but the caller has no zone, so all zones are used.";
    }
    const char *note = handler_printf(
        x->r, "The service is zone-aware, and this is the result for a caller in zone \"%.*s\".",
        SLICE_ARGS(x->zone));
    const struct route_split *split = x->selection.split;
    for (unsigned i = 0; x->interface != EXPLAIN_GATEWAY && i <= split->n_groups; i++) {
        const struct selection_group *group = &x->selection.groups[i];
        if (group->share > 0 && !group->zone.preferred && group->zone.total_weight > 0) {
            const char *tag = i < split->n_groups ? split->groups[i].tag : "";
            note = handler_printf(
                x->r,
                "%s That zone has %" PRIu64
                "%% of the healthy weight%s%s, which is less than half of an even share, so all "
                "zones are used%s.",
                note, group->zone.local_weight * 100 / group->zone.total_weight,
                tag[0] != '\0' ? " of " : "", tag, tag[0] != '\0' ? " for that tag" : "");
        }
    }
    return note;
}
