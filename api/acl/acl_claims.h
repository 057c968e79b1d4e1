/* For api/acl/acl_login.c: what an auth method says of whoever logs in, as binding rules see it.
 *
 * jwt: value.NAME and list.NAME, for the claims that ClaimMappings and ListClaimMappings name.
 * kubernetes: serviceaccount.namespace, .name, .uid. */
#ifndef API_ACL_ACL_CLAIMS_H_
#define API_ACL_ACL_CLAIMS_H_

#include <jansson.h>

#include "api/json/filter/filter.h"
#include "registry/acl/acl_object.h"

enum { CLAIM_LISTS_MAX = 32 };

struct acl_claims {
    struct filter_type type; /* for selectors: filter_parse(), filter_match() with this struct */
    struct reg_list value;   /* name, value, ... */
    struct reg_list lists[CLAIM_LISTS_MAX];
    struct slice account[3]; /* namespace, name, uid */
};

/* What @method (with its @config) makes of @claims, or, if that is NULL, only the type. All lives
 * in the memory of @m. E_INVAL: too many lists, or a claim that is needed is missing. */
int acl_claims_take(const struct decode_memory *m,
                    const struct reg_acl *method,
                    const json_t *config,
                    const json_t *claims,
                    struct acl_claims *out,
                    struct errmsg *e);

/* Append @template with each ${value.NAME} or ${serviceaccount.NAME} replaced, in lower case.
 * E_INVAL: there is one that means nothing; E_TOOBIG: over REG_NAME_MAX bytes, as no name is. With
 * @check only that is found out, and "any" stands for each. */
int acl_claims_fill(const struct acl_claims *c, struct slice template, bool check, struct buf *out);

/* Append the name of a token that a login at @method makes: its TokenNameFormat, in which there are
 * also ${auth_method_type} and ${auth_method_name}; without one both of these. Claims keep their
 * letters, and one that is missing is empty. Errors and @check: as above. */
int acl_claims_name(const struct acl_claims *c,
                    const struct reg_acl *method,
                    bool check,
                    struct buf *out);

#endif
