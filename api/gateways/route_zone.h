/* Zone preference in gateway configurations. For api/ only.
 *
 * The instances of the gateway's zone stay in an upstream's `backends`, and the others become its
 * backups. A format without a backup mechanism therefore lists only the preferred zone. Call these
 * functions inside a read transaction. */
#ifndef API_GATEWAYS_ROUTE_ZONE_H_
#define API_GATEWAYS_ROUTE_ZONE_H_

#include "api/gateways/gateway_plan.h"

/* Returns true if @r can have a zone or has turned the preference off with an empty ?zone=. */
bool route_zone_is_possible(const struct api_req *r);
/* Returns the value of `zoned` for an upstream of @service. */
bool route_zone_applies(struct api_req *r, struct slice service);
/* Applies the zone rule to @list, which holds the `n_backends` instances of the zoned upstream @u.
 * If the zone is preferred, moves the other zones to the end and updates the counts in @u. */
void route_zone_split(struct planned_upstream *u, struct route_backend *list);
/* For an upstream that the gateway resolves through DNS, which cannot carry ?zone=: reports the
 * parameter in X-Route-Lossy. */
void route_zone_report_dns(struct gateway_plan *plan, const struct planned_upstream *u);

#endif
