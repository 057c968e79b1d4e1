/* A fallback instance has no tags, zone or warm-up in a configuration. */
#include "api/gateways/route_fallback.h"

#include "api/gateways/route_render.h"
#include "registry/catalog/warmup.h"
#include "registry/routes/route_fallback.h"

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
    while (count < ROUTE_FALLBACK_INSTANCES_MAX &&
           route_fallback_next(&instances, subset, port, &instance)) {
        const struct route_backend backend = {.id = instance.id,
                                              .node = instance.node,
                                              .address = instance.address,
                                              .port = instance.port,
                                              .weight = instance.weight,
                                              .full_weight = instance.weight,
                                              .warm_step = WARMUP_STEPS};
        if (acl_may(r->acl, ACL_NODE, backend.node, ACL_READ) &&
            route_backend_is_reachable(&backend)) {
            buf_add(list, &backend, sizeof backend);
            count++;
        }
    }
    return count;
}
