/* Addresses for display. */
#include "api/console/location.h"

#include "base/net/host.h"

void location_address(struct buf *b, const struct reg_service *s, const struct reg_node *n)
{
    const struct slice ip = host_of(s->address.len > 0 ? s->address : n->address);
    const bool v6 = ip.len > 0 && memchr(ip.p, ':', ip.len) != NULL;
    buf_add_str(b, v6 ? "[" : "");
    buf_add_slice(b, ip);
    buf_add_str(b, v6 ? "]" : "");
    if (s->port > 0) {
        buf_printf(b, ":%d", s->port);
    }
}
