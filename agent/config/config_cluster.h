/* The part of the configuration that says which cluster a server belongs to. For config*.c and its
 * tests only. */
#ifndef AGENT_CONFIG_CONFIG_CLUSTER_H_
#define AGENT_CONFIG_CONFIG_CLUSTER_H_

#include "agent/config/config.h"

/* Check how the cluster is to begin and whom to join, fill in c->join and c->expect, and note
 * warnings. E_INVAL: the combination makes no sense, in Consul's words; E_UNSUPPORTED: asked for
 * and not built. */
int config_finish_cluster(struct config *c, struct errmsg *e);

/* Is @address, an item of @key, something that a server can be reached at: a name, "name:port", an
 * IPv4 or IPv6 address, "[v6]:port"? E_INVAL; E_UNSUPPORTED: one of the ways to find servers that
 * are not built (providers of clouds, exec=, templates). */
int config_check_join(const char *key, const char *address, struct errmsg *e);

/* Returns the IP address for other datacenters: advertise_addr_wan, or else @advertised. */
const char *config_wan_address(const struct config *c, const char *advertised);

#endif
