/* Cluster-owned sessions: TTL sessions that do not depend on the server that accepted them.
 *
 * Such a session is listed on a server's node, but is not linked to that node's serfHealth check.
 * When the server fails, leaves or is renamed, the session moves to another node
 * (cluster_session_move.c).
 *
 * The session record has no field for this. Instead, node_checks is empty, and service_checks has
 * one more item after its (ID, namespace) pairs. Code that iterates over the pairs ignores that
 * item:
 *
 *     u8 flags | name of the node on which the session was created
 */
#ifndef REGISTRY_CLUSTER_SESSION_H_
#define REGISTRY_CLUSTER_SESSION_H_

#include "registry/acl.h"
#include "registry/model.h"

/* Makes @s cluster-owned. Its only node check, if any, must be the default one. The new lists point
 * into @storage, which must be empty. Returns 0, or E_NOMEM with @s unchanged. */
int reg_session_make_cluster_owned(struct reg_session *s, struct buf *storage);

/* Returns true if @s is cluster-owned. */
bool reg_session_is_cluster_owned(const struct reg_session *s);

/* Returns true if @s is cluster-owned and has no service checks, so any server can list it. A
 * session with service checks moves with their instance instead. */
bool reg_session_is_movable(const struct reg_session *s);

/* Returns true if @s is cluster-owned and was created with the default check. Responses then list
 * serfHealth, as Consul's do. */
bool reg_session_shows_default_check(const struct reg_session *s);

/* Returns true if @acl grants @access to @s. For a cluster-owned session, a rule for the node on
 * which it was created applies too, so a move never locks out its client. @acl may be NULL. */
bool reg_session_is_allowed(const struct acl *acl,
                            const struct reg_session *s,
                            enum acl_access access);

#endif
