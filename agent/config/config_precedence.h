/* Decides which value applies if a setting is given more than once, under any of its names, and
 * warns about conflicts. Warnings never contain a secret. For this folder only. */
#ifndef AGENT_CONFIG_CONFIG_PRECEDENCE_H_
#define AGENT_CONFIG_CONFIG_PRECEDENCE_H_

#include "agent/config/config_load.h"

/* Stores @v as the value of the SETTING_USED key @k, unless an earlier value takes precedence.
 * Returns the errors of config_read_value() in both cases. */
int config_assign(const struct place *p, const struct setting_key *k, json_t *v);

/* Warns about different settings that conflict, or that Consul combines in another way. Call it
 * after the last source, before any value is normalized. */
void config_warn_of_conflicts(struct config *c);

#endif
