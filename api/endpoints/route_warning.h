/* Warns the sender of a registration whose route waits for the claim of another service. */
#ifndef API_ENDPOINTS_ROUTE_WARNING_H_
#define API_ENDPOINTS_ROUTE_WARNING_H_

#include "api/http/endpoint.h"

/* Sets X-Route-Errors if the registration at @index has changed the routes of @service, and one of
 * them waits. Call it outside a read transaction. */
void route_warning_set(struct api_req *r, struct slice service, uint64_t index);

#endif
