/* The settings `locality` and `zone_subnets`. */
#ifndef AGENT_CONFIG_CONFIG_ZONES_H_
#define AGENT_CONFIG_CONFIG_ZONES_H_

#include "agent/settings/config.h"

/* Builds c->zones and c->locality_json. Returns E_INVAL with a message that names the entry of
 * zone_subnets, or E_NOMEM. */
int config_finish_zones(struct config *c, struct errmsg *e);

#endif
