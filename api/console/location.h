/* Zones and addresses of instances and nodes, formatted for display. */
#ifndef API_CONSOLE_LOCATION_H_
#define API_CONSOLE_LOCATION_H_

#include "registry/model.h"

/* Return the zone from Locality, or else from the Meta key "zone", or an empty slice. The zone of
 * the instance @s, which can be NULL, takes precedence over the zone of its node. */
struct slice location_zone(const struct reg_service *s, const struct reg_node *n);
/* Append the instance's address, such as "10.0.0.7:80". It defaults to the node's address. */
void location_address(struct buf *b, const struct reg_service *s, const struct reg_node *n);

#endif
