/* Adds the restrictions of a service's current routes to its previous routes.
 *
 * The current instances rely on the current restrictions. Afterwards, no previous route serves a
 * request with fewer restrictions than the current routes of its service require. Requests that
 * reach the service through none of its previous routes need no restriction. For api/ only. */
#ifndef API_GATEWAYS_ROUTE_RESTRICT_H_
#define API_GATEWAYS_ROUTE_RESTRICT_H_

#include "api/gateways/route_swap.h"

/* Each mode denies more than the one before it, and gives a gateway less that it could reject. */
enum restrict_mode {
    RESTRICT_APPLY, /* a request needs the new restrictions */
    RESTRICT_DENY,  /* a request that has a new restriction is denied */
    RESTRICT_CLOSE  /* a previous route that could serve such a request is closed as a whole */
};

/* Replaces the records in @swap, inside a read transaction. Returns false without memory. */
bool route_restrict(struct api_req *r, struct route_swap *swap, enum restrict_mode mode);

#endif
