/* The stored routes after the decision between their claims (route_owner.h).
 *
 * A list has the routes of all services, whatever the reader's permissions. */
#ifndef API_GATEWAYS_CLAIMS_CLAIM_LIST_H_
#define API_GATEWAYS_CLAIMS_CLAIM_LIST_H_

#include "api/gateways/claims/route_owner.h"
#include "registry/acl.h"

struct claim_list {
    struct reg_route *routes; /* by service and ID */
    struct claim_verdict *verdicts;
    unsigned n;
    struct buf records; /* the texts of @routes */
};

/* Fills @list inside a read transaction, with the imported routes if @imports. Returns false and
 * leaves it empty if memory is exhausted. The caller calls claim_list_fini() in either case. */
bool claim_list_read(struct claim_list *list, struct reg_reader *reader, bool imports);
void claim_list_fini(struct claim_list *list);

/* Returns a hash of the routes that the decision has changed, which is 0 if there are none. */
uint64_t claim_list_hash(const struct claim_list *list);
/* Appends why the route @i waits or is demoted, and how to change that. The text names the other
 * service only if @acl, which may be NULL, can read it. */
void claim_list_describe(struct buf *text,
                         const struct claim_list *list,
                         unsigned i,
                         const struct acl *acl);

#endif
