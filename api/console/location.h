/* Addresses of instances, formatted for display. */
#ifndef API_CONSOLE_LOCATION_H_
#define API_CONSOLE_LOCATION_H_

#include "registry/model.h"

/* Append the instance's address, such as "10.0.0.7:80". It defaults to the node's address. */
void location_address(struct buf *b, const struct reg_service *s, const struct reg_node *n);

#endif
