/* For api/gateways/ only: which addresses and names a gateway can be told. */
#ifndef API_GATEWAYS_ROUTE_ADDRESS_H_
#define API_GATEWAYS_ROUTE_ADDRESS_H_

#include "api/gateways/gateway_plan.h"

/* Returns true if a configuration can contain the address and port of @b. Others are omitted. */
bool route_backend_is_reachable(const struct route_backend *b);

/* Do the names of @u stand in DNS as they are written, each as one label behind a "_"? What has a
 * dot or a blank is not found there, so a gateway that follows instances by DNS has none. */
bool route_is_in_dns(const struct planned_upstream *u);

#endif
