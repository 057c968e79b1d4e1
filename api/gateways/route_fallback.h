/* The fallback of an upstream to another datacenter (registry/routes/route_fallback.h). For api/
 * only. Call these functions inside a read transaction. */
#ifndef API_GATEWAYS_ROUTE_FALLBACK_H_
#define API_GATEWAYS_ROUTE_FALLBACK_H_

#include "api/gateways/route_backend.h"

/* Appends a struct route_backend to @list for each fallback instance with the tag @subset and the
 * named @port that is admitted, and that the caller may read. Returns their number. */
unsigned route_fallback_list(struct api_req *r,
                             struct slice service,
                             struct slice subset,
                             struct slice port,
                             struct buf *list);
/* Sets @out to the last resort of the gateways of @service, for a report. Sets it to none if the
 * fallback precedes it for @route, or for all routes of the service if @route is NULL. */
void route_last_resort(struct api_req *r,
                       struct slice service,
                       const struct reg_route *route,
                       struct last_resort *out);

#endif
