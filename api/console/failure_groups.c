/* The rules are in docs/guides/console.md. The cost is quadratic in the number of listed services,
 * which is limited, and does not depend on their size. */
#include "api/console/failure_groups.h"

#include "registry/zones/zone.h"

enum {
    SAMPLED_INSTANCES_MAX = 64, /* the records that are read for one service */
    HOST_SERVICES_MIN = 3,      /* with the same reason, if no check of the node fails */
};

struct placement {
    struct failure_group host;
    struct slice zone;
};

/* The failure of one service. */
struct failure {
    bool is_known; /* the service has a failing instance, and its record was found */
    struct placement place;
    bool fails_on_other_host; /* in the same zone */
    bool is_healthy_in_zone;
    bool is_healthy_in_other_zone;
};

static bool state_is_failing(enum reg_state state)
{
    return state == REG_IS_CRITICAL || state == REG_IS_AWAY;
}

static bool placement_read(struct api_req *r,
                           const struct health_service *service,
                           const struct health_instance *instance,
                           struct placement *out)
{
    struct reg_service record;
    struct reg_node node;
    const struct slice name = health_instance_node(service, instance);
    if (!reg_service_find(r->reader, name, health_instance_id(service, instance), &record) ||
        !reg_node_find(r->reader, name, &node)) {
        return false;
    }
    /* The node of a cluster-owned instance is only the server that runs its checks. */
    out->host = instance->cluster_owned && instance->state != REG_IS_AWAY
                    ? (struct failure_group){"address", record.address}
                    : (struct failure_group){"node", name};
    out->zone = zone_of_instance(&record, &node);
    return true;
}

static bool is_same_host(const struct placement *a, const struct placement *b)
{
    return strcmp(a->host.kind, b->host.kind) == 0 && slice_ieq(a->host.name, b->host.name);
}

static struct failure failure_read(struct api_req *r, const struct view *view)
{
    const struct health_service *service = view->service;
    struct failure out = {.is_known = state_is_failing(view->state)};
    out.is_known = out.is_known && placement_read(r, service, view->decisive, &out.place);
    const uint32_t step = service->n / SAMPLED_INSTANCES_MAX + 1;
    for (uint32_t i = 0; out.place.zone.len > 0 && i < service->n; i += step) {
        const struct health_instance *instance = &service->instances[i];
        struct placement place;
        if (!view_includes(r->acl, service, instance) ||
            !placement_read(r, service, instance, &place)) {
            continue;
        }
        const bool is_in_zone = slice_eq(place.zone, out.place.zone);
        if (reg_state_is_healthy(instance->state)) {
            *(is_in_zone ? &out.is_healthy_in_zone : &out.is_healthy_in_other_zone) = true;
        } else if (is_in_zone && state_is_failing(instance->state)) {
            out.fails_on_other_host |= !is_same_host(&place, &out.place);
        }
    }
    return out;
}

static bool zone_has_failed(const struct failure *all, uint32_t n, const struct placement *place)
{
    unsigned services = 0;
    bool has_several_hosts = false;
    bool other_zone_works = false;
    for (uint32_t i = 0; place->zone.len > 0 && i < n; i++) {
        if (!all[i].is_known || !slice_eq(all[i].place.zone, place->zone)) {
            continue;
        }
        if (all[i].is_healthy_in_zone) {
            return false;
        }
        services++;
        has_several_hosts |= all[i].fails_on_other_host || !is_same_host(&all[i].place, place);
        other_zone_works |= all[i].is_healthy_in_other_zone;
    }
    return services > 1 && has_several_hosts && other_zone_works;
}

/* Returns true if a check of the node itself supplies the reason of @view. */
static bool node_has_failed(struct api_req *r, const struct view *view, struct slice node)
{
    struct reg_condition condition;
    reg_node_condition(r->reader, node, &condition);
    return condition.state == view->state && condition.index <= view->decisive->index;
}

/* Returns the reason without its context, which can name a port: "connection refused". */
static struct slice root_reason(const struct view *view)
{
    const struct slice reason = view_reason(view);
    const char *colon = reason.len == 0 ? NULL : memrchr(reason.p, ':', reason.len);
    return colon == NULL ? reason : slice_from(reason, (size_t)(colon - reason.p));
}

static unsigned count_same_failures(const struct view *const *views,
                                    const struct failure *all,
                                    uint32_t n,
                                    uint32_t of)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < n; i++) {
        count += all[i].is_known && is_same_host(&all[i].place, &all[of].place) &&
                 slice_eq(root_reason(views[i]), root_reason(views[of]));
    }
    return count;
}

const struct failure_group *failure_groups_find(struct api_req *r,
                                                const struct view *const *views,
                                                uint32_t n)
{
    struct failure *all = api_alloc(r, (n + 1) * sizeof *all);
    struct failure_group *groups = api_alloc(r, (n + 1) * sizeof *groups);
    for (uint32_t i = 0; i < n; i++) {
        all[i] = failure_read(r, views[i]);
    }
    for (uint32_t i = 0; i < n; i++) {
        const struct placement *place = &all[i].place;
        if (!all[i].is_known) {
            continue;
        }
        const bool is_node = strcmp(place->host.kind, "node") == 0;
        if (zone_has_failed(all, n, place)) {
            groups[i] = (struct failure_group){"zone", place->zone};
        } else if ((is_node && node_has_failed(r, views[i], place->host.name)) ||
                   count_same_failures(views, all, n, i) >= HOST_SERVICES_MIN) {
            groups[i] = place->host;
        }
    }
    return groups;
}
