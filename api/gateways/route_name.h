/* Turns arbitrary texts into names that every gateway accepts. Different texts give different
 * names. Pure. */
#ifndef API_GATEWAYS_ROUTE_NAME_H_
#define API_GATEWAYS_ROUTE_NAME_H_

#include "base/buf.h"
#include "registry/routes/route.h"

/* Appends @text. A byte other than a letter, a digit, "-" or "_" becomes "." and two hexadecimal
 * digits. */
void route_name(struct buf *out, struct slice text);
/* Does the same in lower case. A very long name ends in a hash. */
void route_service_name(struct buf *out, struct slice service);
/* Appends the name of the upstream of @route, which has less than 1,000 bytes. @variant is the
 * route's entry in the `place_variants` of its table. */
void route_upstream_name(struct buf *out, const struct reg_route *route, uint64_t variant);

#endif
