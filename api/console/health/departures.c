/* Reads the change log backward, up to the base snapshot, and then keeps the base's departures. The
 * first change of a service that is found decides. */
#include "api/console/health/departures.h"

#include "api/console/health/summary.h"
#include "registry/catalog/service_names.h"

enum {
    RETENTION_MS = 24 * 3600 * 1000,
    DEPARTURES_MAX = 1000,
    COMMANDS_MAX = 1000000, /* that one scan covers */
    CHANGES_MAX = 50000     /* of instances, that one scan decodes */
};

/* Describes the current change of @log. The service is NULL if memory is exhausted. */
static struct departure departure_read(struct reg_reader *rd,
                                       struct reg_changelog *log,
                                       const struct reg_change *change)
{
    const struct reg_service *last = &change->before.service;
    const enum deregistration_cause cause = deregistration_cause(rd, log, &change->by, last);
    struct health_instance state = {
        .index = change->index, .since_ms = change->ms, .state = REG_IS_CRITICAL};
    struct buf reason = BUF_INIT;
    struct buf scratch = BUF_INIT;
    struct reg_condition before;
    buf_printf(&reason, "its last instance, %.*s, was %s", SLICE_ARGS(last->id),
               deregistration_cause_texts[cause]);
    reg_condition(rd, last, &before);
    const bool had_failed = before.state == REG_IS_CRITICAL || before.state == REG_IS_AWAY;
    if (had_failed) {
        state.index = before.index;
        state.since_ms = reg_condition_since(rd, &before);
    }
    if (cause == DEREGISTERED_AFTER_FAILURE) {
        buf_printf(&reason, ": %.*s", SLICE_ARGS(change->by.note));
    } else if (had_failed && slice_ieq(before.by.service_name, last->name)) {
        const struct slice output = summary_of_check(&before.by, &scratch);
        buf_printf(&reason, "%s%.*s", output.len > 0 ? ": " : "", SLICE_ARGS(output));
    }
    const struct departure departure = {health_service_of_one(last, state, buf_slice(&reason)),
                                        change->ms, cause};
    buf_fini(&reason);
    buf_fini(&scratch);
    return departure;
}

/* Returns true if the service @name has no instance, and is not yet in the set @seen. Adds it. */
static bool departures_is_new(const struct health_snapshot *snapshot,
                              struct hash_map *seen,
                              struct slice name)
{
    if (snapshot->n_departures == DEPARTURES_MAX || health_snapshot_find(snapshot, name) != NULL ||
        hash_map_find(seen, health_name_hash(name)) != NULL) {
        return false;
    }
    (void)hash_map_put(seen, health_name_hash(name), 0); /* a failure only lists it twice */
    return true;
}

/* Adds the departures after the index @after. Returns false if memory is exhausted. */
static bool departures_scan(struct health_snapshot *snapshot,
                            struct reg_reader *rd,
                            uint64_t after,
                            struct hash_map *seen)
{
    struct reg_change change;
    bool ok = true;
    const struct acl *caller = reg_read_as(rd, NULL);
    struct reg_changelog *log = reg_changelog_backward(rd, snapshot->index);
    reg_changelog_filter_after(log, after);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_SERVICE);
    reg_changelog_filter_transitions(log);
    for (unsigned i = 0; ok && i < CHANGES_MAX && reg_changelog_next(log, &change); i++) {
        /* An instance that still exists has moved to another service, which is no departure. */
        if (change.existed && departures_is_new(snapshot, seen, change.before.service.name) &&
            !change.exists) {
            const struct departure departure = departure_read(rd, log, &change);
            snapshot->departures[snapshot->n_departures++] = departure;
            ok = departure.service != NULL;
        }
    }
    reg_changelog_end(log);
    (void)reg_read_as(rd, caller);
    return ok;
}

bool departures_read(struct health_snapshot *snapshot,
                     struct reg_reader *rd,
                     const struct health_snapshot *base,
                     int64_t now_ms)
{
    if (reg_read_is_historical(rd)) {
        return true;
    }
    snapshot->departures = malloc(DEPARTURES_MAX * sizeof *snapshot->departures);
    if (snapshot->departures == NULL) {
        return false;
    }
    const bool has_base =
        base != NULL && base->departures != NULL && base->index <= snapshot->index;
    const uint64_t after = has_base ? base->index : reg_index_at(rd, now_ms - RETENTION_MS);
    const uint64_t oldest = snapshot->index - MIN(snapshot->index, (uint64_t)COMMANDS_MAX);
    struct hash_map seen = {.len = 0};
    const bool ok = departures_scan(snapshot, rd, MAX(after, oldest), &seen);
    for (uint32_t i = 0; has_base && i < base->n_departures; i++) {
        const struct departure *old = &base->departures[i];
        if (now_ms - old->ms < RETENTION_MS &&
            departures_is_new(snapshot, &seen, old->service->name)) {
            atomic_fetch_add(&old->service->refs, 1);
            snapshot->departures[snapshot->n_departures++] = *old;
        }
    }
    hash_map_fini(&seen);
    return ok;
}

const struct departure *departures_find(const struct health_snapshot *snapshot, struct slice name)
{
    for (uint32_t i = 0; i < snapshot->n_departures; i++) {
        if (slice_ieq(snapshot->departures[i].service->name, name)) {
            return &snapshot->departures[i];
        }
    }
    return NULL;
}

bool departure_view(struct view *v, const struct departure *departure, const struct acl *acl)
{
    const bool is_visible = view_of(v, departure->service, acl);
    v->total = v->count[REG_IS_CRITICAL] = 0;
    return is_visible;
}
