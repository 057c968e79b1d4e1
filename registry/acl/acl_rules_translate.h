/* Translates ACL rules from any spelling that Consul accepts into plain HCL.
 *
 * All releases must read stored rules alike, so acl_rules_parse() cannot learn new spellings.
 * Rules are translated before they are stored instead. The function is pure. */
#ifndef REGISTRY_ACL_ACL_RULES_TRANSLATE_H_
#define REGISTRY_ACL_ACL_RULES_TRANSLATE_H_

#include "base/buf.h"

enum acl_rules_origin {
    /* A client writes the policy. "Read" always means "read". */
    ACL_RULES_WRITTEN,
    /* Consul has stored the policy, and its effect must not change. Consul ignores an access level
     * with capitals if the rule has no name, or if another rule has the same name. */
    ACL_RULES_IMPORTED
};

/* Appends the rules of @text to @out, without validating their access levels. Returns 0, E_INVAL or
 * E_NOMEM. */
int acl_rules_translate(struct slice text, enum acl_rules_origin origin, struct buf *out);

#endif
