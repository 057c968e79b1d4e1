/* While members are added, `serving` sums those in the caller's zone, and `backup` the others. If
 * that zone is not preferred in a group, selector_finish() merges its two tiers. */
#include "registry/selection/selection.h"

#include <sys/param.h>

static const struct route_split no_split = {.n_groups = 0};

static uint64_t selection_member_weight(const struct selection_member *member)
{
    return (uint64_t)MAX(member->weight, 0) * member->warmup_step;
}

void selector_init(struct selector *selector, const struct route_split *split, struct slice zone)
{
    *selector =
        (struct selector){.result = {.split = split != NULL ? split : &no_split, .zone = zone}};
}

void selector_add(struct selector *selector, const struct selection_member *member)
{
    struct selection *result = &selector->result;
    const unsigned position = route_split_group(result->split, member->tags);
    struct selection_group *group = &result->groups[position];
    struct selection_tier *tier =
        slice_eq(member->zone, result->zone) ? &group->serving : &group->backup;
    tier->count++;
    tier->weight += selection_member_weight(member);
    if (result->zone.len > 0) {
        zone_tally_add(&selector->tallies[position], member->zone, member->weight,
                       member->warmup_step);
    }
}

void selector_add_unusable(struct selector *selector, const struct selection_member *member)
{
    selector->n_unusable[route_split_group(selector->result.split, member->tags)]++;
}

void selector_finish(struct selector *selector, struct selection *out)
{
    unsigned counts[SELECTION_GROUPS];
    unsigned all_counts[SELECTION_GROUPS]; /* with the unusable members */
    double shares[SELECTION_GROUPS];
    double all_shares[SELECTION_GROUPS];
    *out = selector->result;
    for (unsigned i = 0; i <= out->split->n_groups; i++) {
        struct selection_group *group = &out->groups[i];
        counts[i] = group->serving.count + group->backup.count;
        all_counts[i] = counts[i] + selector->n_unusable[i];
        group->zone = zone_tally_finish(&selector->tallies[i], out->zone);
        if (!group->zone.preferred) {
            group->serving.count = counts[i];
            group->serving.weight += group->backup.weight;
            group->backup = (struct selection_tier){.count = 0};
        }
    }
    route_split_shares(out->split, counts, shares);
    route_split_shares(out->split, all_counts, all_shares);
    for (unsigned i = 0; i <= out->split->n_groups; i++) {
        out->groups[i].share = all_shares[i] > 0 ? shares[i] : 0;
        out->has_share = out->has_share || all_shares[i] > 0;
    }
}

struct selection selection_without_split(struct slice zone, struct zone_share share)
{
    return (struct selection){.split = &no_split,
                              .zone = zone,
                              .has_share = true,
                              .groups[0] = {.share = 1, .zone = share}};
}

double selection_tier_fraction(const struct selection_tier *tier, uint64_t weight)
{
    return tier->weight > 0 ? (double)weight / (double)tier->weight : 1.0 / MAX(tier->count, 1U);
}

struct selection_place selection_place(const struct selection *selection,
                                       const struct selection_member *member)
{
    const unsigned position = route_split_group(selection->split, member->tags);
    const struct selection_group *group = &selection->groups[position];
    if (group->share <= 0) {
        return (struct selection_place){SELECTION_NO_SHARE, position, 0};
    }
    const bool is_backup = group->zone.preferred && !slice_eq(member->zone, selection->zone);
    const struct selection_tier *tier = is_backup ? &group->backup : &group->serving;
    const double fraction = selection_tier_fraction(tier, selection_member_weight(member));
    return (struct selection_place){is_backup ? SELECTION_BACKUP : SELECTION_SERVING, position,
                                    group->share * fraction};
}

bool selection_is_empty(const struct selection *selection)
{
    for (unsigned i = 0; i <= selection->split->n_groups; i++) {
        if (selection->groups[i].share > 0) {
            return false;
        }
    }
    return true;
}
