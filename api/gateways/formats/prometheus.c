/* Prometheus: the targets for http_sd_configs. These are all instances of the services that have
 * routes, including the unhealthy ones. */
#include <stdlib.h>

#include "api/gateways/formats/common.h"
#include "base/net/host.h"
#include "registry/zones/zone.h"

static void prometheus_put_target(const struct gateway_plan *plan,
                                  struct json *j,
                                  const struct reg_service *instance,
                                  const struct route_backend *target)
{
    format_add_address(format_scratch(plan), target);
    json_emit(j,
              "{targets:[?],labels:{"
              "__meta_rollcall_service:?,__meta_rollcall_service_id:?,__meta_rollcall_node:?",
              J(plan->scratch), J(instance->name), J(instance->id), J(instance->node));
    json_put_optional_str(j, "__meta_rollcall_zone", target->zone);
    struct buf *tags = format_scratch(plan); /* ",a,b,", as in consul_sd_configs */
    struct slice tag;
    buf_add_char(tags, ',');
    for (struct rd it = reg_list_iter(instance->tags); reg_list_next(&it, &tag);) {
        buf_add_slice(tags, tag);
        buf_add_char(tags, ',');
    }
    json_emit(j, "__meta_rollcall_tags:?}}", J(tags));
}

static void prometheus_put_service(const struct gateway_plan *plan,
                                   struct json *j,
                                   struct slice name)
{
    struct reg_iter it;
    struct reg_service instance;
    reg_instances(plan->reader, &it, name);
    while (reg_instances_next(&it, &instance)) {
        struct route_backend target = {.address = host_of(instance.address), .port = instance.port};
        struct reg_node node;
        if (reg_node_find(plan->reader, instance.node, &node)) {
            target.address = target.address.len > 0 ? target.address : host_of(node.address);
            target.zone = zone_of_instance(&instance, &node);
        }
        if (route_backend_is_reachable(&target)) {
            prometheus_put_target(plan, j, &instance, &target);
        }
    }
    reg_iter_end(&it);
}

void prometheus_render_targets(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    struct slice *names = gateway_plan_alloc(plan, (plan->n_upstreams + 1) * sizeof *names);
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        names[i] = plan->upstreams[i]->service;
    }
    qsort(names, plan->n_upstreams, sizeof *names, slice_order);
    json_arr(&j);
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        if (i == 0 || !slice_eq(names[i], names[i - 1])) { /* a service can have many upstreams */
            prometheus_put_service(plan, &j, names[i]);
        }
    }
    json_arr_end(&j);
}
