/* Deletions that apply to one datacenter only: a REG_ACL_DELETE whose object has `local` set.
 *
 * - For an auth method, it keeps the global tokens, which belong to a method of the primary.
 * - For a policy, role or global token, it deletes a secondary's copy after the primary has deleted
 *   the original. It also stores a tombstone, because a replication round that is in flight may
 *   still contain the object. `reset` of a REG_ACL_REPLICATE is therefore the registry index at
 *   which its round began. */
#ifndef REGISTRY_ACL_ACL_LOCAL_DELETION_H_
#define REGISTRY_ACL_ACL_LOCAL_DELETION_H_

#include "registry/acl/acl_object.h"

/* Only the state machine calls these functions. */

/* Stores the tombstone of @object, which need not exist. */
void acl_tombstone_put(struct reg *r, const struct reg_acl *object);
/* Returns true if the object of the REG_ACL_REPLICATE @op was deleted after its round began. */
bool acl_tombstone_is_newer(struct reg *r, const struct reg_acl_op *op);

#endif
