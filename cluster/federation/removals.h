/* The servers that an operator has removed with `force-leave -wan`, and when.
 *
 * Servers store and exchange this list, so a removal reaches a server that was down. The functions
 * make no system calls. */
#ifndef CLUSTER_FEDERATION_REMOVALS_H_
#define CLUSTER_FEDERATION_REMOVALS_H_

#include "registry/federation.h"

enum { WAN_REMOVALS_MAX = REG_WAN_MEMBERS_MAX };

struct wan_removal {
    uint64_t server; /* wan_server_key() */
    uint64_t at_ms;  /* Unix time; not 0 */
};

/* Zeroed at first. */
struct wan_removals {
    unsigned count;
    struct wan_removal items[WAN_REMOVALS_MAX];
};

/* Returns a hash of the datacenter and the name of @server. */
uint64_t wan_server_key(const struct reg_wan_server *server);
/* Records @removal, unless that server has a later one. In a full list it replaces the oldest
 * removal, if that is older. */
void wan_removals_add(struct wan_removals *removals, struct wan_removal removal);
/* Deletes the removal of @server. Returns its time, or 0 if there was none. */
uint64_t wan_removals_take(struct wan_removals *removals, uint64_t server);
bool wan_removals_contain(const struct wan_removals *removals, uint64_t server);
void wan_removals_encode(struct buf *out, const struct wan_removals *removals);
/* Decodes the next removal of an encoded list. Returns false at its end. */
bool wan_removal_next(struct rd *in, struct wan_removal *out);

#endif
