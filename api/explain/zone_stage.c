/* The zone stage: applies the zone rule to the instances that pass the earlier stages. Gateways
 * apply it to each combination of subset and port that a route uses, and to each group of a split.
 */
#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/explain/explain.h"
#include "api/gateways/route_address.h"
#include "registry/catalog/warmup.h"
#include "registry/query/visibility.h"
#include "registry/zones/zone.h"

static struct zone_share explain_query_share(const struct explain *x)
{
    struct reg_reader *reader = x->r->reader;
    struct zone_tally tally = {.failed = false};
    struct reg_service s;
    struct reg_iter it;
    reg_instances(reader, &it, x->service);
    while (reg_instances_next(&it, &s)) {
        const struct explain_result result = explain_evaluate(x, &s);
        if (result.stage >= STAGE_ZONE) {
            const bool warning = result.condition.state == REG_IS_WARNING;
            zone_tally_add(&tally, result.zone, warning ? s.weight_warning : s.weight_passing,
                           reg_warmup_step(reader, &s));
        }
    }
    reg_iter_end(&it);
    return zone_tally_finish(&tally, x->zone);
}

static void explain_load_route_zones(const struct explain *x, struct explain_route *entry)
{
    struct zone_tally tallies[SPLIT_GROUPS_MAX + 1] = {{.failed = false}};
    struct route_backends walk = {.with_zones = true};
    struct route_backend backend;
    route_backends_begin(&walk, x->r->reader, &entry->route);
    while (route_backends_next(&walk, &backend)) {
        if (route_backend_is_reachable(&backend) &&
            reg_instance_is_visible(x->acl, x->service, backend.node)) {
            zone_tally_add(&tallies[explain_group(x, entry, backend.tags)], backend.zone,
                           backend.full_weight, backend.warm_step);
        }
    }
    route_backends_end(&walk);
    for (unsigned i = 0; i <= SPLIT_GROUPS_MAX; i++) {
        entry->prefers_zone[i] = zone_tally_finish(&tallies[i], x->zone).preferred;
    }
}

static void explain_load_route_shares(struct explain *x)
{
    for (unsigned i = 0; i < x->n_routes; i++) {
        struct explain_route *entry = &x->routes[i];
        const struct explain_route *same = explain_first_alike(x, entry);
        if (same == entry) {
            explain_load_route_zones(x, entry);
        } else {
            memcpy(entry->prefers_zone, same->prefers_zone, sizeof entry->prefers_zone);
        }
    }
}

void explain_load_zone(struct explain *x)
{
    x->zone_aware = zone_service_is_aware(x->r->reader, x->service);
    if (!x->zone_aware) {
        return;
    }
    x->zone = api_caller_zone(x->r);
    if (x->interface == EXPLAIN_GATEWAY) {
        explain_load_route_shares(x);
    } else {
        x->share = explain_query_share(x);
    }
}

void explain_describe_zone(const struct explain *x, struct explain_result *out)
{
    const char *place = out->zone.len > 0
                            ? handler_printf(x->r, "is in zone \"%.*s\"", SLICE_ARGS(out->zone))
                            : "has no zone";
    out->why = slice_str(handler_printf(
        x->r, "the instance %s, and the caller's zone \"%.*s\" has enough healthy instances", place,
        SLICE_ARGS(x->zone)));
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
    if (x->interface == EXPLAIN_GATEWAY || x->share.preferred || x->share.total_weight == 0) {
        return note;
    }
    return handler_printf(x->r,
                          "%s That zone has %" PRIu64
                          "%% of the healthy weight, which is less than half of an even share, so "
                          "all zones are used.",
                          note, x->share.local_weight * 100 / x->share.total_weight);
}
