/* The permissions with which a client agent fills its cache. Only the publisher uses this header.
 *
 * A name may be cached if one of the agent's tokens, or the anonymous token, may read all of its
 * records. The permissions of different tokens are never combined. */
#ifndef CLUSTER_SERVER_PUBLISHER_RIGHTS_H_
#define CLUSTER_SERVER_PUBLISHER_RIGHTS_H_

#include "cluster/protocol.h"
#include "registry/acl/acl_book.h"
#include "registry/cache/export.h"

enum { PUBLISHER_TOKENS = 4 }; /* agent, default, DNS and anonymous */

/* A struct of zeros has no tokens. */
struct publisher_rights {
    struct buf secrets; /* as buf_put_bytes() writes them */
    bool unrestricted;  /* ACLs are off */
    struct {
        struct acl_who *who; /* NULL: the token is not set, or not valid */
        bool reads_all_nodes;
    } tokens[PUBLISHER_TOKENS];
};

void publisher_rights_fini(struct publisher_rights *rights);
/* Copies the secrets. They take effect with the next publisher_rights_resolve(). */
void publisher_rights_set(struct publisher_rights *rights, const struct agent_tokens *tokens);
/* Looks up the tokens in @book, which is NULL without ACLs. Returns true if their permissions may
 * have changed. Call it outside a read transaction. */
bool publisher_rights_resolve(struct publisher_rights *rights, struct acl_book *book);
/* Returns the Unix time in nanoseconds at which the first token expires, or INT64_MAX. */
int64_t publisher_rights_expiry_ns(const struct publisher_rights *rights);
/* Returns whether the agent may receive @records. Before their first reading, only the name is
 * checked. */
bool publisher_rights_allow(const struct publisher_rights *rights,
                            const struct reg_export *records);

#endif
