#include "registry/lookups/consumer_name.h"

#include <stdio.h>

#include "registry/acl/acl_identity.h"

enum { INSTANCES_MAX = 64 }; /* at one address; a host with more counts as shared */

/* The services that run at an address. */
struct consumer_host {
    struct slice services[INSTANCES_MAX]; /* a name can repeat */
    unsigned n_services;
    unsigned n_read;
    bool is_shared;
    bool is_truncated;
    struct slice node; /* empty if no node has the address */
};

/* Adds the instances of @it, and ends it. With @of_node, it skips those with their own address. */
static void consumer_add_instances(struct consumer_host *host, struct reg_iter *it, bool of_node)
{
    struct reg_service s;
    while (reg_instances_next(it, &s)) {
        if (host->n_read == INSTANCES_MAX) {
            host->is_shared = host->is_truncated = true;
            break;
        }
        host->n_read++;
        if (s.origin != REG_ORIGIN_SYSTEM && (!of_node || s.address.len == 0)) {
            host->services[host->n_services++] = s.name;
            host->is_shared = host->is_shared || !slice_ieq(host->services[0], s.name);
        }
    }
    reg_iter_end(it);
}

static void consumer_read_host(struct reg_reader *rd, struct ip ip, struct consumer_host *host)
{
    struct reg_iter it;
    struct reg_node node;
    reg_instances_at(rd, &it, ip.bytes, ip.len);
    consumer_add_instances(host, &it, false);
    reg_nodes_at(rd, &it, ip.bytes, ip.len);
    const bool has_node = reg_nodes_next(&it, &node);
    reg_iter_end(&it);
    if (has_node) {
        host->node = node.name;
        reg_node_services(rd, &it, node.name);
        consumer_add_instances(host, &it, true);
    }
}

static bool consumer_host_runs(void *arg, struct slice service)
{
    const struct consumer_host *host = arg;
    for (unsigned i = 0; i < host->n_services; i++) {
        if (slice_ieq(host->services[i], service)) {
            return true;
        }
    }
    return host->is_truncated;
}

/* Returns the client's address. A loopback address is replaced with that of the serving node,
 * unless the node has a loopback address too. */
static struct ip consumer_address(struct reg_reader *rd, const struct demand_read *read)
{
    const struct ip ip = ip_unmap(ip_from_bytes(read->address, DEMAND_ADDRESS));
    struct reg_node node;
    struct ip own;
    const bool is_local = ip_is_loopback(ip) && read->node != NULL &&
                          reg_node_find(rd, slice_str(read->node), &node) &&
                          ip_parse(node.address, &own) && !ip_is_loopback(own);
    return is_local ? ip_unmap(own) : ip;
}

/* Returns the client's service, or an empty slice. @token may be NULL. */
static struct slice consumer_service(struct reg_reader *rd,
                                     const struct reg_acl *token,
                                     struct consumer_host *host)
{
    struct acl_identities identities = {.has_several = false};
    if (token != NULL) {
        identities = acl_identities_of(rd, token, NULL, NULL);
    }
    if (identities.first.len == 0) {
        return host->n_services > 0 && !host->is_shared ? host->services[0] : slice_of(NULL, 0);
    }
    if (identities.has_several) {
        identities = acl_identities_of(rd, token, consumer_host_runs, host);
    }
    return identities.has_several ? slice_of(NULL, 0) : identities.first;
}

void consumer_name_find(struct reg_reader *rd,
                        const struct demand_read *read,
                        struct consumer_name *out)
{
    const struct ip ip = consumer_address(rd, read);
    const bool is_proxy = read->origin == DEMAND_FROM_PROXY;
    struct consumer_host host = {.n_services = 0};
    struct reg_acl token;
    char address[IP_TEXT_SIZE];
    const bool has_token = read->accessor != NULL && *read->accessor != '\0' &&
                           reg_acl_find(rd, REG_ACL_TOKEN, slice_str(read->accessor), &token);
    if (read->origin == DEMAND_FROM_CLIENT) {
        consumer_read_host(rd, ip, &host);
    }
    *out = (struct consumer_name){.by = DEMAND_BY_SERVICE};
    if (read->origin != DEMAND_FROM_DATACENTER) {
        out->name = consumer_service(rd, has_token ? &token : NULL, &host);
    }
    if (out->name.len > 0) {
        return;
    }
    if (is_proxy || host.is_shared || host.n_services > 0) {
        (void)ip_format(ip, out->unidentified);
    }
    if (has_token && token.description.len > 0) {
        out->by = DEMAND_BY_TOKEN;
        out->name = token.description;
    } else if (host.node.len > 0) {
        out->by = DEMAND_BY_NODE;
        out->name = host.node;
    } else {
        (void)snprintf(out->text, sizeof out->text, "%s%s", is_proxy ? DEMAND_UNKNOWN_VIA : "",
                       ip_format(ip, address));
        out->by = DEMAND_BY_ADDRESS;
        out->name = slice_str(out->text);
    }
}
