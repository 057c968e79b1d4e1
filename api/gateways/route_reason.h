/* Explains why a route has no instance, for /v1/routes/match and /v1/x/explain. */
#ifndef API_GATEWAYS_ROUTE_REASON_H_
#define API_GATEWAYS_ROUTE_REASON_H_

#include "api/http/endpoint.h"
#include "registry/routes/route.h"

/* Appends a sentence and returns true if @route selects no registered instance, whatever their
 * health. It counts all instances, and names none. Call it inside a read transaction. */
bool route_describe_empty(struct api_req *r, const struct reg_route *route, struct buf *out);

#endif
