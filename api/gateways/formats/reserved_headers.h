/* The request headers that only a gateway may set. */
#ifndef API_GATEWAYS_FORMATS_RESERVED_HEADERS_H_
#define API_GATEWAYS_FORMATS_RESERVED_HEADERS_H_

#include "api/gateways/formats/common.h"

/* Returns the names of the headers to remove from a client's request. The list is static, and ends
 * with NULL. It includes the spellings with "_", which many frameworks read as "-". It lacks
 * X-Forwarded-Host itself, which a trusted proxy may set. */
const char *const *reserved_headers_to_remove(const struct gateway_plan *plan);
/* Returns true if the authentication mechanism receives scopes for the route @i. */
bool reserved_headers_has_scopes(const struct gateway_plan *plan, unsigned i);
/* Returns the value of the scopes header of @route, in the scratch buffer. */
struct buf *reserved_headers_scopes(const struct gateway_plan *plan, const struct reg_route *route);

#endif
