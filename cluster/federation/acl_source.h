/* The primary datacenter's side of ACL replication, on one connection.
 *
 *     request ─► read barrier ─► compare ─► response
 *                                  ▲   └─ nothing differs: wait for a change
 *                                  └──────────────────────────────┘
 *
 * The barrier keeps a server that is behind from restoring a deleted token in the secondary. */
#ifndef CLUSTER_FEDERATION_ACL_SOURCE_H_
#define CLUSTER_FEDERATION_ACL_SOURCE_H_

#include "cluster/federation/federation.h"

/* The denials that refer to the token. Secondaries compare these texts, so they never change. */
#define ACL_SOURCE_UNKNOWN_TOKEN \
    "the primary datacenter does not know the replication token; correct acl.tokens.replication"
#define ACL_SOURCE_NO_PERMISSION "the replication token lacks the permission acl = \"write\""

struct acl_source;

/* Both pointers are borrowed. Returns NULL without memory. */
struct acl_source *acl_source_new(const struct federation_options *options,
                                  struct cluster_conn *conn);
/* Takes a request, which replaces the previous one. Returns 0, E_PROTO or E_NOMEM. */
int acl_source_on_call(struct acl_source *source, const struct agent_call *call);
/* Responds if the ACLs have changed. Call it before each wait of the loop. */
void acl_source_update(struct acl_source *source);
/* Ends a long wait. Call it once a second. */
void acl_source_tick(struct acl_source *source);
/* NULL is allowed. */
void acl_source_free(struct acl_source *source);

#endif
