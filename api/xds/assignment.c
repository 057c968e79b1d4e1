/* Each group of a split that has a share is a cluster. The clusters are numbered by falling share,
 * so the first one, which also serves without a split, keeps its connections when a canary starts
 * or ends. A cluster beyond the last group equals the first one. A client can therefore receive the
 * route and the assignments in any order, and no cluster is empty meanwhile.
 *
 * The weight of an endpoint is its portion of all calls, which combines the split, the registered
 * weight and the warm-up step. */
#include "api/xds/assignment.h"

#include "registry/ports.h"
#include "registry/query/visibility.h"
#include "registry/selection/last_resort.h"
#include "registry/zones/zone.h"

/* The weights of one priority add up to at most twice this, and clients reject a sum of 2^32. */
static const double weight_total = 1e8;

/* A client moves to the next tier by itself if no instance of a tier accepts connections. */
enum { TIER_SERVING, TIER_OTHER_ZONES, TIER_OTHER_GROUPS };

/* ---- reading ---- */

static struct xds_instance assignment_instance(const struct candidate *candidate,
                                               const struct reg_service *service,
                                               int32_t port)
{
    struct xds_instance instance = {.member = candidate->member, .port = (uint16_t)port};
    if (port > 0 && port <= UINT16_MAX &&
        ip_parse(candidate_address(candidate, service), &instance.ip)) {
        instance.ip = ip_unmap(instance.ip);
    }
    return instance;
}

/* Returns true if @service has the tag and the port of @target, and stores that port. */
static bool assignment_matches(const struct xds_target *target,
                               const struct reg_service *service,
                               int32_t *port)
{
    *port = service->port;
    return (target->tag.len == 0 || reg_list_has(service->tags, target->tag, true)) &&
           (target->port.len == 0 || reg_ports_find(service, target->port, port));
}

/* Adds @service if it belongs to the target. Returns false if memory is exhausted. */
static bool assignment_read_instance(struct xds_instances *out,
                                     struct candidate_reader *reader,
                                     const struct reg_service *service)
{
    struct candidate candidate;
    const bool is_passing = candidate_read(reader, service, true, &candidate);
    int32_t port;
    if (candidate.node == NULL || !assignment_matches(&out->target, service, &port)) {
        return true;
    }
    if (!route_split_bars(&out->split, service->tags)) {
        struct call_policy policy;
        (void)call_policy_read(service->meta, &policy); /* the registration has warned of faults */
        out->policy = out->n_registered++ == 0 ? policy : call_policy_combine(out->policy, policy);
    }
    if (!is_passing) {
        return true;
    }
    if (out->is_zone_aware) {
        candidate_read_zone(&candidate, service);
    }
    const struct xds_instance instance = assignment_instance(&candidate, service, port);
    if (instance.ip.len == 0 && out->n_unusable++ == 0) {
        out->unusable_id = service->id;
    }
    return vector_push(&out->list, &instance);
}

static bool assignment_is_hidden(struct reg_reader *rd, struct slice service)
{
    struct reg_iter instances;
    struct reg_service instance;
    reg_instances(rd, &instances, service);
    const bool has_visible = reg_instances_next(&instances, &instance);
    reg_iter_end(&instances);
    return !has_visible && reg_read_hid(rd);
}

bool xds_instances_read(struct xds_instances *out, struct reg_reader *rd, struct xds_target target)
{
    *out = (struct xds_instances){.target = target};
    if (target.service.len == 0) {
        return true;
    }
    if (target.tag.len == 0) {
        (void)route_split_find_for_lookups(rd, target.service, &out->split); /* or no groups */
    }
    out->is_zone_aware = zone_service_is_aware(rd, target.service);
    struct candidate_reader reader = {.rd = rd};
    struct reg_iter all;
    struct reg_service service;
    bool has_memory = true;
    last_resort_for_lookups(rd, target.service, &reader.last_resort);
    reg_instances(rd, &all, target.service);
    while (has_memory && reg_instances_next(&all, &service)) {
        has_memory = assignment_read_instance(out, &reader, &service);
    }
    reg_iter_end(&all);
    out->is_hidden = out->list.len == 0 && assignment_is_hidden(rd, target.service);
    out->is_filtered = out->list.len == 0 && reg_read_hid(rd);
    return has_memory;
}

void xds_instances_fini(struct xds_instances *instances)
{
    vector_fini(&instances->list);
}

/* ---- encoding ---- */

