#include "api/endpoints/split_guard.h"

#include "api/endpoints/common.h"
#include "api/endpoints/split_lookups.h"
#include "registry/kv/reserved_keys.h"
#include "registry/routes/route_split.h"

static bool split_guard_has_route(struct reg_reader *reader, struct slice service)
{
    struct reg_iter routes;
    struct reg_route route;
    bool found = false;
    reg_routes(reader, &routes, service);
    while (!found && reg_routes_next(&routes, &route)) {
        found = route.subset.len == 0 && !route.disabled;
    }
    reg_iter_end(&routes);
    return found;
}

static bool split_guard_passes(struct reg_reader *reader, const struct reg_service *instance)
{
    struct reg_iter checks;
    reg_host_checks(reader, &checks, instance);
    if (reg_checks_bar(&checks, true)) {
        return false;
    }
    reg_instance_checks(reader, &checks, instance->node, instance->id);
    return !reg_checks_bar(&checks, true);
}

/* Returns true if a passing instance of @service receives requests under @split. Only 0% excludes
 * one, because the instances without a tag of the split stand in for empty groups. */
static bool split_guard_has_usable(struct reg_reader *reader,
                                   struct slice service,
                                   const struct route_split *split)
{
    struct reg_iter instances;
    struct reg_service instance;
    bool found = false;
    reg_instances(reader, &instances, service);
    while (!found && reg_instances_next(&instances, &instance)) {
        found = instance.port > 0 && !route_split_bars(split, instance.tags) &&
                split_guard_passes(reader, &instance);
    }
    reg_iter_end(&instances);
    return found;
}

/* Returns the effect of @value that split_guard_stops_service() describes, or NULL. */
static const char *split_guard_effect(struct reg_reader *reader,
                                      struct slice service,
                                      struct slice value)
{
    struct route_split current;
    struct route_split proposed;
    if (route_split_parse(value, &proposed, NULL) != 0) {
        return NULL;
    }
    const struct acl *caller = reg_read_as(reader, NULL);
    (void)route_split_find(reader, service, &current); /* without groups, it excludes nothing */
    const bool stops_routes = split_guard_has_route(reader, service) &&
                              !split_guard_has_usable(reader, service, &proposed) &&
                              split_guard_has_usable(reader, service, &current);
    (void)reg_read_as(reader, caller);
    if (split_lookups_would_stop(reader, service, &proposed)) {
        return stops_routes ? "gateway requests would fail, and its lookups would be empty"
                            : "lookups would be empty";
    }
    return stops_routes ? "gateway requests would fail" : NULL;
}

bool split_guard_stops_service(struct reg_reader *reader, struct slice service, struct slice value)
{
    return split_guard_effect(reader, service, value) != NULL;
}

/* Returns true if @op is a check-and-set that the state machine will reject. A higher index than
 * the key's can be current, because this server may lag. */
static bool split_guard_is_outdated(struct reg_reader *reader, const struct reg_kv_op *op)
{
    struct reg_kv entry;
    return op->verb == REG_KV_CAS && reg_kv_find(reader, op->key, &entry) &&
           op->index < entry.modify_index;
}

const char *split_guard_option_refusal(struct api_req *r, const struct reg_kv_op *op)
{
    struct slice service;
    struct route_split split;
    if (!kv_sets_value(op) || !route_split_is_key(op->key, &service) ||
        route_split_option(op->value) != SPLIT_OPTION_ABSENT ||
        route_split_parse(op->value, &split, NULL) != 0) {
        return NULL;
    }
    reg_read_begin(r->reader);
    const bool drops = !split_guard_is_outdated(r->reader, op) &&
                       route_split_find_for_lookups(r->reader, service, &split);
    reg_read_end(r->reader);
    return drops ? handler_printf(r,
                                  "The split of %.*s applies to lookups, but the new value omits "
                                  "Lookups, so they would return all instances again. Add "
                                  "\"Lookups\": true or false, or use `rollcall routes split`",
                                  SLICE_ARGS(service))
                 : NULL;
}

const char *split_guard_refusal(struct api_req *r, const struct reg_kv_op *op)
{
    struct slice service;
    if (!kv_sets_value(op) || !route_split_is_key(op->key, &service)) {
        return NULL;
    }
    reg_read_begin(r->reader);
    const char *effect = split_guard_is_outdated(r->reader, op)
                             ? NULL
                             : split_guard_effect(r->reader, service, op->value);
    reg_read_end(r->reader);
    return effect != NULL
               ? handler_printf(r,
                                "The split gives 0%% to all passing instances of %.*s, so its "
                                "%s. To store it anyway, use `rollcall routes split -force`",
                                SLICE_ARGS(service), effect)
               : split_guard_option_refusal(r, op);
}
