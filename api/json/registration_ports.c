/* Several ports of one service, each with a name (Consul 1.22). */
#include "api/json/registration_parts.h"
#include "registry/ports.h"

/* What is wrong with the port @i of @ports; NULL: nothing. */
static const char *port_fault(const struct define_port *ports, unsigned i)
{
    const struct define_port *p = &ports[i];
    return p->name.len == 0                  ? "Ports.Name cannot be empty"
           : p->name.len > REG_PORT_NAME_MAX ? "Ports.Name is longer than 255 bytes"
           : p->port <= 0                    ? "Ports.Port must be greater than zero"
           : p->port > UINT16_MAX            ? "Ports.Port must be at most 65535"
                                             : NULL;
}

static bool name_repeats(const struct define_port *ports, unsigned i)
{
    for (unsigned k = 0; k < i; k++) {
        if (slice_eq(ports[k].name, ports[i].name)) {
            return true;
        }
    }
    return false;
}

/* All that can be said without looking at single ports. */
static const char *service_fault(const struct define_service *d)
{
    return d->port > 0                     ? "Cannot set both Port and Ports"
           : d->ports.n > DEFINE_PORTS_MAX ? "A service cannot have more than 64 ports"
                                           : NULL;
}

int define_ports_take(const struct decode_memory *m,
                      const struct define_service *d,
                      struct reg_service *s,
                      int status,
                      const char *around,
                      struct define_error *e)
{
    const struct define_port *ports = d->ports.items;
    const char *fault = d->ports.n > 0 ? service_fault(d) : NULL;
    const char *behind = around[0] == '\0' ? "" : "\n\n";
    if (d->ports.n > 0 && d->kind.len > 0 && !slice_is(d->kind, "typical")) {
        return define_refuse(e, status, "%sPorts cannot be set for a %.*s%s", around,
                             d->kind.len > 64 ? 64 : (int)d->kind.len, d->kind.p, behind);
    }
    struct buf b = BUF_INIT;
    unsigned defaults = 0;
    for (unsigned i = 0; fault == NULL && i < d->ports.n; i++) {
        fault = port_fault(ports, i);
        if (fault == NULL && name_repeats(ports, i)) {
            buf_fini(&b);
            return define_refuse(e, status, "%sPorts.Name \"%.*s\" has to be unique%s", around,
                                 (int)ports[i].name.len, ports[i].name.p, behind);
        }
        defaults += ports[i].is_default;
        s->port = ports[i].is_default ? ports[i].port : s->port;
        reg_ports_add(&b, &(struct reg_port){.name = ports[i].name,
                                             .port = ports[i].port,
                                             .is_default = ports[i].is_default});
    }
    if (fault == NULL && d->ports.n > 0 && defaults != 1) {
        fault = defaults == 0 ? "One of the Ports must be marked as Default"
                              : "Only one port can be marked as default";
    }
    s->ports = define_keep(m, &b);
    return fault == NULL ? 0 : define_refuse(e, status, "%s%s%s", around, fault, behind);
}
