/* The members are sorted by zone to count the distinct zones. Weights are measured in warm-up
 * steps, so that the rule needs no fractions. */
#include "registry/zones/zone_rule.h"

#include <stdlib.h>
#include <sys/param.h>

enum { CHANGES_MAX = 4096, COUNTED_ZONES = 16 };

/* This is local >= ceil(total / (2 * zones)), in a form that cannot overflow. */
static bool zone_has_share(uint64_t local, uint64_t total, size_t zones)
{
    return local > (total - 1) / (2 * zones);
}

/* Returns true if the result is the same in the worst case after @changes. @weights are those of
 * the first zones. A change can remove weight_max from one zone, and add as much to any zone. */
static bool zone_share_survives(const struct zone_share *share,
                                const uint64_t weights[COUNTED_ZONES],
                                size_t changes)
{
    const uint64_t shift = changes * share->weight_max;
    if (!share->preferred) {
        return share->total_weight > shift &&
               !zone_has_share(share->local_weight, share->total_weight - shift,
                               share->zones + changes);
    }
    size_t zones = 0;
    for (size_t i = 0; i < COUNTED_ZONES; i++) {
        zones += weights[i] > shift ? 1 : 0;
    }
    return share->local_weight > shift &&
           zone_has_share(share->local_weight - shift, share->total_weight + shift, MAX(zones, 1));
}

struct zone_share zone_rule(struct zone_member *members, size_t count, struct slice zone)
{
    uint64_t weights[COUNTED_ZONES] = {0};
    struct zone_share share = {.preferred = false};
    struct slice previous = {NULL, 0};
    if (count > 0) {
        qsort(members, count, sizeof *members, slice_order);
    }
    for (size_t i = 0; i < count; i++) {
        const struct zone_member *member = &members[i];
        share.total_weight += member->weight;
        share.weight_max = MAX(share.weight_max, member->weight);
        if (member->weight == 0 || member->zone.len == 0) {
            continue;
        }
        if (!slice_eq(member->zone, previous)) {
            share.zones++;
            previous = member->zone;
        }
        if (share.zones <= COUNTED_ZONES) {
            weights[share.zones - 1] += member->weight;
        }
        if (slice_eq(member->zone, zone)) {
            share.local_weight += member->weight;
        }
    }
    share.preferred = share.local_weight > 0 &&
                      zone_has_share(share.local_weight, share.total_weight, share.zones);
    share.changes_max = CHANGES_MAX;
    while (share.changes_max > 0 && !zone_share_survives(&share, weights, share.changes_max)) {
        share.changes_max = share.changes_max * 3 / 4;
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

struct zone_share zone_tally_finish(struct zone_tally *tally, struct slice zone)
{
    const size_t count = tally->failed ? 0 : tally->members.len;
    const struct zone_share share = zone_rule(tally->members.items, count, zone);
    vector_fini(&tally->members);
    return share;
}
