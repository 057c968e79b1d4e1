/* The last resort: the instances that a caller receives if none of a service passes.
 *
 * It applies if no passing instance has a share. The caller then receives the first of these groups
 * that is not empty: the instances with a warning, those that still respond, or at least two that
 * have fallen silent. The last two groups come from the stored failures of checks
 * (registry/check_failure.h), which the leader expires (last_resort_expiry.h). A gateway prefers
 * the datacenter fallback to them (api/gateways/route_fallback.h).
 *
 * Gateways always have a last resort. Lookups have one if all instances have "fail-open": "true".
 * Call these functions inside a read transaction. */
#ifndef REGISTRY_SELECTION_LAST_RESORT_H_
#define REGISTRY_SELECTION_LAST_RESORT_H_

#include "registry/selection/candidate.h"

/* Set @out to the last resort of @service, among the instances that the reader can see. Its group
 * is HEALTH_PASSING if it is not in use. For a healthy service, they normally read one instance. */
void last_resort_for_gateways(struct reg_reader *rd, struct slice service, struct last_resort *out);
void last_resort_for_lookups(struct reg_reader *rd, struct slice service, struct last_resort *out);

#endif
