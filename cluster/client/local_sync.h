/* The local node's registrations: it accepts them, stores them, and keeps the catalog in line.
 *
 * All functions run on the connection thread, except those of the two ports. */
#ifndef CLUSTER_CLIENT_LOCAL_SYNC_H_
#define CLUSTER_CLIENT_LOCAL_SYNC_H_

#include <uv.h>

#include "cluster/client/server_link.h"
#include "registry/acl/acl_config.h"
#include "registry/cache/update.h"
#include "registry/core/store.h"

struct local_sync;
struct reg_ttl_port;

/* All pointers are borrowed until local_sync_free(). */
struct local_sync_options {
    uv_loop_t *loop;
    struct reg *store; /* after reg_cache_init() */
    struct server_link *link;
    const char *node;
    const char *node_id;
    const char *data_dir;   /* holds local-state.bin */
    struct acl_config *acl; /* the agent's own tokens; may be NULL */
};

/* Loads the local state, and rebuilds the local node's records from it. Call it before the loop and
 * the probe thread run. On an error, @e names the file and the fix. */
int local_sync_new(struct local_sync **out,
                   const struct local_sync_options *options,
                   struct errmsg *e);
/* Responds to all proposals, saves the local state, and closes the handles. This finishes while
 * the loop runs to its end. */
void local_sync_stop(struct local_sync *sync);
/* Frees @sync after the loop has ended. NULL is allowed. */
void local_sync_free(struct local_sync *sync);

/* Returns the proposer for the HTTP API, the probe thread and configuration files. It accepts only
 * commands for the local node, and its status always allows heartbeats. */
struct reg_proposer *local_sync_proposer(struct local_sync *sync);
struct reg_ttl_port *local_sync_ttl_port(struct local_sync *sync);

/* Begins a comparison. Call it after WELCOME, before the first update. */
void local_sync_connect(struct local_sync *sync, const struct agent_welcome *welcome);
void local_sync_on_update(struct local_sync *sync, const struct reg_update *update);
/* Without a leader, proposals are answered without waiting for the servers. */
void local_sync_set_leader(struct local_sync *sync, bool has_leader);
/* Sets the servers' agent_failure_timeout. A shorter pause does not reset any check. */
void local_sync_set_failure_timeout(struct local_sync *sync, uint32_t timeout_ms);
/* Retries rejected commands and checks the stored tokens at once. Call it after one of the agent's
 * own tokens has changed. */
void local_sync_tokens_changed(struct local_sync *sync);
/* Returns true once the differences that were found on this connection have been sent and
 * answered. */
bool local_sync_ready(const struct local_sync *sync);
void local_sync_disconnect(struct local_sync *sync);

#endif
