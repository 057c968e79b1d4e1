/* The thread that performs the steps of a live migration while this server leads. */
#ifndef AGENT_MIGRATION_MIGRATOR_H_
#define AGENT_MIGRATION_MIGRATOR_H_

#include <stdatomic.h>

#include "registry/acl/acl_config.h"
#include "registry/core/store.h"
#include "registry/federation.h"
#include "registry/port.h"
#include "registry/query/members.h"

/* Everything is borrowed until migrator_stop(). */
struct migrator_options {
    const char *node;
    const char *datacenter;
    const char *primary_datacenter;    /* NULL: this one */
    struct reg_federation *federation; /* may be NULL */
    struct reg_members *members;
    struct reg *store;
    struct reg_proposer *proposer;
    const struct acl_config *acl; /* NULL: ACLs are disabled */
    struct acl_sealer sealer;     /* opens the token for Consul */
    uint64_t state_max;           /* limits.state_max_size */
    atomic_uint *consul_server;   /* see api_server.consul_server */
};

struct migrator;

int migrator_start(struct migrator **out, const struct migrator_options *options, struct errmsg *e);
/* Waits for the current request to Consul, and frees @migrator. NULL is allowed. */
void migrator_stop(struct migrator *migrator);

#endif
