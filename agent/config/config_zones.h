/* The settings `locality` and `zone_subnets`. */
#ifndef AGENT_CONFIG_CONFIG_ZONES_H_
#define AGENT_CONFIG_CONFIG_ZONES_H_

#include "agent/settings/config.h"

/* Builds c->zones and c->locality_json. Returns E_INVAL with a message that names the entry of
 * zone_subnets, or E_NOMEM. */
int config_finish_zones(struct config *c, struct errmsg *e);

/* Returns locality.zone, or else the zone in node_meta, which a reload can change. */
struct slice config_agent_zone(const struct config *c);

#endif
