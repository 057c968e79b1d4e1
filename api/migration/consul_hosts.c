#include "api/migration/consul_hosts.h"

#include "registry/operator/migration.h"
#include "registry/query/members.h"

bool consul_hosts_has_agent(struct reg_reader *reader, struct slice node)
{
    struct reg_check health;
    return reg_check_find(reader, node, SLICE_LIT(REG_SERF_HEALTH), &health) &&
           health.origin != REG_ORIGIN_SYSTEM && reg_status_of(health.status) == REG_PASSING;
}

bool consul_hosts_is_server(struct reg_reader *reader, struct slice node)
{
    struct reg_migration_report report;
    reg_migration_get_report(reader, &report);
    return reg_list_has(migration_topology_of(&report).servers, node, true);
}

static bool hosts_has_services(struct reg_reader *reader, struct slice node)
{
    struct reg_iter all;
    struct reg_service service;
    reg_node_services(reader, &all, node);
    const bool found = reg_node_services_next(&all, &service);
    reg_iter_end(&all);
    return found;
}

void consul_hosts_count(struct reg_reader *reader, struct consul_hosts *out)
{
    struct reg_iter all;
    struct reg_node node;
    *out = (struct consul_hosts){.moved = 0};
    reg_nodes(reader, &all);
    while (reg_nodes_next(&all, &node)) {
        if (reg_node_is_client_agent(reader, node.name)) {
            out->moved++;
        } else if (!consul_hosts_has_agent(reader, node.name)) {
            continue;
        } else if (hosts_has_services(reader, node.name)) {
            if (out->remaining < CONSUL_HOSTS_LISTED) {
                out->examples[out->remaining] = node.name;
            }
            out->remaining++;
            out->server = consul_hosts_is_server(reader, node.name) ? node.name : out->server;
        } else if (!consul_hosts_is_server(reader, node.name)) {
            if (out->without_services < CONSUL_HOSTS_LISTED) {
                out->examples_without_services[out->without_services] = node.name;
            }
            out->without_services++;
        }
    }
    reg_iter_end(&all);
}
