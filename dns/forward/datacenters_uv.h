/* The forwarders of one DNS instance to the other datacenters. Each is created on demand. */
#ifndef DNS_FORWARD_DATACENTERS_UV_H_
#define DNS_FORWARD_DATACENTERS_UV_H_

#include "dns/forward/forwarder_uv.h"
#include "registry/federation.h"

struct dns_datacenter;

/* Zero `first` and `count`, and set the other fields. */
struct dns_datacenters {
    uv_loop_t *loop;
    struct reg_federation *federation;
    struct dns_datacenter *first;
    unsigned count;
    void (*closed)(void *arg);
    void *arg;
};

/* Returns the forwarder to the datacenter @name, or NULL without memory or descriptors. */
struct dns_forwarder *dns_datacenters_get(struct dns_datacenters *all, struct slice name);
/* Frees the forwarders, and then calls @closed: inside this call if there are none. No query may be
 * waiting. */
void dns_datacenters_close(struct dns_datacenters *all, void (*closed)(void *arg), void *arg);

#endif