static struct selection assignment_select(const struct xds_instances *instances, struct slice zone)
{
    struct selector selector;
    struct selection selection;
    selector_init(&selector, &instances->split, zone);
    for (size_t i = 0; i < instances->list.len; i++) {
        const struct xds_instance *instance = &instances->list.items[i];
        if (instance->ip.len > 0) {
            selector_add(&selector, &instance->member);
        } else {
            selector_add_unusable(&selector, &instance->member);
        }
    }
    selector_finish(&selector, &selection);
    return selection;
}

void xds_instances_explain_split(const struct xds_instances *instances, struct buf *cause)
{
    const struct route_split *split = &instances->split;
    if (split->n_groups == 0) {
        return;
    }
    const struct selection selection = assignment_select(instances, slice_of(NULL, 0));
    for (size_t i = 0; i < instances->list.len; i++) {
        const unsigned group = route_split_group(split, instances->list.items[i].member.tags);
        if (group < split->n_groups && split->groups[group].percent > 0 &&
            selection.groups[group].share <= 0) {
            buf_printf(
                cause, ". The tag \"%s\" has %u%% of the split but no usable instance, so %s",
                split->groups[group].tag, split->groups[group].percent,
                selection_is_empty(&selection) ? "the calls fail" : "the other tags get its calls");
            return;
        }
    }
}

/* Sets the weights of the clusters in @route. Returns the group that @cluster serves. */
static unsigned assignment_rank_groups(const struct selection *selection,
                                       unsigned cluster,
                                       struct xds_route *route)
{
    const unsigned n_groups = selection->split->n_groups;
    unsigned served = n_groups;
    for (unsigned group = 0; group < n_groups; group++) {
        const double share = selection->groups[group].share;
        unsigned rank = 0;
        for (unsigned i = 0; i < n_groups; i++) {
            const double other = selection->groups[i].share;
            rank += other > share || (other >= share && i < group) ? 1 : 0;
        }
        route->weights[rank] = (uint32_t)(share * weight_total);
        if (share > 0 && (rank == cluster || (rank == 0 && served == n_groups))) {
            served = group;
        }
    }
    route->weights[0] = route->weights[1] > 0 ? route->weights[0] : 0;
    return served;
}

/* Stores the instances of the cluster for @group in @out, and returns their number. */
static size_t assignment_collect(const struct xds_instances *instances,
                                 const struct selection *selection,
                                 unsigned group,
                                 struct xds_endpoint *out)
{
    size_t count = 0;
    for (size_t i = 0; i < instances->list.len; i++) {
        const struct xds_instance *instance = &instances->list.items[i];
        const struct selection_place place = selection_place(selection, &instance->member);
        const unsigned own_tier = place.role == SELECTION_BACKUP ? TIER_OTHER_ZONES : TIER_SERVING;
        const uint32_t weight = (uint32_t)(place.portion * weight_total);
        if (instance->ip.len > 0 && place.portion > 0) {
            out[count++] =
                (struct xds_endpoint){.ip = instance->ip,
                                      .port = instance->port,
                                      .tier = place.group == group ? own_tier : TIER_OTHER_GROUPS,
                                      .weight = MAX(weight, 1)};
        }
    }
    return count;
}

static void assignment_add_failure(const struct xds_instances *instances, struct buf *out)
{
    const struct xds_target *target = &instances->target;
    struct buf reason = BUF_INIT;
    buf_printf(&reason, "no healthy instance of the service '%.*s'", SLICE_ARGS(target->service));
    if (target->tag.len > 0) {
        buf_printf(&reason, " with the tag '%.*s'", SLICE_ARGS(target->tag));
    }
    if (target->port.len > 0) {
        buf_printf(&reason, " with the port '%.*s'", SLICE_ARGS(target->port));
    }
    if (instances->n_unusable > 0) {
        buf_add_str(&reason, " has an IP address and a port");
    }
    xds_body_add_failure(out, buf_slice(&reason));
    buf_fini(&reason);
}

unsigned xds_instances_encode(const struct xds_instances *instances,
                              struct slice zone,
                              struct xds_localities *out,
                              struct xds_route *route)
{
    struct xds_endpoint *endpoints = reallocarray(NULL, instances->list.len + 1, sizeof *endpoints);
    if (endpoints == NULL) {
        out->body->failed = true;
        return 0;
    }
    const struct selection selection = assignment_select(instances, zone);
    *route = (struct xds_route){.policy = instances->policy};
    route->policy.retry_on = route->policy.retries > 0 ? route->policy.retry_on : 0;
    const unsigned group = assignment_rank_groups(&selection, instances->target.cluster, route);
    const size_t count = assignment_collect(instances, &selection, group, endpoints);
    const unsigned n_written = xds_localities_encode(out, endpoints, count);
    if (count == 0) {
        assignment_add_failure(instances, out->body);
        xds_localities_vacate(out, 0, 1);
    }
    free(endpoints);
    return n_written;
}
