/* Lists the instances of a plan's upstreams, with their weights. */
#ifndef API_GATEWAYS_PLAN_BACKENDS_H_
#define API_GATEWAYS_PLAN_BACKENDS_H_

#include "api/gateways/gateway_plan.h"

/* Sets the backends of each upstream, in the memory of @r. Returns false if memory is exhausted. */
bool plan_list_backends(struct gateway_plan *plan,
                        struct api_req *r,
                        const struct route_table *table);

#endif
