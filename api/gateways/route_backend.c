#include "api/gateways/route_backend.h"

#include "registry/catalog/warmup.h"
#include "registry/ports.h"
#include "registry/routes/route_pool.h"
#include "registry/selection/last_resort.h"

void route_backends_begin(struct route_backends *b,
                          struct reg_reader *rd,
                          const struct reg_route *route)
{
    b->candidates.rd = rd;
    b->route = route;
    b->admission = route_admission_read(rd, route->service);
    b->n_withheld = 0;
    b->candidates.last_resort.group = HEALTH_PASSING;
    if (b->with_last_resort) {
        last_resort_for_gateways(rd, route->service, &b->candidates.last_resort);
    }
    reg_instances(rd, &b->it, route->service);
}

bool route_backends_next(struct route_backends *b, struct route_backend *out)
{
    const struct reg_route *route = b->route;
    struct reg_service s;
    struct candidate candidate;
    while (reg_instances_next(&b->it, &s)) {
        if ((route->subset.len > 0 && !reg_list_has(s.tags, route->subset, false)) ||
            (route->port.len > 0 && !reg_ports_find(&s, route->port, &s.port)) ||
            (route->is_partial && !route_pool_has(route->pool, &s)) ||
            !candidate_read(&b->candidates, &s, true, &candidate)) {
            continue;
        }
        if (!route_admits_instance(&b->admission, &s)) {
            b->n_withheld++;
            continue;
        }
        b->instance = s;
        if (b->with_zones) {
            candidate_read_zone(&candidate, &s);
        }
        *out = (struct route_backend){.id = s.id,
                                      .node = s.node,
                                      .address = candidate_address(&candidate, &s),
                                      .at_node = s.address.len == 0,
                                      .port = s.port,
                                      .weight = candidate.member.weight,
                                      .full_weight = candidate.member.weight,
                                      .warmup_ms = (uint32_t)(reg_warmup_ns(&s) / 1000000),
                                      .warm_step = candidate.member.warmup_step,
                                      .tags = s.tags,
                                      .zone = candidate.member.zone};
        return true;
    }
    return false;
}

void route_backends_warm(struct route_backend *b, unsigned n)
{
    enum { WEIGHT_MAX = 65535 };
    bool warms = false;
    int32_t max = 0;
    for (unsigned i = 0; i < n; i++) {
        warms = warms || b[i].warm_step < WARMUP_STEPS;
        max = b[i].full_weight > max ? b[i].full_weight : max;
    }
    const int32_t factor = max <= WEIGHT_MAX / WARMUP_STEPS ? 1 : WARMUP_STEPS;
    for (unsigned i = 0; warms && i < n && max <= INT32_MAX / WARMUP_STEPS; i++) {
        const int32_t weight = b[i].full_weight * (int32_t)b[i].warm_step / factor;
        b[i].weight = weight > 0 || b[i].full_weight <= 0 ? weight : 1;
    }
}

void route_backends_end(struct route_backends *b)
{
    reg_iter_end(&b->it);
}

unsigned route_backend_weight(const struct route_backend *b)
{
    return b->weight > 0 ? (unsigned)b->weight : 1;
}

struct selection_member route_backend_member(const struct route_backend *b)
{
    return (struct selection_member){b->tags, b->zone, MAX(b->full_weight, 1), b->warm_step};
}

void route_backends_select(const struct route_backend *list,
                           unsigned n,
                           const struct route_split *split,
                           struct slice zone,
                           struct selection *out)
{
    struct selector selector;
    selector_init(&selector, split, zone);
    for (unsigned i = 0; i < n; i++) {
        const struct selection_member member = route_backend_member(&list[i]);
        selector_add(&selector, &member);
    }
    selector_finish(&selector, out);
}
