/* Writes registrations from a Consul data directory to the agent's own node.
 *
 * The functions wait for their commands, like those of agent/reconciler/propose.h. */
#ifndef AGENT_IMPORT_CONSUL_REGISTER_H_
#define AGENT_IMPORT_CONSUL_REGISTER_H_

#include "agent/import/consul_dir.h"
#include "registry/core/reader.h"
#include "registry/port.h"

struct consul_target {
    struct slice node;
    struct reg_reader *reader;
    struct reg_proposer *proposer;
    bool scripts;     /* enable_script_checks */
    bool keep_tokens; /* a client agent needs the token of each registration */
};

/* Registers @registration with the TTL statuses of @dir. A check that the catalog already has keeps
 * its status, unless @dir has one.
 *
 * E_EXISTS: the agent already has a registration with this ID, which is kept. E_INVAL: the
 * registration was rejected. After any other error, the call can be repeated. */
int consul_register(const struct consul_target *target,
                    const struct consul_dir *dir,
                    const struct consul_registration *registration,
                    struct errmsg *e);

/* Applies the statuses in @dir to the TTL checks that configuration files define. */
int consul_register_file_statuses(const struct consul_target *target,
                                  const struct consul_dir *dir,
                                  struct errmsg *e);

#endif
