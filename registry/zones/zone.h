/* The zone of an instance, and the setting that makes a service zone-aware.
 *
 * Both are derived from registrations when they are read, so they need no stored state.
 * zone_rule.h decides whether a query prefers a zone. Zone names are compared exactly. */
#ifndef REGISTRY_ZONES_ZONE_H_
#define REGISTRY_ZONES_ZONE_H_

#include "registry/query/query.h"

#define ZONE_AWARE_KEY "zone-aware" /* in the metadata of an instance */

/* Returns the zone from the node's Locality, else its metadata "zone", else an empty slice. */
struct slice zone_of_node(const struct reg_node *node);
/* Returns the first zone that is set: the instance's Locality, the node's Locality, the instance's
 * metadata "zone", the node's metadata "zone". The node of a cluster-owned instance is only the
 * server that runs its checks, so that instance's metadata takes precedence over the node. */
struct slice zone_of_instance(const struct reg_service *service, const struct reg_node *node);

/* Returns true if the metadata of this one instance has "zone-aware": "true". */
bool zone_instance_opts_in(const struct reg_service *service);

enum zone_setting { ZONE_SETTING_OFF, ZONE_SETTING_ON, ZONE_SETTING_UNKNOWN };

/* A service is zone-aware if it has instances and all of them opt in, including unhealthy ones and
 * those on nodes that the reader cannot see. For a service that does not opt in, this reads one
 * instance. Returns ZONE_SETTING_UNKNOWN if the result needs more than @instances_max instances.
 * Call it inside a read transaction. */
enum zone_setting zone_service_setting(struct reg_reader *rd,
                                       struct slice service,
                                       size_t instances_max);
/* Like zone_service_setting(), without a limit. */
bool zone_service_is_aware(struct reg_reader *rd, struct slice service);

#endif
