/* A Locality is stored as the JSON text that the client sent, so its member names can have any
 * case, as Consul's decoder allows. */
#include "registry/zones/zone.h"

#include <stdint.h>

#include "base/text/json_reader.h"
#include "registry/query/visibility.h"

static struct slice zone_of_locality(struct slice locality)
{
    struct rj_value object;
    if (locality.len == 0 || !rj_parse(locality, &object) || object.type != RJ_OBJECT) {
        return slice_of(NULL, 0);
    }
    struct slice key;
    struct rj_value value;
    for (struct rj_iter it = rj_iter(&object); rj_next(&it, &key, &value);) {
        if (slice_ieq(key, SLICE_LIT("Zone")) && value.type == RJ_STRING) {
            return slice_of(value.raw.p + 1, value.raw.len - 2); /* without the quotes */
        }
    }
    return slice_of(NULL, 0);
}

struct slice zone_of_node(const struct reg_node *node)
{
    const struct slice zone = zone_of_locality(node->locality);
    return zone.len > 0 ? zone : reg_map_value(node->meta, "zone");
}

struct slice zone_of_instance(const struct reg_service *service, const struct reg_node *node)
{
    struct slice zone = zone_of_locality(service->locality);
    if (zone.len == 0 && service->origin != REG_ORIGIN_CLUSTER) {
        zone = zone_of_locality(node->locality);
    }
    if (zone.len == 0) {
        zone = reg_map_value(service->meta, "zone");
    }
    return zone.len > 0 ? zone : zone_of_node(node);
}

bool zone_instance_opts_in(const struct reg_service *service)
{
    return slice_is(reg_map_value(service->meta, ZONE_AWARE_KEY), "true");
}

enum zone_setting zone_service_setting(struct reg_reader *rd,
                                       struct slice service,
                                       size_t instances_max)
{
    struct reg_iter it;
    struct reg_service instance;
    enum zone_setting setting = ZONE_SETTING_OFF;
    reg_instances(rd, &it, service);
    for (size_t seen = 0; reg_instances_next_on_any_node(&it, &instance); seen++) {
        if (!zone_instance_opts_in(&instance)) {
            setting = ZONE_SETTING_OFF;
            break;
        }
        if (seen == instances_max) {
            setting = ZONE_SETTING_UNKNOWN;
            break;
        }
        setting = ZONE_SETTING_ON;
    }
    reg_iter_end(&it);
    return setting;
}

bool zone_service_is_aware(struct reg_reader *rd, struct slice service)
{
    return zone_service_setting(rd, service, SIZE_MAX) == ZONE_SETTING_ON;
}
