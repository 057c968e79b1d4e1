/* x/metrics/services: the health of each service, in the text format of Prometheus.
 *
 * An alert resolves when its series disappears, so the labels hold nothing that a deployment
 * changes. For that reason, a name is in lower case, whichever spelling its instances use. */
#include "api/console/handlers.h"
#include "api/console/health/health_cache.h"
#include "api/console/health/health_request.h"
#include "api/console/service_outage.h"
#include "api/console/service_row.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/escape.h"
#include "base/utf8.h"
#include "base/vector.h"
#include "registry/routes/route.h"

struct service_sample {
    struct slice name, owner; /* valid during the read transaction */
    uint32_t instances[REG_STATES];
    unsigned routes;
    bool is_unavailable;
    bool uses_last_resort;
};
struct service_samples {
    VECTOR(struct service_sample) list;
};

void service_metrics_find(struct api_req *r, struct api_resource *res)
{
    /* Without node:read, every instance is hidden, and all alerts would resolve. */
    if (!api_find_allowed(res, api_denial_any(r, ACL_NODE))) {
        return;
    }
    health_cache_note_scrape(r->server->health_cache);
    (void)health_request_find(r, res); /* @res reports a failure */
    health_request_scans_all(r, res);
    handler_depend(r, res, REG_W_ROUTES, slice_of(NULL, 0));
    res->content_type = "text/plain; version=0.0.4; charset=utf-8";
    res->private_body = true; /* the next scrape comes too late to benefit from a cached body */
}

/* ---- samples ---- */

/* Adds the services that have a visible instance. Returns false if memory is exhausted. */
static bool service_metrics_add_registered(struct api_req *r, struct service_samples *samples)
{
    const struct health_snapshot *snapshot = health_request_snapshot(r);
    bool ok = true;
    for (uint32_t i = 0; ok && i < snapshot->n; i++) {
        struct view view;
        if (view_of(&view, snapshot->services[i], r->acl)) {
            struct service_sample sample = {.name = view.service->name,
                                            .owner = service_meta(r, &view, "owner"),
                                            .routes = service_routes(r, view.service->name)};
            const struct service_outage outage = service_outage_of(r, &view);
            sample.is_unavailable = outage.is_unavailable;
            sample.uses_last_resort = outage.uses_last_resort;
            memcpy(sample.instances, view.count, sizeof sample.instances);
            ok = vector_push(&samples->list, &sample);
        }
    }
    return ok;
}

/* Adds the unavailable services that have lost their last instance, and records their names in
 * @added. Returns false if memory is exhausted. */
static bool service_metrics_add_departed(struct api_req *r,
                                         struct service_samples *samples,
                                         struct hash_map *added)
{
    const struct health_snapshot *snapshot = health_request_snapshot(r);
    bool ok = true;
    for (uint32_t i = 0; ok && i < snapshot->n_departures; i++) {
        struct view view;
        if (service_outage_of_departure(r, &snapshot->departures[i], &view)) {
            const struct service_sample sample = {.name = view.service->name,
                                                  .routes = service_routes(r, view.service->name),
                                                  .is_unavailable = true};
            ok = vector_push(&samples->list, &sample) &&
                 hash_map_put(added, health_name_hash(sample.name), 0);
        }
    }
    return ok;
}

/* Adds the other services that have only pinned routes. Returns false if memory is exhausted. */
static bool service_metrics_add_routed(struct api_req *r,
                                       struct service_samples *samples,
                                       const struct hash_map *added)
{
    struct slice previous = {NULL, 0};
    struct reg_iter it;
    struct reg_route route;
    bool ok = true;
    reg_routes(r->reader, &it, slice_of(NULL, 0));
    while (ok && reg_routes_next(&it, &route)) {
        if (route.disabled || route.claim.is_retained || !route_is_active(r, &route) ||
            slice_ieq(route.service, previous)) {
            continue;
        }
        previous = route.service;
        struct view view;
        if (!service_view(r, route.service, &view) &&
            hash_map_find(added, health_name_hash(route.service)) == NULL) {
            const struct service_sample sample = {.name = route.service,
                                                  .routes = service_routes(r, route.service)};
            ok = vector_push(&samples->list, &sample);
        }
    }
    reg_iter_end(&it);
    return ok;
}

/* ---- text ---- */

/* Writes a quoted label value. Each byte of an unsafe character (base/escape.h) other than a
 * newline becomes a text such as \XFF. No lowercase name contains an X, so names stay distinct. */
