/* Decides whether the stored token of a prepared query still works, and describes why not.
 *
 * HTTP, DNS and the status monitor share it, so that none of them mistakes a broken query for one
 * without instances. prepared_token.h has the stored forms of the token. */
#ifndef REGISTRY_PREPARED_PREPARED_ACCESS_H_
#define REGISTRY_PREPARED_PREPARED_ACCESS_H_

#include "registry/acl/acl_config.h"
#include "registry/prepared/prepared.h"

enum prepared_fault {
    PREPARED_TOKEN_WORKS,
    PREPARED_TOKEN_MISSING,
    PREPARED_TOKEN_EXPIRED,
    /* It can read no instance here. It may work in the datacenters of a failover. */
    PREPARED_TOKEN_DENIED
};

struct prepared_access {
    /* The permissions of the token, borrowed as from acl_of_accessor(). NULL without memory. */
    const struct acl *acl;
    enum prepared_fault fault;
    bool expires;
    bool is_local;
};

/* Checks the token of @query, which must have one, while ACLs are on. Call it in a read
 * transaction.
 * @is_from_failover is true for the definition of another datacenter. */
struct prepared_access prepared_access_check(struct reg_reader *reader,
                                             const struct acl_config *config,
                                             const struct reg_prepared *query,
                                             struct slice datacenter,
                                             bool is_from_failover,
                                             int64_t now_ns);

/* Every description of a fault begins with this text. */
#define PREPARED_FAULT_PREFIX "the token of prepared query "

struct prepared_text {
    char text[200];
};
/* Returns the name of @query for a caller who has @requested it by that name or ID. It returns the
 * beginning of the ID if the query has no name, or if the caller knows only the ID. The name needs
 * query:read, and the whole ID permits changing an unnamed query. */
struct prepared_text prepared_access_name(const struct reg_prepared *query, struct slice requested);
/* Returns a clause that names @query in the same way, and its @fault. */
struct prepared_text prepared_access_describe(const struct reg_prepared *query,
                                              struct slice requested,
                                              enum prepared_fault fault,
                                              struct slice datacenter);

#endif
