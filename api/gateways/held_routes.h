/* Adds guards to the previous routes of a service, which a gateway keeps while it holds back or
 * rejects a change. The current instances and pinned routes then have their restrictions. For api/
 * only. */
#ifndef API_GATEWAYS_HELD_ROUTES_H_
#define API_GATEWAYS_HELD_ROUTES_H_

#include "api/gateways/route_swap.h"

/* Each mode denies more than the one before it, and gives a gateway less that it could reject. */
enum restrict_mode {
    RESTRICT_APPLY, /* a request needs the new restrictions */
    RESTRICT_DENY,  /* a request that has a new restriction is denied */
    RESTRICT_CLOSE  /* a previous route that could serve such a request is closed as a whole */
};

/* Replaces the records in @swap, inside a read transaction. Returns false without memory. */
bool held_routes_protect(struct api_req *r, struct route_swap *swap, enum restrict_mode mode);

#endif
