/* The thread that performs the steps of a live migration while this server leads. */
#ifndef AGENT_MIGRATION_MIGRATOR_H_
#define AGENT_MIGRATION_MIGRATOR_H_

#include "registry/acl/acl_config.h"
#include "registry/port.h"
#include "registry/store.h"

/* Everything is borrowed until migrator_stop(). */
struct migrator_options {
    const char *node;
    const char *datacenter;
    struct reg *store;
    struct reg_proposer *proposer;
    const struct acl_config *acl; /* NULL: ACLs are disabled */
    struct acl_sealer sealer;     /* opens the token for Consul */
    uint64_t state_max;           /* limits.state_max_size */
};

struct migrator;

int migrator_start(struct migrator **out, const struct migrator_options *options, struct errmsg *e);
/* Waits for the current request to Consul, and frees @migrator. NULL is allowed. */
void migrator_stop(struct migrator *migrator);

#endif
