/* This server's own entries in the catalog: its node, service "consul" and check serfHealth. */
#ifndef AGENT_OWN_ENTRIES_H_
#define AGENT_OWN_ENTRIES_H_

#include <stdint.h>

#include "agent/settings/config.h"
#include "base/err.h"
#include "registry/core/store.h"
#include "registry/port.h"

struct own_server {
    const struct config *config;
    const char *node_id;
    const char *address; /* advertised */
};

/* Appends the record of the node alone, which is the same on a client agent. */
void own_node_encode(const struct own_server *own, struct buf *out);

/* If the entries of @own differ from what the store holds, write them through the log and wait.
 * E_EXISTS and the like: the log refused them, @e says why. */
int own_entries_write(const struct own_server *own,
                      struct reg *store,
                      struct reg_proposer *proposer,
                      struct errmsg *e);

#endif
