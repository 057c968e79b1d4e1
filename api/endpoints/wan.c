/* The datacenters and their servers. A server that knows no other datacenter allocates no lists. */
#include "api/endpoints/common.h"

#include <stdio.h>

const struct reg_datacenter *wan_datacenters(struct api_req *r, unsigned *count)
{
    struct reg_federation *federation = r->server->federation;
    *count = 0;
    if (!reg_federation_is_used(federation)) {
        return NULL;
    }
    struct reg_datacenter *datacenters = api_alloc(r, REG_DATACENTERS_MAX * sizeof *datacenters);
    *count = federation->datacenters(federation, datacenters);
    return datacenters;
}

/* A truncated text only changes the display. */
static void wan_describe_self(const struct api_server *self, struct reg_wan_server *out)
{
    *out = (struct reg_wan_server){.port = self->server_port, .serf_port = self->serf_wan_port};
    (void)snprintf(out->datacenter, sizeof out->datacenter, "%s", self->datacenter);
    (void)snprintf(out->name, sizeof out->name, "%s", self->node);
    (void)snprintf(out->node_id, sizeof out->node_id, "%s", self->node_id);
    (void)snprintf(out->version, sizeof out->version, "%s", self->version);
    (void)snprintf(out->host, sizeof out->host, "%s",
                   self->wan_address != NULL ? self->wan_address : self->address);
}

const struct reg_wan_member *wan_members(struct api_req *r, unsigned *count)
{
    struct reg_federation *federation = r->server->federation;
    const bool is_used = reg_federation_is_used(federation);
    struct reg_wan_member *members =
        api_alloc(r, (is_used ? 1U + REG_WAN_MEMBERS_MAX : 1U) * sizeof *members);
    members[0] = (struct reg_wan_member){.alive = true};
    wan_describe_self(r->server, &members[0].server);
    *count = 1 + (is_used ? federation->members(federation, members + 1) : 0);
    return members;
}

const char *wan_name(const struct reg_wan_server *server, char out[WAN_NAME_SIZE])
{
    (void)snprintf(out, WAN_NAME_SIZE, "%s.%s", server->name, server->datacenter); /* it fits */
    return out;
}
