/* Serving instances get the priority 0 and backups the priority 1, so a client leaves its zone by
 * itself if no instance there accepts connections. The weight of an endpoint is its portion of all
 * calls, which combines the split, the registered weight and the warm-up step.
 *
 * The endpoints are sorted by a hash of their address. Equal addresses are then adjacent, all
 * agents write the same bytes, and any prefix is a fair sample. */
#include "api/xds/assignment.h"

#include "api/xds/resources.h"
#include "base/clock.h"
#include "registry/core/age.h"
#include "registry/history/changelog.h"
#include "registry/ports.h"
#include "registry/query/visibility.h"
#include "registry/selection/last_resort.h"
#include "registry/zones/zone.h"

/* It limits the time that one source takes from the other sources of its thread. */
enum { HISTORY_CHANGES_MAX = 2048 };

/* The weights of one priority add up to about this, and clients reject a sum of 2^32. */
static const double weight_total = 1e8;

struct endpoint {
    struct xds_address address;
    unsigned priority;
    double portion;
};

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

/* Returns false if memory is exhausted. An unusable instance is skipped. */
static bool assignment_add_address(struct xds_addresses *out, const struct xds_instance *instance)
{
    const struct xds_address address = xds_address_of(instance->ip, instance->port);
    return instance->ip.len == 0 || vector_push(&out->list, &address);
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
    if (is_passing && out->is_zone_aware) {
        candidate_read_zone(&candidate, service);
    }
    const struct xds_instance instance = assignment_instance(&candidate, service, port);
    if (!is_passing) {
        return assignment_add_address(&out->former, &instance);
    }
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

/* Adds the address that @service had in the reader's state. Returns false without memory. */
static bool assignment_read_former(struct xds_instances *out,
                                   struct reg_reader *rd,
                                   const struct reg_service *service)
{
    struct candidate_reader reader = {.rd = rd};
    struct candidate candidate;
    int32_t port;
    (void)candidate_read(&reader, service, true, &candidate); /* its health does not matter */
    if (candidate.node == NULL || !slice_ieq(service->name, out->target.service) ||
        !assignment_matches(&out->target, service, &port)) {
        return true;
    }
    const struct xds_instance instance = assignment_instance(&candidate, service, port);
    return assignment_add_address(&out->former, &instance);
}

bool xds_instances_read_history(struct xds_instances *out, struct reg_reader *rd)
{
    struct reg_history history;
    reg_history(rd, &history);
    if (history.from_index == 0 || out->target.service.len == 0) {
        return true;
    }
    /* With an ACL filter or a filter of kinds, the iterator would skip changes without a limit. */
    const struct acl *acl = reg_read_as(rd, NULL);
    const uint64_t start =
        reg_index_before(rd, XDS_DEPARTURE_RETENTION_S * INT64_C(1000), clock_wall_ns());
    struct reg_changelog *log = reg_changelog_backward(rd, UINT64_MAX);
    struct reg_change change;
    bool has_memory = true;
    reg_changelog_filter_after(log, start);
    reg_changelog_filter_service(log, out->target.service, false);
    for (int i = 0; has_memory && i < HISTORY_CHANGES_MAX && reg_changelog_next(log, &change);
         i++) {
        const struct reg_service *before = &change.before.service;
        if (change.kind == REG_KIND_SERVICE && change.existed &&
            reg_instance_is_visible(acl, before->name, before->node)) {
            reg_changelog_read_before(log);
            has_memory = assignment_read_former(out, rd, before);
        }
    }
    reg_changelog_end(log);
    (void)reg_read_as(rd, acl);
    return has_memory;
}

void xds_instances_fini(struct xds_instances *instances)
{
    vector_fini(&instances->list);
    vector_fini(&instances->former.list);
}

bool xds_instances_note_departures(const struct xds_instances *instances,
                                   struct xds_departures *departures,
                                   uint64_t now_s)
{
    struct xds_addresses passing = {0};
    for (size_t i = 0; i < instances->list.len; i++) {
        if (!assignment_add_address(&passing, &instances->list.items[i])) {
            vector_fini(&passing.list);
            return false;
        }
    }
    return xds_departures_update(departures, &passing, &instances->former, now_s);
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

/* Stores the instances that get calls in @out, and returns their number. */
static size_t assignment_collect(const struct xds_instances *instances,
                                 struct slice zone,
                                 struct endpoint *out)
{
    const struct selection selection = assignment_select(instances, zone);
    size_t count = 0;
    for (size_t i = 0; i < instances->list.len; i++) {
        const struct xds_instance *instance = &instances->list.items[i];
        const struct selection_place place = selection_place(&selection, &instance->member);
        if (instance->ip.len > 0 && place.portion > 0) {
            out[count++] =
                (struct endpoint){.address = xds_address_of(instance->ip, instance->port),
                                  .priority = place.role == SELECTION_BACKUP,
                                  .portion = place.portion};
        }
    }
    return count;
}

static int endpoint_order(const void *left, const void *right)
{
    const struct endpoint *a = left;
    const struct endpoint *b = right;
    const int order = xds_address_compare(&a->address, &b->address);
    return order != 0 ? order : (int)a->priority - (int)b->priority;
}

/* Merges the sorted endpoints that have the same address. The higher priority takes precedence.
 * Returns the new count. */
static size_t assignment_merge(struct endpoint *endpoints, size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 ||
            xds_address_compare(&endpoints[kept - 1].address, &endpoints[i].address) != 0) {
            endpoints[kept++] = endpoints[i];
        } else if (endpoints[kept - 1].priority == endpoints[i].priority) {
            endpoints[kept - 1].portion += endpoints[i].portion;
        }
    }
    return kept;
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

static void assignment_vacate(const struct xds_address *address,
                              size_t index,
                              unsigned n_priorities,
                              struct buf *out)
{
    for (unsigned priority = 0; priority < n_priorities; priority++) {
        xds_body_add_vacancy(out, address, priority, (unsigned)index * n_priorities + priority);
    }
}

/* Adds vacancies for the recent departures, and for passing addresses that are not among the
 * sorted @endpoints, such as those with 0% of a split. A client may have had them in any priority.
 * No priority is added for them: C-core would fail over to it while it connects, and fail calls. */
static void assignment_add_vacancies(const struct xds_departures *departures,
                                     const struct endpoint *endpoints,
                                     size_t count,
                                     unsigned n_priorities,
                                     struct buf *out)
{
    for (size_t i = 0; i < departures->recent.len; i++) {
        assignment_vacate(&departures->recent.items[i].address, i, n_priorities, out);
    }
    size_t next = 0;
    size_t n_unselected = 0;
    for (size_t i = 0; i < departures->passing.list.len && n_unselected < XDS_DEPARTURES_MAX; i++) {
        const struct xds_address *address = &departures->passing.list.items[i];
        if (next < count && xds_address_compare(address, &endpoints[next].address) == 0) {
            next++;
        } else {
            assignment_vacate(address, departures->recent.len + n_unselected, n_priorities, out);
            n_unselected++;
        }
    }
}

unsigned xds_instances_encode(const struct xds_instances *instances,
                              const struct xds_departures *departures,
                              struct slice zone,
                              struct buf *out,
                              struct buf *vacancies)
{
    struct endpoint *endpoints = reallocarray(NULL, instances->list.len + 1, sizeof *endpoints);
    if (endpoints == NULL) {
        out->failed = true;
        return 0;
    }
    size_t count = assignment_collect(instances, zone, endpoints);
    qsort(endpoints, count, sizeof *endpoints, endpoint_order);
    count = assignment_merge(endpoints, count);
    const size_t sample = MIN(count, (size_t)XDS_ENDPOINTS_MAX);
    unsigned first_priority = 1; /* a sample can lack the serving instances */
    for (size_t i = 0; i < sample; i++) {
        first_priority = MIN(first_priority, endpoints[i].priority);
    }
    unsigned n_priorities = 1;
    for (size_t i = 0; i < sample; i++) {
        const struct endpoint *endpoint = &endpoints[i];
        const uint32_t weight = (uint32_t)(endpoint->portion * weight_total);
        const unsigned priority = endpoint->priority - first_priority;
        xds_body_add_endpoint(out, endpoint->address.ip, endpoint->address.port, MAX(weight, 1),
                              priority);
        n_priorities = MAX(n_priorities, priority + 1);
    }
    if (count == 0) {
        assignment_add_failure(instances, out);
    }
    assignment_add_vacancies(departures, endpoints, sample, n_priorities, vacancies);
    free(endpoints);
    return (unsigned)sample;
}
