/* For api/gateways/ only: may an expression take a gateway too long?
 *
 * nginx, HAProxy, Kong and APISIX try one way through an expression after the other (PCRE). Where
 * several repeats can share a run of one character, as in "/a*a*a*b", the ways are as many as there
 * are ways to share it: each further repeat multiplies them by the length of the path. A gateway
 * that gives up in the middle answers 404, also to requests that are for other routes. Pure. */
#ifndef API_GATEWAYS_ROUTE_DOUBT_H_
#define API_GATEWAYS_ROUTE_DOUBT_H_

#include "registry/routes/route.h"

enum { ROUTE_DOUBT_MAX = 4 }; /* repeats that may share a run: some ms for a path of 70 bytes */

/* For struct route_format: why a gateway with PCRE cannot take @route, or NULL. */
const char *route_doubt_refuses(const struct reg_route *route);

#endif
