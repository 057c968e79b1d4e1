/* `rollcall agent -from-consul`: the import of a Consul agent's data directory.
 *
 * A complete import creates the file consul-imported in the agent's own data directory, with the
 * fingerprint of Consul's files. While that file exists, nothing is imported, so a deregistered
 * service stays deregistered after a restart. An interrupted import continues at the next start.
 *
 * If Consul's agent has run on the host since a client agent stopped, the host moves again: a new
 * import replaces all registrations of the client agent. */
#ifndef AGENT_IMPORT_FROM_CONSUL_H_
#define AGENT_IMPORT_FROM_CONSUL_H_

#include "agent/settings/config.h"
#include "registry/core/store.h"
#include "registry/port.h"

struct from_consul;

/* Reads the directory @source, and copies its tokens to @data_dir. All arguments are borrowed until
 * from_consul_free(). *@out is NULL if the earlier import is still current. */
int from_consul_open(struct from_consul **out,
                     const char *source,
                     const struct config *config,
                     const char *data_dir,
                     struct errmsg *e);
void from_consul_free(struct from_consul *import);

/* Returns the node ID that the agent must adopt, or NULL. */
const char *from_consul_node_id(const struct from_consul *import);

/* Registers at most @limit services and checks on the agent's node, and logs the outcome. After an
 * error, the next call continues at the same registration. When the import is complete and the
 * agent has claimed its node, one call warns of the node's records that were not replaced. Call it
 * periodically, from one thread at a time. */
void from_consul_step(struct from_consul *import,
                      struct reg *store,
                      struct reg_proposer *proposer,
                      size_t limit);

/* Logs a warning if @data_dir has Consul registrations that were not imported. */
void from_consul_warn_if_needed(const char *data_dir);

#endif
