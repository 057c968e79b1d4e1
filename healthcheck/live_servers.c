/* The catalog is the source, so all servers compute the same list from the same index. */
#include "healthcheck/live_servers.h"

void hc_servers_list(struct reg_reader *reader, struct hc_servers *out)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_check health;
    out->n = 0;
    reg_instances(reader, &it, SLICE_LIT("consul"));
    while (out->n < HC_SERVERS_MAX && reg_instances_next(&it, &service)) {
        if (service.origin == REG_ORIGIN_SYSTEM &&
            reg_check_find(reader, service.node, SLICE_LIT("serfHealth"), &health) &&
            reg_status_of(health.status) == REG_PASSING) {
            out->names[out->n++] = service.node;
        }
    }
    reg_iter_end(&it);
}
