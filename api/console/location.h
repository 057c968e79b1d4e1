/* For api/console/ only: where instances and nodes are, as people read it. */
#ifndef API_CONSOLE_LOCATION_H_
#define API_CONSOLE_LOCATION_H_

#include "registry/model.h"

/* The zone that a Locality names, else the one in Meta "zone"; empty: none is known. @s may be
 * NULL; what an instance says counts before its node. */
struct slice location_zone(const struct reg_service *s, const struct reg_node *n);
/* Append where the instance is reached, "10.0.0.7:80", at its own address or its node's. */
void location_address(struct buf *b, const struct reg_service *s, const struct reg_node *n);

#endif
