#include "dns/forward/datacenters_uv.h"

#include <stdlib.h>
#include <string.h>

/* Forwarders to removed datacenters stay, so the limit is above that of the federation. */
enum { FORWARDERS_MAX = 4 * REG_DATACENTERS_MAX };

struct dns_datacenter {
    struct dns_datacenter *next;
    struct dns_forwarder *forwarder;
    char name[REG_DATACENTER_SIZE];
};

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
    struct tunnel_source source = {.federation = all->federation};
    *datacenter = (struct dns_datacenter){.next = all->first};
    memcpy(datacenter->name, name.p, name.len);
    memcpy(source.datacenter.name, name.p, name.len);
    datacenter->forwarder = dns_forwarder_new(all->loop, &source, NULL);
    if (datacenter->forwarder == NULL) {
        free(datacenter);
        return NULL;
    }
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
