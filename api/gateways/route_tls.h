/* For api/gateways/ only: whom a gateway expects behind https.
 *
 * Each format says the same, whatever its gateway does by itself: the certificate is verified
 * unless the route says verify=none, against the authorities of ?ca_file=, and must be
 * for the name that is also sent as server name. That is the route's tls_name, else the instance's
 * address if this is a name, else SERVICE.service.consul. */
#ifndef API_GATEWAYS_ROUTE_TLS_H_
#define API_GATEWAYS_ROUTE_TLS_H_

#include "api/gateways/gateway_plan.h"

/* Where Debian, and most others, have the authorities that the system trusts. */
#define ROUTE_CA_FILE "/etc/ssl/certs/ca-certificates.crt"

/* Fill in what @route says of it. */
void route_tls_begin(const struct gateway_plan *plan,
                     struct planned_upstream *u,
                     const struct reg_route *route);
/* The name of the instance @i of @u, which is behind https. */
struct slice route_tls_name(const struct planned_upstream *u, const struct route_backend *i);
/* For gateways that know one name for all instances. Where these differ it is that of the service,
 * so that some fail, and X-Route-Lossy says "tls_name". */
struct slice route_tls_common_name(struct gateway_plan *plan, const struct planned_upstream *u);

#endif