static void service_metrics_put_value(struct buf *out, struct slice value, bool lowercase)
{
    buf_add_char(out, '"');
    for (size_t i = 0; i < value.len;) {
        const unsigned char *p = (const unsigned char *)value.p + i;
        const size_t len = utf8_len(p, value.len - i);
        if (*p == '"' || *p == '\\' || *p == '\n') {
            buf_add_char(out, '\\');
            buf_add_char(out, (char)(*p == '\n' ? 'n' : *p));
        } else if (len == 0 || escape_is_unsafe(slice_of(value.p + i, len))) {
            for (size_t k = 0; k < MAX(len, 1); k++) {
                buf_printf(out, "\\\\X%02X", p[k]);
            }
        } else if (len == 1 && lowercase) {
            buf_add_char(out, slice_lower(value.p[i]));
        } else {
            buf_add(out, p, len);
        }
        i += MAX(len, 1);
    }
    buf_add_char(out, '"');
}

/* Writes a line up to the end of the labels that all series have. */
static void service_metrics_begin_line(struct api_req *r,
                                       struct buf *out,
                                       const char *metric,
                                       const struct service_sample *sample)
{
    buf_add_str(out, metric);
    buf_add_str(out, "{datacenter=");
    service_metrics_put_value(out, slice_str(r->server->datacenter), false);
    buf_add_str(out, ",service_name=");
    service_metrics_put_value(out, sample->name, true);
}

static void service_metrics_end_line(struct buf *out, uint64_t value)
{
    buf_add_str(out, "} ");
    buf_add_u64(out, value);
    buf_add_char(out, '\n');
}

/* Writes the header of a metric. Returns @metric. */
static const char *service_metrics_put_header(struct buf *out, const char *metric, const char *help)
{
    buf_printf(out, "# HELP %s %s\n# TYPE %s gauge\n", metric, help, metric);
    return metric;
}

static void service_metrics_put(struct api_req *r,
                                struct buf *out,
                                const struct service_sample *samples,
                                size_t count)
{
    const char *metric = service_metrics_put_header(out, "rollcall_service_instances",
                                                    "Instances of the service in each state.");
    for (size_t i = 0; i < count; i++) {
        for (enum reg_state state = 0; state < REG_STATES; state++) {
            service_metrics_begin_line(r, out, metric, &samples[i]);
            buf_add_str(out, ",state=");
            service_metrics_put_value(out, slice_str(reg_state_name(state)), false);
            service_metrics_end_line(out, samples[i].instances[state]);
        }
    }
    metric = service_metrics_put_header(out, "rollcall_service_routes",
                                        "Enabled routes of the service.");
    for (size_t i = 0; i < count; i++) {
        service_metrics_begin_line(r, out, metric, &samples[i]);
        service_metrics_end_line(out, samples[i].routes);
    }
    metric = service_metrics_put_header(out, "rollcall_service_unavailable",
                                        "1 if the service has no usable instance, or else 0.");
    for (size_t i = 0; i < count; i++) {
        service_metrics_begin_line(r, out, metric, &samples[i]);
        service_metrics_end_line(out, samples[i].is_unavailable);
    }
    metric = service_metrics_put_header(out, "rollcall_service_last_resort",
                                        "1 if callers get instances that do not pass, or else 0.");
    for (size_t i = 0; i < count; i++) {
        service_metrics_begin_line(r, out, metric, &samples[i]);
        service_metrics_end_line(out, samples[i].uses_last_resort);
    }
    metric = service_metrics_put_header(out, "rollcall_service_info",
                                        "Always 1. A label holds the owner of the service.");
    for (size_t i = 0; i < count; i++) {
        service_metrics_begin_line(r, out, metric, &samples[i]);
        buf_add_str(out, ",owner=");
        service_metrics_put_value(out, samples[i].owner, false);
        service_metrics_end_line(out, 1);
    }
}

void service_metrics_render(struct api_req *r, struct buf *out)
{
    struct service_samples samples = {0};
    struct hash_map departed = {.len = 0};
    if (service_metrics_add_registered(r, &samples) &&
        service_metrics_add_departed(r, &samples, &departed) &&
        service_metrics_add_routed(r, &samples, &departed)) {
        service_metrics_put(r, out, samples.list.items, samples.list.len);
    } else {
        out->failed = true;
    }
    hash_map_fini(&departed);
    free(samples.list.items);
}
