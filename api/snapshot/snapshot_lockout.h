/* Detects a restore that would lock the operator out, because each token of the archive that has
 * acl:write was revoked or has expired. It runs on the restore's thread. */
#ifndef API_SNAPSHOT_SNAPSHOT_LOCKOUT_H_
#define API_SNAPSHOT_SNAPSHOT_LOCKOUT_H_

#include "base/hash_map.h"
#include "registry/acl/acl_object.h"

/* Zeroed at first. Its size is less than that of the archive's ACL objects. */
struct lockout {
    struct hash_map managers; /* the hashes of the IDs of the objects that have acl:write */
    struct buf roles;         /* the ID of a role and of one of its policies, for each link */
    struct buf revoked;       /* the IDs of the policies and roles of the revoked tokens */
    struct buf valid;         /* the same for the tokens that are valid after the restore */
};

/* Adds an ACL object of the archive, in any order. @is_revoked applies to a token. */
void lockout_add(struct lockout *lockout, const struct reg_acl *object, bool is_revoked);
/* Sets *@is_locked_out, and frees the memory of @lockout. Returns 0 or E_NOMEM. */
int lockout_end(struct lockout *lockout, bool *is_locked_out);

#endif
