/* A fallback instance has no zone or warm-up in a configuration. */
#include "api/gateways/route_fallback.h"

#include "api/gateways/route_address.h"
#include "base/net/host.h"
#include "registry/catalog/warmup.h"
#include "registry/routes/route_fallback.h"
#include "registry/selection/last_resort.h"

/* Returns the JSON array @tags as a list in the request's memory. */
static struct reg_list fallback_tags(struct api_req *r, const struct rj_value *tags)
{
    struct buf list = BUF_INIT;
    struct buf text = BUF_INIT;
    struct reg_list_builder builder;
    struct rj_value tag;
    if (tags->type != RJ_ARRAY) {
        return (struct reg_list){slice_of(NULL, 0)};
    }
    reg_list_begin(&builder, &list);
    for (struct rj_iter all = rj_iter(tags); rj_next(&all, NULL, &tag);) {
        buf_reset(&text);
        rj_text(&tag, &text);
        reg_list_add(&builder, buf_slice(&text));
    }
    const struct reg_list result = {api_copy(r, reg_list_end(&builder).raw)};
    buf_fini(&list);
    buf_fini(&text);
    return result;
}

unsigned route_fallback_list(struct api_req *r,
                             struct slice service,
                             struct slice subset,
                             struct slice port,
                             struct buf *list)
{
    struct rj_iter instances;
    struct route_fallback_instance instance;
    unsigned count = 0;
    if (!r->server->has_route_fallback || !route_fallback_open(r->reader, service, &instances)) {
        return 0;
    }
    const struct route_admission admission = route_admission_read(r->reader, service);
    while (count < ROUTE_FALLBACK_INSTANCES_MAX &&
           route_fallback_next(&instances, subset, port, &instance)) {
        const struct route_backend backend = {.id = instance.id,
                                              .node = instance.node,
                                              .address = host_of(instance.address),
                                              .port = instance.port,
                                              .weight = instance.weight,
                                              .full_weight = instance.weight,
                                              .warm_step = WARMUP_STEPS,
                                              .tags = fallback_tags(r, &instance.tags)};
        if (acl_may(r->acl, ACL_NODE, backend.node, ACL_READ) &&
            route_backend_is_reachable(&backend) && route_admits_set(&admission, instance.set)) {
            buf_add(list, &backend, sizeof backend);
            count++;
        }
    }
    return count;
}

static bool fallback_serves(struct api_req *r, const struct reg_route *route)
{
    return route_fallback_list(r, route->service, route->subset, route->port, api_buf(r)) > 0;
}

static bool fallback_serves_all_routes(struct api_req *r, struct slice service)
{
    struct reg_iter it;
    struct reg_route route;
    struct reg_route checked = {.service = {NULL, 0}};
    bool serves = r->server->has_route_fallback;
    reg_routes(r->reader, &it, service);
    while (serves && reg_routes_next(&it, &route)) {
        if (checked.service.len == 0 || !slice_eq(checked.subset, route.subset) ||
            !slice_eq(checked.port, route.port)) {
            serves = fallback_serves(r, &route);
            checked = route;
        }
    }
    reg_iter_end(&it);
    return serves;
}

void route_last_resort(struct api_req *r,
                       struct slice service,
                       const struct reg_route *route,
                       struct last_resort *out)
{
    last_resort_for_gateways(r->reader, service, out);
    if (out->group > HEALTH_WARNING &&
        (route != NULL ? fallback_serves(r, route) : fallback_serves_all_routes(r, service))) {
        out->group = HEALTH_PASSING;
    }
}
