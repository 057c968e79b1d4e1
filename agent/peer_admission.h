/* Decides which hosts a server admits as servers, client agents and other datacenters.
 *
 * A peer must be within serf_lan_allowed_cidrs or serf_wan_allowed_cidrs. A peer without a key or a
 * certificate must also gain nothing that the HTTP API would deny it: it is on this host, it is
 * already a member, or it could use the whole HTTP API at the same address. The setting
 * allow_unauthenticated_peers disables this second rule. */
#ifndef AGENT_PEER_ADMISSION_H_
#define AGENT_PEER_ADMISSION_H_

#include "agent/config/address.h"
#include "agent/settings/config.h"
#include "transport/peer_filter.h"

struct acl_config;
struct peer_admission;
struct reg;

/* All pointers are borrowed until peer_admission_free(). */
struct peer_admission_options {
    const struct config *config;
    const struct addresses *http, *https; /* at which the HTTP API listens */
    struct reg *store;
    const struct acl_config *acl; /* NULL: ACLs are off */
};

/* Returns NULL without memory. */
struct peer_admission *peer_admission_new(const struct peer_admission_options *options);
/* No thread may use the filters any more. NULL is allowed. */
void peer_admission_free(struct peer_admission *admission);

/* Applies the reloadable settings of @fresh to later handshakes. */
void peer_admission_reload(struct peer_admission *admission, const struct config *fresh);

/* Return the filters for this datacenter and for the others. They live as long as @admission. */
const struct peer_filter *peer_admission_lan(const struct peer_admission *admission);
const struct peer_filter *peer_admission_wan(const struct peer_admission *admission);

#endif
