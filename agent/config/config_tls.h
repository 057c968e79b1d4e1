/* The part of the configuration that says how connections are encrypted: the stanza `tls`. */
#ifndef AGENT_CONFIG_CONFIG_TLS_H_
#define AGENT_CONFIG_CONFIG_TLS_H_

#include "agent/settings/config.h"

/* Fill in c->https and c->rpc from what was given, and check that it makes sense; node, datacenter
 * and domain are final. Reads none of the files that it names. E_INVAL: @e names the key. */
int config_finish_tls(struct config *c, struct errmsg *e);

/* Derives fresh->https and fresh->rpc again for a reload. They also depend on settings that need a
 * restart, such as `datacenter` and `server`, and this function reads those from @running. Returns
 * 0 or E_INVAL. */
int config_rederive_tls(struct config *fresh, const struct config *running, struct errmsg *e);

#endif
