/* Selects the instances that the agent's lists show to a caller.
 *
 * By default, the lists show the instances on this agent's node. An instance whose latest
 * registration another server has received is shown there instead. Nomad and some registrars
 * deregister every listed instance that they do not recognize. With registration_scope "host", a
 * client host therefore sees the instances at its address, on all servers, under the IDs that it
 * has registered. */
#ifndef API_AGENT_LISTING_H_
#define API_AGENT_LISTING_H_

#include "api/http/endpoint.h"
#include "base/hash_map.h"
#include "registry/catalog/continuity/receiver.h"

struct listing {
    struct reg_iter it;
    struct reg_received received;
    struct hash_map keys; /* of the received instances or checks in the response */
    bool has_receivers;   /* some instance of the cluster may have one */
    bool skips_own;       /* only received instances are left; the caller may set it */
    struct slice node;    /* this agent's */
    struct slice host;    /* the client host whose instances are listed; empty: this agent's node */
};

/* Returns true if the caller is a client host that has lists of its own. */
bool listing_is_by_host(struct api_req *r);
/* Returns true if the caller's list may be outdated. @then then runs after the read barrier, or
 * without it if there is no leader. */
bool listing_awaits_store(struct api_req *r, api_call_fn then);

/* These functions iterate in a read transaction. Every listing must be ended. */
void listing_begin(struct api_req *r, struct listing *listing);
bool listing_next(struct listing *listing, struct reg_service *service);
void listing_end(struct listing *listing);

/* Returns true if @check is on this agent's node, but another server lists its instance. */
bool listing_omits_check(const struct listing *listing, const struct reg_check *check);

/* Returns false if the response already has the key @id. Instances that this server has received
 * can be on different servers, where they and their checks can have equal IDs. */
bool listing_claim_key(struct listing *listing, struct slice id);

/* Returns the stored @id of an instance or check in the form that the list shows. */
struct slice listing_id(const struct listing *listing, struct slice id);

#endif
