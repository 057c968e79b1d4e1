/* The services that a token stands for: its service identities and its templated policies
 * builtin/service, including those of its roles. A limit to some datacenters restricts the
 * permissions of an identity, and does not change whose token it is.
 *
 * Call these functions inside a read transaction. Names are valid until it ends. */
#ifndef REGISTRY_ACL_ACL_IDENTITY_H_
#define REGISTRY_ACL_ACL_IDENTITY_H_

#include "registry/acl/acl_object.h"

struct acl_identities {
    struct slice first; /* empty if there is none */
    bool has_several;   /* another one has a different name */
};

/* Returns the identities of @token for which @accept(@arg, name) is true. @accept may be NULL. */
struct acl_identities acl_identities_of(struct reg_reader *rd,
                                        const struct reg_acl *token,
                                        bool (*accept)(void *arg, struct slice name),
                                        void *arg);

/* Returns the only identity of @token, or an empty slice if it has none or several. */
struct slice acl_sole_identity(struct reg_reader *rd, const struct reg_acl *token);

#endif
