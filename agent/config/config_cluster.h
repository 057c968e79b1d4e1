/* The part of the configuration that says which cluster a server belongs to. For this folder and its
 * tests only. */
#ifndef AGENT_CONFIG_CONFIG_CLUSTER_H_
#define AGENT_CONFIG_CONFIG_CLUSTER_H_

#include "agent/settings/config.h"

/* Check how the cluster is to begin and whom to join, fill in c->join and c->expect, and note
 * warnings. E_INVAL: the combination makes no sense, in Consul's words; E_UNSUPPORTED: asked for
 * and not built. */
int config_finish_cluster(struct config *c, struct errmsg *e);

/* Is @address, an item of @key, something that a server can be reached at: a name, "name:port", an
 * IPv4 or IPv6 address, "[v6]:port", or a valid entry of transport/discovery/entry.h? E_INVAL;
 * E_UNSUPPORTED: a provider other than srv. @e contains no credential. */
int config_check_join(const char *key, const char *address, struct errmsg *e);

/* Returns true if the agent will run the command of an `exec=` join entry. */
bool config_join_runs_programs(const struct config *c);

/* Returns the IP address for other datacenters: advertise_addr_wan, or else @advertised. */
const char *config_wan_address(const struct config *c, const char *advertised);

#endif
