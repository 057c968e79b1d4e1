/* What the agent says about itself: the figures of agent/self and `rollcall info`. */
#ifndef AGENT_STATS_H_
#define AGENT_STATS_H_

#include <stdbool.h>
#include <stdint.h>

#include "agent/settings/config.h"
#include "api/http/endpoint.h"
#include "cluster/client/client.h"
#include "raft/repl.h"
#include "registry/acl/acl_mode.h"
#include "registry/cluster.h"
#include "registry/core/store.h"
#include "registry/federation.h"

/* Where the figures come from; borrowed. */
struct stats {
    const struct config *config;
    const struct acl_config *acl; /* NULL: ACLs are off here */
    struct reg *store;
    struct repl *repl;             /* of a server */
    struct cluster_client *client; /* of a client agent */
    struct reg_federation *federation; /* may be NULL */
    struct reg_cluster *cluster;
    _Atomic int64_t stable_since_ns; /* wall clock: the last change of leadership */
};

/* How many servers are in @status, ourselves included. */
unsigned stats_count(const struct reg_cluster_view *v, enum reg_server_status status);

/* For struct api_server; @arg is a struct stats. Any thread. */
void stats_leadership(void *arg, bool *known, char address[128], uint64_t *last_contact_ms);
void stats_raft(void *arg, struct api_raft *out);
void stats_each(void *arg,
                void (*each)(void *to, const char *section, const char *key, const char *value),
                void *to);

#endif
