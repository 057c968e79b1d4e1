/* A snapshot keeps the instances of a service in the order of the store, so the join is a merge. */
#include "api/console/placed_instances.h"

#include "base/net/host.h"
#include "registry/catalog/service_names.h"
#include "registry/zones/zone.h"

/* @node caches the node of the previous call. */
static struct placement placement_of(struct reg_reader *rd,
                                     const struct reg_service *record,
                                     struct reg_node *node)
{
    static const struct reg_node no_node;
    if (record->origin == REG_ORIGIN_CLUSTER) {
        return (struct placement){true, host_of(record->address),
                                  zone_of_instance(record, &no_node)};
    }
    if (!slice_eq(node->name, record->node) && !reg_node_find(rd, record->node, node)) {
        *node = no_node; /* the node is being deleted */
    }
    return (struct placement){false, record->node, zone_of_instance(record, node)};
}

bool placement_read(struct reg_reader *rd,
                    const struct health_service *service,
                    const struct health_instance *instance,
                    struct placement *out)
{
    struct reg_service record;
    struct reg_node node = {0};
    if (!reg_service_find(rd, health_instance_node(service, instance),
                          health_instance_id(service, instance), &record)) {
        return false;
    }
    *out = placement_of(rd, &record, &node);
    return true;
}

void placed_instances_begin(struct placed_instances *it,
                            struct reg_reader *rd,
                            const struct health_service *service)
{
    it->rd = rd;
    it->service = service;
    it->next = 0;
    it->node = (struct reg_node){0};
    reg_instances_keyed(rd, &it->records, service->key);
}

bool placed_instances_next(struct placed_instances *it, struct placed_instance *out)
{
    struct reg_service record;
    if (!reg_instances_next(&it->records, &record)) {
        return false;
    }
    const uint64_t hash = health_instance_hash(record.node, record.id);
    while (it->next < it->service->n) {
        const struct health_instance *health = &it->service->instances[it->next++];
        if (health->hash == hash) { /* the ACLs hide the skipped instances */
            *out = (struct placed_instance){health, placement_of(it->rd, &record, &it->node)};
            return true;
        }
    }
    return false;
}

void placed_instances_end(struct placed_instances *it)
{
    reg_iter_end(&it->records);
}
