/* What a configuration leaves open, in sentences for its owner. Looks at the modes of key files. */
#ifndef AGENT_CONFIG_CONFIG_EXPOSED_H_
#define AGENT_CONFIG_CONFIG_EXPOSED_H_

#include "agent/settings/config.h"

enum { EXPOSED_MAX = 8 };

/* Fill in @out, and return how many there are. @c is finished. */
unsigned config_exposed(const struct config *c, const char *out[EXPOSED_MAX]);
/* Returns the warning that applies to a server once client agents connect to it, or NULL. */
const char *config_exposed_to_agents(const struct config *c);
/* Returns the reason why this server refuses all client agents, or NULL if it accepts them. */
const char *config_exposed_refusal_of_agents(const struct config *c);

#endif
