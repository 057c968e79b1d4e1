/* The bounds of names are those of DNS (RFC 1035, 2.3.4). */
#include "api/gateways/route_address.h"

#include <string.h>

#include "base/net/host.h"

enum { LABEL_MAX = 63 };

bool route_backend_is_reachable(const struct route_backend *b)
{
    return host_is_valid(b->address) && b->port > 0 && b->port <= 65535;
}

static bool is_dns_label(struct slice s)
{
    return s.len < LABEL_MAX && memchr(s.p, '.', s.len) == NULL && host_is_labels(s);
}

bool route_is_in_dns(const struct planned_upstream *u)
{
    return is_dns_label(u->service) && (u->subset.len == 0 || is_dns_label(u->subset)) &&
           (u->port.len == 0 || is_dns_label(u->port)) &&
           !slice_ieq(u->subset, SLICE_LIT("tcp")); /* "_tcp" selects all instances */
}
