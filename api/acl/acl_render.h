/* The tables of the ACL objects. Together they have a row for every member of struct reg_acl. */
#ifndef API_ACL_ACL_RENDER_H_
#define API_ACL_ACL_RENDER_H_

#include "api/json/schema.h"
#include "registry/acl/acl_replica.h"

struct acl_object {
    struct reg_acl stored;
    struct slice secret;          /* of a token */
    struct slice hash;            /* of the content, without the indexes */
    struct reg_list policy_links; /* the ID and the current name of each policy that exists */
    struct reg_list role_links;
};

/* Returns the table for a struct acl_object of @kind, or NULL if Consul has no such objects. */
const struct schema_field *acl_schema_of(enum reg_acl_kind kind);

#endif
