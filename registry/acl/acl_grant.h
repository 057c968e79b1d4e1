/* What a token grants: its links followed to policies, roles, identities and templates, into rules.
 *
 * Between reg_read_begin() and reg_read_end(). Links that lead nowhere, and what is for other
 * datacenters, count for nothing. */
#ifndef REGISTRY_ACL_GRANT_H_
#define REGISTRY_ACL_GRANT_H_

#include "registry/acl/acl_object.h"

/* Add the rules that @token grants in @datacenter. E_CORRUPT: a policy cannot be understood, @e
 * says which: nothing may be granted then, since it might deny. E_NOMEM. */
int acl_grant(struct reg_reader *rd,
              const struct reg_acl *token,
              struct slice datacenter,
              struct acl_rules *rules,
              struct errmsg *e);
/* The same, and which policy brought which rules: appends a struct acl_source to @sources for each
 * one, in their order. */
struct acl_source {
    struct slice policy; /* its name, or that of the template; lives until the bracket ends */
    unsigned end;        /* the place behind its last rule */
};
int acl_grant_sources(struct reg_reader *rd,
                      const struct reg_acl *token,
                      struct slice datacenter,
                      struct acl_rules *rules,
                      struct buf *sources,
                      struct errmsg *e);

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

#endif
