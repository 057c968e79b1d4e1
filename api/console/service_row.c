/* Combines the view of a service with its flapping, consumers, routes and metadata. */
#include "api/console/service_row.h"

#include <search.h>

#include "api/console/consumers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/intervals.h"
#include "api/console/search_terms.h"
#include "api/console/service_cause.h"
#include "api/console/service_outage.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/text/json_emit.h"
#include "registry/routes/route.h"

enum {
    GRACE_MS = 30000, /* for which an instance can fail unlisted while others are healthy */
    TAGS_PER_TERM = 4,
    DUPLICATE_DISTANCE = 16 /* rows within which a consumer's duplicate is detected */
};

bool service_view(const struct api_req *r, struct slice name, struct view *v)
{
    const struct health_service *s = health_snapshot_find(health_request_snapshot(r), name);
    return s != NULL && view_of(v, s, r->acl);
}

struct slice service_meta(struct api_req *r, const struct view *v, const char *key)
{
    struct reg_service s;
    const bool found = reg_service_find(r->reader, health_instance_node(v->service, v->first),
                                        health_instance_id(v->service, v->first), &s);
    return found ? reg_map_value(s.meta, key) : slice_of(NULL, 0);
}

static bool contains(const struct slice *tags, size_t n, struct slice tag)
{
    return lfind(&tag, tags, &n, sizeof tag, slice_order) != NULL;
}

struct reg_list service_matching_tags(struct api_req *r, struct slice name)
{
    struct search_terms terms;
    struct slice tags[SEARCH_TERMS_MAX * TAGS_PER_TERM];
    unsigned found[SEARCH_TERMS_MAX] = {0};
    unsigned n = 0;
    struct reg_iter it;
    struct reg_service s;
    search_terms_parse(&terms, api_value(r, "q"));
    reg_instances(r->reader, &it, name);
    while (terms.n > 0 && reg_instances_next(&it, &s)) {
        struct slice tag;
        for (struct rd list = reg_list_iter(s.tags); reg_list_next(&list, &tag);) {
            for (unsigned i = 0; i < terms.n; i++) {
                if (found[i] < TAGS_PER_TERM &&
                    search_term_find(tag, terms.items[i].text) != NULL && !contains(tags, n, tag)) {
                    found[i]++;
                    tags[n++] = tag;
                }
            }
        }
    }
    reg_iter_end(&it);
    if (n == 0) {
        return (struct reg_list){{NULL, 0}};
    }
    struct reg_list_builder result;
    reg_list_begin(&result, api_buf(r));
    for (unsigned i = 0; i < n; i++) {
        reg_list_add(&result, tags[i]);
    }
    return reg_list_end(&result);
}

static bool has_visible_instance(const struct api_req *r,
                                 const struct health_service *s,
                                 uint64_t hash)
{
    for (uint32_t i = 0; i < s->n; i++) {
        if (s->instances[i].hash == hash) {
            return view_includes(r->acl, s, &s->instances[i]);
        }
    }
    return false;
}

uint32_t service_flaps(const struct api_req *r, const struct view *v, int64_t now_ms)
{
    const struct buf *list = &health_request_snapshot(r)->flapping;
    const struct flapping *f = (const struct flapping *)(const void *)list->p;
    const uint64_t service = health_name_hash(v->service->name);
    uint32_t changes = 0;
    for (size_t i = 0; i < list->len / sizeof *f; i++) {
        if (f[i].service == service && f[i].changes > changes && f[i].until_ms >= now_ms &&
            has_visible_instance(r, v->service, f[i].instance)) {
            changes = f[i].changes;
        }
    }
    return changes;
}

bool service_is_unhealthy(struct api_req *r, const struct view *v, int64_t now_ms)
{
    if (v->count[REG_IS_WARNING] > 0 || service_flaps(r, v, now_ms) > 0 ||
        service_outage_of(r, v).is_unavailable) {
        return true;
    }
    /* An unknown start is 0, so it exceeds the grace period. */
    return view_failing(v) > 0 &&
           (api_flag(r, "immediate") ||
            now_ms - health_instance_since(r->reader, v->decisive) > GRACE_MS);
}

