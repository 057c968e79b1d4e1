/* Prometheus: targets for http_sd_configs: the instances of services that have routes. All of them:
 * who watches wants to see those that fail. */
#include <stdlib.h>

#include "api/gateways/route_address.h"
#include "api/gateways/route_render.h"
#include "registry/zones/zone.h"

static void put(struct json *j, const char *key, struct slice s)
{
    json_key(j, key);
    json_str(j, s);
}

static void put_target(struct json *j,
                       const struct reg_service *s,
                       const struct route_backend *at,
                       struct buf *b)
{
    b->len = 0;
    route_address(b, at);
    json_obj(j);
    json_key(j, "targets");
    json_arr(j);
    json_str(j, buf_slice(b));
    json_arr_end(j);
    json_key(j, "labels");
    json_obj(j);
    put(j, "__meta_rollcall_service", s->name);
    put(j, "__meta_rollcall_service_id", s->id);
    put(j, "__meta_rollcall_node", s->node);
    json_put_optional_str(j, "__meta_rollcall_zone", at->zone);
    b->len = 0; /* ",a,b,", as consul_sd_configs writes them */
    buf_add_char(b, ',');
    struct rd it = reg_list_iter(s->tags);
    struct slice tag;
    while (reg_list_next(&it, &tag)) {
        buf_add_slice(b, tag);
        buf_add_char(b, ',');
    }
    put(j, "__meta_rollcall_tags", buf_slice(b));
    json_obj_end(j);
    json_obj_end(j);
}

static void put_service(struct rendering *g, struct json *j, struct slice service, struct buf *b)
{
    struct reg_iter it;
    struct reg_service s;
    reg_instances(g->r->reader, &it, service);
    while (reg_instances_next(&it, &s)) {
        struct route_backend at = {.address = s.address, .port = s.port};
        struct reg_node n;
        if (reg_node_find(g->r->reader, s.node, &n)) {
            at.address = at.address.len > 0 ? at.address : n.address;
            at.zone = zone_of_instance(&s, &n);
        }
        if (route_address_is_valid(at.address) && at.port > 0 && at.port <= UINT16_MAX) {
            put_target(j, &s, &at, b);
        }
    }
    reg_iter_end(&it);
}

void route_to_prometheus(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    struct buf *b = g->scratch;
    struct slice *names = api_alloc(g->r, (g->n_upstreams + 1) * sizeof *names);
    for (unsigned i = 0; i < g->n_upstreams; i++) { /* a service may have several */
        names[i] = g->upstreams[i].service;
    }
    qsort(names, g->n_upstreams, sizeof *names, slice_order);
    json_arr(&j);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        if (i == 0 || !slice_eq(names[i], names[i - 1])) {
            put_service(g, &j, names[i], b);
        }
    }
    json_arr_end(&j);
}
