/* Orders the addresses of a host by preference (RFC 3484, section 6). Used by the resolver only. */
#ifndef HEALTHCHECK_RESOLVE_SORT_H_
#define HEALTHCHECK_RESOLVE_SORT_H_

#include "healthcheck/probes/resolve_uv.h"

enum { HC_SORTED_ADDRS_MAX = 2 * HC_ADDRS_MAX };

/* Sorts @count addresses, at most HC_SORTED_ADDRS_MAX. Equally good addresses keep their order.
 * Asks the kernel for the route to each address, but sends no packet and does not block. */
void hc_addrs_sort(union hc_addr *addrs, unsigned count);

#endif
