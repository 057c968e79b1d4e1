/* A forwarder expects the interface of a client agent, so each datacenter implements its two
 * functions for tunnels. */
#include "dns/forward/datacenters_uv.h"

#include <stdlib.h>
#include <string.h>

/* Forwarders to removed datacenters stay, so the limit is above that of the federation. */
enum { FORWARDERS_MAX = 4 * REG_DATACENTERS_MAX };

struct dns_datacenter {
    struct dns_datacenter *next;
    struct reg_client port;
    struct reg_federation *federation;
    struct dns_forwarder *forwarder;
    char name[REG_DATACENTER_SIZE];
};

static struct reg_client_status datacenter_status(struct reg_client *port)
{
    const struct dns_datacenter *datacenter = container_of(port, struct dns_datacenter, port);
    struct reg_datacenter state = {.generation = 0};
    /* An unknown datacenter is unreachable. */
    (void)datacenter->federation->find(datacenter->federation, slice_str(datacenter->name), &state);
    return (struct reg_client_status){.generation = state.generation};
}

static int datacenter_open_tunnel(struct reg_client *port, struct reg_tunnel_req *req)
{
    const struct dns_datacenter *datacenter = container_of(port, struct dns_datacenter, port);
    memcpy(req->datacenter, datacenter->name, sizeof req->datacenter);
    return datacenter->federation->open_tunnel(datacenter->federation, req);
}

struct dns_forwarder *dns_datacenters_get(struct dns_datacenters *all, struct slice name)
{
    struct dns_datacenter *datacenter;
    for (datacenter = all->first; datacenter != NULL; datacenter = datacenter->next) {
        if (slice_is(name, datacenter->name)) {
            return datacenter->forwarder;
        }
    }
    if (all->count == FORWARDERS_MAX || name.len >= sizeof datacenter->name) {
        return NULL;
    }
    datacenter = malloc(sizeof *datacenter);
    if (datacenter == NULL) {
        return NULL;
    }
    *datacenter = (struct dns_datacenter){
        .next = all->first,
        .port = {.status = datacenter_status, .open_tunnel = datacenter_open_tunnel},
        .federation = all->federation};
    memcpy(datacenter->name, name.p, name.len);
    datacenter->forwarder = dns_forwarder_new(all->loop, &datacenter->port, NULL);
    if (datacenter->forwarder == NULL) {
        free(datacenter);
        return NULL;
    }
    dns_forwarder_keep_open(datacenter->forwarder);
    all->first = datacenter;
    all->count++;
    return datacenter->forwarder;
}

static void datacenters_on_closed(void *arg)
{
    struct dns_datacenters *all = arg;
    struct dns_datacenter *closed = all->first;
    all->first = closed->next;
    free(closed);
    dns_datacenters_close(all, all->closed, all->arg);
}

void dns_datacenters_close(struct dns_datacenters *all, void (*closed)(void *arg), void *arg)
{
    all->closed = closed;
    all->arg = arg;
    if (all->first == NULL) {
        closed(arg);
    } else {
        dns_forwarder_close(all->first->forwarder, datacenters_on_closed, all);
    }
}
