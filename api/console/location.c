/* Zones and addresses for display. */
#include "api/console/location.h"

#include "registry/routes/route_json.h"

/* A Locality is {"Region", "Zone"}. */
static struct slice zone_of(struct slice locality, struct reg_list meta)
{
    struct slice zone = {NULL, 0};
    struct slice key;
    struct rj_value v;
    if (rj_parse(locality, &v) && v.type == RJ_OBJECT) {
        struct rj_iter it = rj_iter(&v);
        while (rj_next(&it, &key, &v)) {
            if (slice_is(key, "Zone") && v.type == RJ_STRING) {
                zone = slice_of(v.raw.p + 1, v.raw.len - 2); /* without its quotes */
            }
        }
    }
    if (zone.len == 0) {
        (void)reg_map_get(meta, "zone", &zone); /* optional */
    }
    return zone;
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
