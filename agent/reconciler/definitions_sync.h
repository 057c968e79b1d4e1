/* Brings this node's services and checks in line with what the configuration files define.
 *
 * Records made here are of origin REG_ORIGIN_FILE. What a file defines wins over a registration
 * with the same id; what no file defines any more is deregistered; what came through the API stays.
 * A check that exists keeps its status. */
#ifndef AGENT_DEFINITIONS_SYNC_H_
#define AGENT_DEFINITIONS_SYNC_H_

#include "agent/config/definitions.h"
#include "agent/settings/config.h"
#include "registry/core/store.h"
#include "registry/port.h"

/* Write through the log what differs, one command for each definition, and wait. @c is finished.
 * A rejected definition does not stop the others. Returns the first error, which @e explains.
 * @written is NULL, or has a flag for each definition: a retry skips those that an earlier call has
 * set. */
int definitions_sync(const struct config *c,
                     const char *node,
                     struct reg *store,
                     struct reg_proposer *proposer,
                     bool *written,
                     struct errmsg *e);

#endif
