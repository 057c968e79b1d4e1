#include "registry/ports.h"

void reg_ports_add(struct buf *b, const struct reg_port *p)
{
    buf_put_u8(b, p->is_default);
    buf_put_u16(b, (uint16_t)p->port);
    buf_put_u8(b, (uint8_t)p->name.len);
    buf_add_slice(b, p->name);
}

bool reg_ports_next(struct rd *it, struct reg_port *p)
{
    if (rd_left(it) == 0) {
        return false;
    }
    p->is_default = rd_u8(it) != 0;
    p->port = rd_u16(it);
    p->name = rd_raw(it, rd_u8(it));
    return rd_ok(it);
}

bool reg_ports_find(const struct reg_service *s, struct slice name, int32_t *port)
{
    struct rd it = rd_of(s->ports);
    struct reg_port p;
    while (reg_ports_next(&it, &p)) {
        if (slice_ieq(p.name, name)) {
            *port = p.port;
            return true;
        }
    }
    return false;
}

bool reg_ports_valid(struct slice ports)
{
    struct rd it = rd_of(ports);
    struct reg_port p;
    while (reg_ports_next(&it, &p)) {
    }
    return rd_ok(&it);
}
