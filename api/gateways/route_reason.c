#include "api/gateways/route_reason.h"

#include "registry/ports.h"

bool route_describe_empty(struct api_req *r, const struct reg_route *route, struct buf *out)
{
    bool has_instance = false;
    bool has_tag = false;
    bool has_port = false;
    struct reg_iter it;
    struct reg_service instance;
    const struct acl *caller = reg_read_as(r->reader, NULL);
    reg_instances(r->reader, &it, route->service);
    while (!has_port && reg_instances_next(&it, &instance)) {
        int32_t port;
        has_instance = true;
        if (route->subset.len == 0 || reg_list_has(instance.tags, route->subset, false)) {
            has_tag = true;
            has_port = route->port.len == 0 || reg_ports_find(&instance, route->port, &port);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, caller);
    if (has_port) {
        return false;
    }
    buf_printf(out, "%sThe route %.*s has no instance, because ", out->len > 0 ? " " : "",
               SLICE_ARGS(route->id));
    if (!has_instance) {
        buf_printf(out,
                   route->claim.is_retained ? "the last instance of %.*s was deregistered."
                                            : "no instance of %.*s is registered.",
                   SLICE_ARGS(route->service));
    } else if (!has_tag) {
        buf_printf(out, "no instance of %.*s has the tag %.*s of its subset.",
                   SLICE_ARGS(route->service), SLICE_ARGS(route->subset));
    } else {
        buf_printf(out, "no selected instance of %.*s has the port %.*s.",
                   SLICE_ARGS(route->service), SLICE_ARGS(route->port));
    }
    return true;
}
