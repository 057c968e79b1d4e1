/* Zones and addresses for display. */
#include "api/console/location.h"

#include "registry/routes/route_json.h"

/* A Locality is {"Region", "Zone"}. */
static struct slice zone_of(struct slice locality, struct reg_list meta)
{
    struct rj_value zone;
    if (rj_member(locality, "Zone", &zone) && zone.type == RJ_STRING && zone.raw.len > 2) {
        return slice_of(zone.raw.p + 1, zone.raw.len - 2); /* without its quotes */
    }
    return reg_map_value(meta, "zone");
}

struct slice location_zone(const struct reg_service *s, const struct reg_node *n)
{
    const struct slice own = s == NULL ? slice_of(NULL, 0) : zone_of(s->locality, s->meta);
    return own.len > 0 ? own : zone_of(n->locality, n->meta);
}

void location_address(struct buf *b, const struct reg_service *s, const struct reg_node *n)
{
    const struct slice ip = s->address.len > 0 ? s->address : n->address;
    const bool v6 = ip.len > 0 && memchr(ip.p, ':', ip.len) != NULL;
    buf_add_str(b, v6 ? "[" : "");
    buf_add_slice(b, ip);
    buf_add_str(b, v6 ? "]" : "");
    if (s->port > 0) {
        buf_printf(b, ":%d", s->port);
    }
}
