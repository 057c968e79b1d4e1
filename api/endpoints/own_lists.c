/* What the agent has that the caller takes this server for.
 *
 * Programs such as Nomad's clients compare these lists with what they have registered, and
 * deregister the rest. In Consul each host has an agent, so they meet nobody else's; here many
 * hosts ask one server, and end each other's services. So with registration_scope "host" a host is
 * listed what is registered at its address, on whichever server, by the ids that it says. Others,
 * such as this server's own machine, are listed what is on this server's node, as everybody is
 * without it: many look for services of other hosts there. */
#include "api/endpoints/common.h"
#include "registry/catalog/owned.h"
#include "registry/query/visibility.h"

bool own_is_by_host(struct api_req *r)
{
    return r->server->lists_by_host && owned_is(r, api_client(r));
}

bool own_behind(struct api_req *r, api_call_fn then)
{
    return own_is_by_host(r) && owned_try_fresh(r, then);
}

void own_services(struct api_req *r, struct own_services *own)
{
    own->host = own_is_by_host(r) ? api_client(r) : slice_of(NULL, 0);
    if (own->host.len > 0) {
        reg_owned_at(r->reader, &own->it, own->host);
    } else {
        reg_node_services(r->reader, &own->it, handler_node(r));
    }
}

static bool own_selects(void *arg, struct slice node, const struct reg_service *s)
{
    const struct own_services *own = arg;
    (void)node;
    return own->host.len > 0 ? s->origin == REG_ORIGIN_CLUSTER : reg_origin_is_agent(s->origin);
}

bool own_services_next(struct own_services *own, struct reg_service *s)
{
    bool found = false;
    reg_read_select(own->it.rd, own_selects, own);
    while (!found && reg_instances_next_on_any_node(&own->it, s)) {
        found = own_selects(own, s->node, s);
    }
    reg_read_select(own->it.rd, NULL, NULL);
    return found;
}

struct slice own_said(const struct own_services *own, struct slice id)
{
    return own->host.len > 0 ? reg_owned_said(id, own->host) : id;
}
