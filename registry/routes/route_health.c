/* The checks of an instance are read only until one instance with the same routes passes. */
#include "registry/routes/route_health.h"

#include "registry/gc/live.h"
#include "registry/query/rows.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_publishers.h"

enum { COST_CHECKS_US = 4, INSTANCES_MAX = 65536 };

static void health_add_instance(struct route_target *to,
                                const struct reg_service *instance,
                                uint64_t hash,
                                struct hash_map *passing)
{
    to->cost_us += COST_CHECKS_US;
    if (rows_instance_passes(to->r, instance->node, instance->id)) {
        (void)hash_map_put(passing, hash, true); /* the caller checks for a failure */
    }
}

static void health_scan_index(struct route_target *to,
                              const struct instance_index *index,
                              struct hash_map *passing)
{
    for (size_t i = 0; i < index->rows.len; i++) {
        const uint64_t hash = index->rows.items[i].values[PUBLISHED_HASH];
        struct reg_service instance;
        if (hash_map_find(passing, hash) == NULL) {
            const struct slice record = instance_row_record(&index->rows.items[i], to->tx);
            stored_must(reg_service_decode(record, &instance), "service");
            health_add_instance(to, &instance, hash, passing);
        }
    }
}

static void health_scan_table(struct route_target *to,
                              struct slice prefix,
                              struct hash_map *passing)
{
    struct slice key;
    struct slice instance_key;
    struct live names = live_begin(to->tx, T_BY_NAME, prefix);
    bool more = live_seek(&names, prefix, &key, &instance_key);
    for (size_t i = 0; more && i < INSTANCES_MAX; i++) {
        struct slice record;
        struct reg_service instance;
        stored_must(tx_get(to->tx, T_SERVICES, instance_key, &record) ? 0 : E_CORRUPT, "index row");
        stored_must(reg_service_decode(record, &instance), "service");
        const uint64_t hash = route_published(&instance);
        if (hash_map_find(passing, hash) == NULL) {
            health_add_instance(to, &instance, hash, passing);
        }
        more = live_next(&names, &key, &instance_key);
    }
    live_end(&names);
}

void route_find_passing(struct route_target *to, struct slice name, struct hash_map *passing)
{
    struct key key;
    const struct slice prefix = key_set_prefix(&key, name);
    const struct instance_index *index = to->indexed ? route_publishers_find(to->r, prefix) : NULL;
    if (index != NULL) {
        health_scan_index(to, index, passing);
    } else {
        health_scan_table(to, prefix, passing);
    }
    stored_must(passing->failed ? E_NOMEM : 0, "routes");
}
