/* Writes the configuration of a gateway as the response to a request. */
#ifndef API_GATEWAYS_ROUTE_RENDER_H_
#define API_GATEWAYS_ROUTE_RENDER_H_

#include "api/gateways/gateway_plan.h"

/* Builds the plan for @r, prints it in @format, and sets X-Route-Lossy. Call it inside a read
 * transaction, after render_options_parse() has accepted @r. Fails @out if there is no plan, or if
 * memory is exhausted. */
void route_render(struct api_req *r,
                  const struct route_format *format,
                  const struct route_table *table,
                  struct buf *out);
/* Does the same for the current routes. If the configuration is large, equal requests of other
 * gateways share it, so it must not depend on `user` in @format. */
void route_render_shared(struct api_req *r, const struct route_format *format, struct buf *out);

#endif
