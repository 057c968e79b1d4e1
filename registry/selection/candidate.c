#include "registry/selection/candidate.h"

#include <sys/param.h>

#include "registry/catalog/warmup.h"
#include "registry/check_failure.h"
#include "registry/zones/zone.h"

static enum health_group candidate_group_of(const struct reg_check *check, enum reg_status status)
{
    if (status != REG_CRITICAL) {
        return status == REG_WARNING && !check_warns_of_refusal(check) ? HEALTH_WARNING
                                                                       : HEALTH_UNUSABLE;
    }
    const enum check_failure failure = reg_since_of(check).failure;
    return failure == FAILURE_RESPONSE  ? HEALTH_RESPONDING
           : failure == FAILURE_SILENCE ? HEALTH_SILENT
                                        : HEALTH_UNUSABLE;
}

/* Returns the worst status among @worst and the checks of @checks, and ends that iteration. It
 * also raises @group to the worst group. */
static enum reg_status candidate_worst_status(struct reg_iter *checks,
                                              enum reg_status worst,
                                              enum health_group *group)
{
    struct reg_check check;
    while ((worst != REG_CRITICAL || *group != HEALTH_UNUSABLE) &&
           reg_checks_next(checks, &check)) {
        const enum reg_status status = reg_status_of(check.status);
        if (status == REG_PASSING) {
            continue;
        }
        if (worst != REG_CRITICAL && (status != REG_WARNING || worst == REG_PASSING)) {
            worst = status;
        }
        const enum health_group own = candidate_group_of(&check, status);
        *group = MAX(*group, own);
    }
    reg_iter_end(checks);
    return worst;
}

static bool candidate_read_node(struct candidate_reader *reader, const struct reg_service *instance)
{
    const bool is_owned = instance->origin == REG_ORIGIN_CLUSTER;
    if (reader->has_node && reader->is_owned == is_owned &&
        slice_eq(reader->node.name, instance->node)) {
        return true;
    }
    reader->is_owned = is_owned;
    reader->has_node = reg_node_find(reader->rd, instance->node, &reader->node);
    if (reader->has_node) {
        struct reg_iter checks;
        reg_lookup_checks(reader->rd, &checks, instance, true);
        reader->node_group = HEALTH_PASSING;
        reader->node_status = candidate_worst_status(&checks, REG_PASSING, &reader->node_group);
    }
    return reader->has_node;
}

static int32_t candidate_weight(const struct reg_service *instance, enum reg_status status)
{
    if (status == REG_STATUS_OTHER) {
        return 1; /* as in Consul's SRV records */
    }
    return status == REG_WARNING ? instance->weight_warning : instance->weight_passing;
}

bool candidate_read(struct candidate_reader *reader,
                    const struct reg_service *instance,
                    bool only_passing,
                    struct candidate *out)
{
    if (!candidate_read_node(reader, instance)) {
        out->node = NULL;
        return false;
    }
    struct reg_iter checks;
    reg_lookup_checks(reader->rd, &checks, instance, false);
    enum health_group group = reader->node_group;
    const enum reg_status status = candidate_worst_status(&checks, reader->node_status, &group);
    if (group > HEALTH_WARNING && slice_is(reg_map_value(instance->meta, FAIL_OPEN_KEY), "false")) {
        group = HEALTH_UNUSABLE;
    }
    *out = (struct candidate){.node = &reader->node,
                              .status = status,
                              .group = group,
                              .member = {.tags = instance->tags,
                                         .weight = candidate_weight(instance, status),
                                         .warmup_step = reg_warmup_step(reader->rd, instance)}};
    const struct last_resort *last_resort = &reader->last_resort;
    return !reg_status_bars(status, only_passing) ||
           (group == last_resort->group && !route_split_bars(&last_resort->split, instance->tags));
}

void candidate_read_zone(struct candidate *candidate, const struct reg_service *instance)
{
    candidate->member.zone = zone_of_instance(instance, candidate->node);
}

void candidates_begin(struct candidates *all,
                      struct reg_reader *rd,
                      struct slice service,
                      bool only_passing)
{
    all->reader = (struct candidate_reader){.rd = rd};
    all->only_passing = only_passing;
    reg_instances(rd, &all->instances, service);
}

bool candidates_next(struct candidates *all)
{
    while (reg_instances_next(&all->instances, &all->instance)) {
        if (candidate_read(&all->reader, &all->instance, all->only_passing, &all->candidate)) {
            return true;
        }
    }
    return false;
}

void candidates_end(struct candidates *all)
{
    reg_iter_end(&all->instances);
}
