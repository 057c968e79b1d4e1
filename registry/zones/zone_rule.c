/* The members are sorted by zone to count the distinct zones. Weights are measured in warm-up
 * steps, so that the rule needs no fractions. */
#include "registry/zones/zone_rule.h"

#include "registry/catalog/warmup.h"
#include "registry/zones/zone.h"

struct zone_share zone_rule(struct zone_member *members, size_t count, struct slice zone)
{
    struct zone_share share = {.preferred = false};
    struct slice previous = {NULL, 0};
    if (count > 0) {
        qsort(members, count, sizeof *members, slice_order);
    }
    for (size_t i = 0; i < count; i++) {
        const struct zone_member *member = &members[i];
        share.total_weight += member->weight;
        if (member->weight == 0 || member->zone.len == 0) {
            continue;
        }
        if (!slice_eq(member->zone, previous)) {
            share.zones++;
            previous = member->zone;
        }
        if (slice_eq(member->zone, zone)) {
            share.local_weight += member->weight;
        }
    }
    if (share.local_weight > 0) {
        /* This is local >= ceil(total / (2 * zones)), in a form that cannot overflow. */
        share.preferred = share.local_weight > (share.total_weight - 1) / (2 * share.zones);
    }
    return share;
}

void zone_tally_add(struct zone_tally *tally,
                    struct slice zone,
                    int32_t weight,
                    unsigned warmup_step)
{
    const struct zone_member member = {zone, (uint64_t)MAX(weight, 0) * warmup_step};
    if (!vector_push(&tally->members, &member)) {
        tally->failed = true;
    }
}

void zone_tally_add_instance(struct zone_tally *tally,
                             struct reg_reader *rd,
                             const struct reg_service *service,
                             const struct reg_node *node,
                             int32_t weight)
{
    zone_tally_add(tally, zone_of_instance(service, node), weight, reg_warmup_step(rd, service));
}

struct zone_share zone_tally_finish(struct zone_tally *tally, struct slice zone)
{
    const size_t count = tally->failed ? 0 : tally->members.len;
    const struct zone_share share = zone_rule(tally->members.items, count, zone);
    vector_fini(&tally->members);
    return share;
}
