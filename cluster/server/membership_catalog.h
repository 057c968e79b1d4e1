/* Compares the claims of client agents with the catalog. Each function needs a read transaction. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_CATALOG_H_
#define CLUSTER_SERVER_MEMBERSHIP_CATALOG_H_

#include "cluster/server/membership_protocol.h"

/* The next three functions return 0, or an enum agent_refusal_reason that @why explains. */

/* Refuses the name or ID of a server. @view adds the servers that have no node yet; it may be
 * NULL. */
uint8_t claim_check_servers(struct reg_reader *rd,
                            const struct reg_cluster_view *view,
                            const struct member_claim *claim,
                            struct errmsg *why);
/* Also refuses a claim that would replace or rename a node without the permission to do so. The
 * liveness tracker protects the nodes of running agents. */
uint8_t claim_check_catalog(struct reg_reader *rd,
                            const struct reg_cluster_view *view,
                            const struct member_claim *claim,
                            struct errmsg *why);
/* Also refuses a claim that only the leader can decide. The store may be stale, so the reason is
 * always AGENT_REFUSED_BUSY. */
uint8_t claim_check_without_leader(struct reg_reader *rd,
                                   const struct reg_cluster_view *view,
                                   const struct member_claim *claim,
                                   struct errmsg *why);

/* Returns true if the catalog has the claimed node with a passing serfHealth check. */
bool claim_is_registered(struct reg_reader *rd, const struct member_claim *claim);
/* Appends the command that writes the claimed node and its passing serfHealth check. */
void claim_encode_registration(struct reg_reader *rd,
                               const struct member_claim *claim,
                               struct buf *command);

#endif
