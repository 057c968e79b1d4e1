/* The bounds of names are those of DNS (RFC 1035, 2.3.4). */
#include "api/gateways/route_address.h"

#include <string.h>

#include "base/net/ip.h"

enum { NAME_MAX_LEN = 253, LABEL_MAX = 63 };

static bool is_label_char(char c)
{
    const char l = slice_lower(c);
    return (l >= 'a' && l <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_';
}

bool route_address_is_valid(struct slice s)
{
    size_t label = 0;
    if (s.len > 0 && memchr(s.p, ':', s.len) != NULL) {
        return ip_version(s) != 0;
    }
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] == '.' ? label == 0 : !is_label_char(s.p[i])) {
            return false;
        }
        label = s.p[i] == '.' ? 0 : label + 1;
        if (label > LABEL_MAX) {
            return false;
        }
    }
    return s.len > 0 && s.len <= NAME_MAX_LEN;
}

bool route_backend_is_reachable(const struct route_backend *b)
{
    return route_address_is_valid(b->address) && b->port > 0 && b->port <= 65535;
}

static bool is_dns_label(struct slice s)
{
    return s.len < LABEL_MAX && memchr(s.p, '.', s.len) == NULL && route_address_is_valid(s);
}

bool route_is_in_dns(const struct planned_upstream *u)
{
    return is_dns_label(u->service) && (u->subset.len == 0 || is_dns_label(u->subset)) &&
           (u->port.len == 0 || is_dns_label(u->port)) &&
           !slice_ieq(u->subset, SLICE_LIT("tcp")); /* "_tcp" selects all instances */
}
