/* What a token grants: its links followed to policies, roles, identities and templates, into rules.
 *
 * Between reg_read_begin() and reg_read_end(). Links that lead nowhere, and what is for other
 * datacenters, count for nothing. */
#ifndef REGISTRY_ACL_GRANT_H_
#define REGISTRY_ACL_GRANT_H_

#include "registry/acl.h"
#include "registry/acl/acl_object.h"

/* Add the rules that @token grants in @datacenter. E_CORRUPT: a policy cannot be understood, @e
 * says which: nothing may be granted then, since it might deny. E_NOMEM. */
int acl_grant(struct reg_reader *rd,
              const struct reg_acl *token,
              struct slice datacenter,
              struct acl_rules *rules,
              struct errmsg *e);

enum acl_source_kind {
    ACL_SOURCE_POLICY,
    ACL_SOURCE_ROLE, /* has no rules itself; the sources of the role follow */
    ACL_SOURCE_SERVICE_IDENTITY,
    ACL_SOURCE_NODE_IDENTITY,
    ACL_SOURCE_TEMPLATE
};

/* One policy, role, identity or templated policy of a token. Slices are valid until reg_read_end().
 */
struct acl_source {
    enum acl_source_kind kind;
    struct slice name;               /* of the policy, role, service, node or template */
    struct slice policy;             /* name of the policy or template that supplies the rules */
    struct slice argument;           /* the Name variable of a templated policy */
    struct slice role;               /* the role that contains the source, or empty */
    struct reg_list datacenter_list; /* limits a policy */
    struct slice datacenters;        /* limits the other kinds; separated by commas */
    bool applies;                    /* false for other datacenters, and for an unknown template */
    unsigned end;                    /* the position after its last rule */
};

/* Works like acl_grant(), and appends a struct acl_source to @sources for each source, in the order
 * of the rules. @token may also be a role. If @rules is NULL, no policy is parsed. */
int acl_grant_sources(struct reg_reader *rd,
                      const struct reg_acl *token,
                      struct slice datacenter,
                      struct acl_rules *rules,
                      struct buf *sources,
                      struct errmsg *e);

static inline bool acl_is_expired(const struct reg_acl *token, int64_t now_ns)
{
    return token->expires_ns != 0 && token->expires_ns <= now_ns;
}

/* Compiles the rules of @token. The result denies everything if @token is NULL, has expired or has
 * an invalid policy. The caller frees it with acl_free(). Returns NULL without memory. */
struct acl *acl_of_token(struct reg_reader *rd,
                         const struct reg_acl *token,
                         struct slice datacenter,
                         bool allow,
                         int64_t now_ns);

/* The compiled rights of the token with this accessor; of one that is not there, does not count any
 * more at @now_ns or cannot be used: none at all. They are kept with the reader, since anybody may
 * run a query that has such a token: borrowed until the bracket ends. @datacenter and @allow, as
 * for acl_new(), are the same in each call. NULL without memory. */
const struct acl *acl_of_accessor(struct reg_reader *rd,
                                  struct slice accessor,
                                  struct slice datacenter,
                                  bool allow,
                                  int64_t now_ns);

/* Is @datacenter in the list of names with commas between them? An empty list is for all. */
bool acl_is_for(struct slice datacenters, struct slice datacenter);
/* Removes the first name from such a list. Returns false if the list is empty. */
bool acl_next_datacenter(struct slice *list, struct slice *datacenter);

#endif
