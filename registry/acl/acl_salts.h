/* The salts of a cluster's token hashes.
 *
 * A new token is hashed with the current salt. A secondary datacenter adopts the primary's salt as
 * its current one. A hash cannot be converted without the secret, so the secondary keeps its
 * earlier salts too, and a lookup tries each of them. */
#ifndef REGISTRY_ACL_ACL_SALTS_H_
#define REGISTRY_ACL_ACL_SALTS_H_

#include "registry/acl/acl_object.h"

enum { ACL_SALTS_MAX = 16 };

/* The current salt is the first one, and the oldest is the last. Unused entries are zero. */
struct acl_salts {
    unsigned count;
    char salt[ACL_SALTS_MAX][REG_ACL_SALT];
};

/* Appends the salts of the record @system that @salts lacks, as far as they fit. */
void acl_salts_add(struct acl_salts *salts, const struct reg_acl *system);
/* Makes the record @system point to @salts, which must not be empty. */
void acl_salts_assign(const struct acl_salts *salts, struct reg_acl *system);
/* Copies the stored salts. There are none until a leader has initialized the ACLs. Call it inside a
 * read transaction. */
void acl_salts_read(struct reg_reader *reader, struct acl_salts *out);
/* Returns the salt at @position, which is below ACL_SALTS_MAX. */
struct slice acl_salts_get(const struct acl_salts *salts, unsigned position);

#endif
