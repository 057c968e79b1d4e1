/* The ACLs of a secondary datacenter, which replicates policies, roles and global tokens from the
 * primary datacenter. Call these functions inside a read transaction. */
#ifndef REGISTRY_ACL_ACL_REPLICA_H_
#define REGISTRY_ACL_ACL_REPLICA_H_

#include "registry/acl/acl_object.h"

/* Where the global ACL objects of a cluster come from. */
enum acl_origin {
    ACL_ORIGIN_NONE,   /* it was neither bootstrapped nor has it replicated */
    ACL_ORIGIN_OWN,    /* it was bootstrapped */
    ACL_ORIGIN_PRIMARY /* it has completed a replication */
};

/* The record "system" holds the origin: its name is that of the primary datacenter. */
enum acl_origin acl_origin(struct reg_reader *reader);
/* Likewise for the record @system. */
enum acl_origin acl_origin_of(const struct reg_acl *system);
/* Returns true if @object is a policy, a role or a global token. The primary owns these. */
bool acl_is_global(const struct reg_acl *object);
/* Writes the hash of the content of @a. It is equal on all servers of all datacenters. */
void acl_content_hash(const struct reg_acl *a, unsigned char hash[REG_ACL_HASH]);
/* Returns true if no token has changed since the bootstrap, and nothing was restored. Such a
 * cluster may be a rebuilt one that waits for its restore. */
bool acl_is_new(struct reg_reader *reader);
/* Returns the creation time of the anonymous token, or 0. Replication, restores and the migration
 * from Consul preserve it, so it is equal in all copies of one set of ACLs. */
int64_t acl_ancestry(struct reg_reader *reader);
/* Returns true if @secret belongs to a token that is valid only in this datacenter. */
bool acl_secret_is_local(struct reg_reader *reader, struct slice secret);
/* Finds the token of @secret, with whichever salt it was hashed. */
bool acl_find_by_secret(struct reg_reader *reader, struct slice secret, struct reg_acl *out);

#endif
