/* docs/guides/investigate.md states the rules for users. */
#include "api/console/service_outage.h"

#include "api/console/health/health_request.h"
#include "api/console/service_row.h"
#include "api/gateways/route_fallback.h"
#include "api/gateways/split_state.h"
#include "registry/selection/last_resort.h"

enum {
    CALLER_IDLE_MS = 11 * 60 * 1000, /* longer than the longest blocking query */
    /* Watchers repeat their query after a deregistration, and scripts verify it. */
    SETTLE_MS = 5000,
    UNCALLED_MS = 3600 * 1000 /* for which a departure is listed without a lookup */
};

/* Returns true if callers receive an instance of the service. If a traffic split prevents that,
 * sets @reason. */
static bool service_has_usable_instance(struct api_req *r,
                                        const struct view *v,
                                        struct slice *reason)
{
    struct route_split split;
    if (v->healthy == 0 || !route_split_find(r->reader, v->service->name, &split)) {
        return v->healthy > 0;
    }
    struct buf *text = api_buf(r);
    const bool is_outage = split_describe_outage(text, r->reader, &split, v->service->name,
                                                 r->server->settings.route_imports);
    *reason = buf_slice(text);
    return !is_outage;
}

/* Returns true if a client has looked up the service recently, and after @after_ms. */
static bool service_is_looked_up(struct api_req *r, const struct view *v, int64_t after_ms)
{
    return service_consumers(r, v).last_ms > MAX(after_ms, request_time_ms(r) - CALLER_IDLE_MS);
}

/* Returns true if the gateways of the service use the last resort, or without routes its lookups.
 */
static bool service_uses_last_resort(struct api_req *r, const struct view *v)
{
    struct last_resort found = {.group = HEALTH_PASSING};
    if (v->count[REG_IS_PASSING] == v->total) {
        return false;
    }
    if (service_routes(r, v->service->name) > 0) {
        route_last_resort(r, v->service->name, NULL, &found);
    } else {
        last_resort_for_lookups(r->reader, v->service->name, &found);
    }
    return found.group != HEALTH_PASSING;
}

struct service_outage service_outage_of(struct api_req *r, const struct view *v)
{
    struct service_outage outage = {.uses_last_resort = service_uses_last_resort(r, v)};
    if (!service_has_usable_instance(r, v, &outage.reason)) {
        outage.is_unavailable = v->state != REG_IS_MAINTAINED || service_is_looked_up(r, v, 0) ||
                                service_routes(r, v->service->name) > 0;
    }
    return outage;
}

bool service_outage_of_departure(struct api_req *r,
                                 const struct departure *departure,
                                 struct view *v)
{
    const enum deregistration_cause cause = departure->cause;
    if (cause == DEREGISTERED_AFTER_EXIT || !departure_view(v, departure, r->acl)) {
        return false;
    }
    const bool is_deliberate = cause == DEREGISTERED_BY_OPERATOR || cause == DEREGISTERED_BY_ITSELF;
    if (service_is_looked_up(r, v, is_deliberate ? departure->ms + SETTLE_MS : 0)) {
        return true;
    }
    return request_time_ms(r) - departure->ms < UNCALLED_MS &&
           (cause == DEREGISTERED_AFTER_FAILURE || service_routes(r, v->service->name) > 0);
}
