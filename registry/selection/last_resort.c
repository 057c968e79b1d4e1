#include "registry/selection/last_resort.h"

enum { SILENT_INSTANCES_MIN = 2 }; /* a single silent instance has probably lost its host */

/* Counts the instances with a share in each group. It stops at a passing one, and for lookups at
 * one that does not opt in, which it counts as passing. */
static void last_resort_count(struct reg_reader *rd,
                              struct slice service,
                              bool is_lookup,
                              struct route_split *split,
                              unsigned counts[HEALTH_GROUPS])
{
    struct candidate_reader reader = {.rd = rd};
    struct candidate candidate;
    struct reg_service instance;
    struct reg_iter all;
    bool has_split = false;
    reg_instances(rd, &all, service);
    while (counts[HEALTH_PASSING] == 0 && reg_instances_next(&all, &instance)) {
        if (is_lookup && !slice_is(reg_map_value(instance.meta, FAIL_OPEN_KEY), "true")) {
            counts[HEALTH_PASSING]++;
            break;
        }
        if (!has_split) { /* an absent split has no groups, and bars no instance */
            (void)(is_lookup ? route_split_find_for_lookups : route_split_find)(rd, service, split);
            has_split = true;
        }
        (void)candidate_read(&reader, &instance, true, &candidate); /* its group has the result */
        if (candidate.node != NULL && !route_split_bars(split, instance.tags)) {
            counts[candidate.group]++;
        }
    }
    reg_iter_end(&all);
}

static void last_resort_find(struct reg_reader *rd,
                             struct slice service,
                             bool is_lookup,
                             struct last_resort *out)
{
    unsigned counts[HEALTH_GROUPS] = {0};
    last_resort_count(rd, service, is_lookup, &out->split, counts);
    out->group = HEALTH_PASSING;
    if (counts[HEALTH_PASSING] > 0) {
        return;
    }
    if (counts[HEALTH_WARNING] > 0) {
        out->group = HEALTH_WARNING;
    } else if (counts[HEALTH_RESPONDING] > 0) {
        out->group = HEALTH_RESPONDING;
    } else if (counts[HEALTH_SILENT] >= SILENT_INSTANCES_MIN) {
        out->group = HEALTH_SILENT;
    }
}

void last_resort_for_gateways(struct reg_reader *rd, struct slice service, struct last_resort *out)
{
    last_resort_find(rd, service, false, out);
}

void last_resort_for_lookups(struct reg_reader *rd, struct slice service, struct last_resort *out)
{
    last_resort_find(rd, service, true, out);
}
