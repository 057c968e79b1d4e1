/* The servers that are asked for names outside of the domain. For this folder and its tests
 * only. */
#ifndef AGENT_CONFIG_CONFIG_RECURSORS_H_
#define AGENT_CONFIG_CONFIG_RECURSORS_H_

#include <netinet/in.h>

#include "agent/settings/config.h"

/* The first address of @host as text. False: it is not known. May take some seconds. */
typedef bool config_lookup_fn(const char *host, char address[INET6_ADDRSTRLEN]);

/* Make c->dns.recursors a list of addresses, each of them once: templates are filled in, names
 * looked up by @look. A name that is not found is left out with a warning. E_INVAL: @e names what
 * is neither; E_NOMEM. */
int config_expand_recursors(struct config *c, config_lookup_fn *look, struct errmsg *e);

/* The same with the system's resolver; then all that belongs to them is checked. */
int config_finish_recursors(struct config *c, struct errmsg *e);

#endif
