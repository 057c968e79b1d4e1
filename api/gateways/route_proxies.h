/* The parameter ?trusted_proxies=: the proxies in front of a gateway whose X-Forwarded-For,
 * X-Forwarded-Proto and X-Forwarded-Host it accepts. The value is "none", or IP addresses and CIDR
 * ranges with commas between them. */
#ifndef API_GATEWAYS_ROUTE_PROXIES_H_
#define API_GATEWAYS_ROUTE_PROXIES_H_

#include "base/slice.h"

enum { ROUTE_PROXIES_MAX = 256 };

/* Returns true if @list is a valid value of the parameter. */
bool route_proxies_valid(struct slice list);
/* Moves the first entry of @list to @range. Returns false if @list is empty or "none". */
bool route_proxies_next(struct slice *list, struct slice *range);

#endif
