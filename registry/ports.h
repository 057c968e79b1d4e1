/* The named ports of a service. As stored: `u8 default, u16 port, u8 length, name` for each, in the
 * order in which they were given. Pure. */
#ifndef REGISTRY_PORTS_H_
#define REGISTRY_PORTS_H_

#include "base/buf.h"
#include "registry/model.h"

enum { REG_PORT_NAME_MAX = 255 };

struct reg_port {
    struct slice name;
    int32_t port;
    bool is_default;
};

void reg_ports_add(struct buf *b, const struct reg_port *p);
/* Iterate: `struct rd it = rd_of(s->ports); while (reg_ports_next(&it, &p)) ...` */
bool reg_ports_next(struct rd *it, struct reg_port *p);
/* The port of @s by that name, whatever the case of its letters. False: it has none. */
bool reg_ports_find(const struct reg_service *s, struct slice name, int32_t *port);
/* Are all of them whole? */
bool reg_ports_valid(struct slice ports);

#endif