unsigned service_routes(struct api_req *r, struct slice name)
{
    struct reg_iter it;
    struct reg_route route;
    unsigned n = 0;
    reg_routes(r->reader, &it, name);
    while (reg_routes_next(&it, &route)) {
        n += !route.disabled && route_is_active(r, &route);
    }
    reg_iter_end(&it);
    return n;
}

/* A consumer that uses both HTTP and DNS has two rows. Among very many, it can count twice. */
struct service_consumers service_consumers(struct api_req *r, const struct view *v)
{
    struct service_consumers out = {0};
    const struct reader_count_row *rows;
    const unsigned n = consumers_of(r, v->service->name, &rows);
    for (unsigned i = 0; i < n; i++) {
        unsigned k = i - MIN(i, DUPLICATE_DISTANCE);
        while (k < i && !slice_eq(rows[k].name, rows[i].name)) {
            k++;
        }
        if (k == i && out.count++ < SERVICE_CONSUMERS_NAMED) {
            out.names[out.count - 1] = rows[i].name;
        }
        out.last_ms = MAX(out.last_ms, rows[i].last_ms);
    }
    return out;
}

/* A rough snapshot lacks the start of a passing state, so the service is then read again. */
static int64_t service_since(struct api_req *r, const struct view *v)
{
    if (!health_request_snapshot(r)->rough || v->state != REG_IS_PASSING) {
        return health_instance_since(r->reader, v->decisive);
    }
    struct view exact;
    struct health_service *s = health_service_read(r->reader, v->service->key);
    const int64_t ms = s != NULL && view_of(&exact, s, NULL)
                           ? health_instance_since(r->reader, exact.decisive)
                           : 0;
    health_service_unref(s);
    return ms;
}

void service_put_members(struct api_req *r, struct json *j, const struct view *v, uint32_t marks)
{
    char text[VIEW_MARKS_MAX];
    const uint32_t flaps = service_flaps(r, v, request_time_ms(r));
    const struct service_outage outage = service_outage_of(r, v);
    enum reg_state state = v->state;
    struct slice reason = view_reason(v);
    if (outage.reason.len > 0) {
        state = REG_IS_CRITICAL;
        reason = outage.reason;
    } else if (flaps > 0 && state == REG_IS_PASSING) {
        state = REG_IS_WARNING;
        reason = slice_str(handler_printf(r, "flapping: %u status changes in 10 minutes", flaps));
    }
    if (outage.uses_last_resort) {
        reason = slice_str(handler_printf(r, "last resort in use: %.*s", SLICE_ARGS(reason)));
    }
    json_emit(j, "Service:?,State:?,Healthy:?", J(v->service->name), J(reg_state_name(state)),
              J(v->healthy));
    json_put_optional_bool(j, "Unavailable", outage.is_unavailable);
    json_put_optional_bool(j, "LastResort", outage.uses_last_resort);
    json_emit(j, "Total:?,Marks:?,Since:?", J(v->total),
              J(slice_of(text, view_marks(v, text, marks))), J_TIME_MS(service_since(r, v)));
    json_emit(j, "Why:?,Flaps:?", J(reason), J(flaps));

    const struct health_service *cause = service_cause(r, v);
    json_key(j, "Cause");
    if (cause == NULL) {
        json_nil(j);
    } else {
        json_emit(j, "{Service:?}", J(cause->name));
    }
    json_put_optional_bool(
        j, "CauseUnknown",
        cause == NULL && view_failing(v) > 0 && dependencies_are_uncertain(r, v->service->name));
    json_emit(j, "Owner:?,Notes:?", J(service_meta(r, v, "owner")), J(service_meta(r, v, "notes")));

    const struct service_consumers consumers = service_consumers(r, v);
    json_put_u64(j, "Readers", consumers.count);
    json_put_strs(j, "ReaderNames", consumers.names, MIN(consumers.count, SERVICE_CONSUMERS_NAMED));
    json_put_ms(j, "LastRead", consumers.last_ms);
    json_put_u64(j, "Routes", service_routes(r, v->service->name));
}
