/* For api/gateways/ only: which requests a route of APISIX takes, and when it is tried. */
#ifndef API_GATEWAYS_ROUTE_APISIX_H_
#define API_GATEWAYS_ROUTE_APISIX_H_

#include "api/gateways/route_render.h"

/* Members of the open object for the route @i, whose front is @front (route_front.h). With @is_end
 * it is the one behind it, which takes the same requests after it. */
void apisix_put_match(struct rendering *g, struct json *j, unsigned i, size_t front, bool is_end);

#endif
