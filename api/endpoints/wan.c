/* The datacenters and their servers. Without another datacenter, the servers have no WAN
 * connections to each other, so the list comes from the cluster. */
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

/* The WAN addresses and ports of the other servers are unknown. Returns the number of servers. */
static unsigned wan_describe_cluster(struct api_req *r,
                                     const struct reg_wan_server *self,
                                     struct reg_wan_member out[REG_SERVERS_MAX])
{
    const struct reg_cluster_view *view = handler_cluster(r);
    unsigned count = 0;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *peer = &view->servers[i];
        if (peer->self || peer->name[0] == '\0' || peer->status == REG_SERVER_LEFT ||
            strcmp(peer->name, self->name) == 0 || reg_server_replaced(view, peer)) {
            continue;
        }
        struct reg_wan_member *member = &out[count++];
        *member =
            (struct reg_wan_member){.server = *self, .alive = peer->status != REG_SERVER_FAILED};
        member->server.port = peer->port;
        memcpy(member->server.name, peer->name, sizeof peer->name);
        memcpy(member->server.node_id, peer->node_id, sizeof peer->node_id);
        memcpy(member->server.version, peer->version, sizeof peer->version);
        memcpy(member->server.host, peer->host, sizeof peer->host);
    }
    return count;
}

const struct reg_wan_member *wan_members(struct api_req *r, unsigned *count)
{
    struct reg_federation *federation = r->server->federation;
    *count = 0;
    if (federation == NULL && r->server->serf_wan_port == 0) {
        return NULL; /* as in Consul, a server without a WAN port has no WAN pool */
    }
    const bool is_used = reg_federation_is_used(federation);
    const unsigned others_max = is_used ? (unsigned)REG_WAN_MEMBERS_MAX : (unsigned)REG_SERVERS_MAX;
    struct reg_wan_member *members = api_alloc(r, (1 + others_max) * sizeof *members);
    members[0] = (struct reg_wan_member){.alive = true};
    wan_describe_self(r->server, &members[0].server);
    *count = 1 + (is_used ? federation->members(federation, members + 1)
                          : wan_describe_cluster(r, &members[0].server, members + 1));
    return members;
}

const char *wan_name(const struct reg_wan_server *server, char out[WAN_NAME_SIZE])
{
    (void)snprintf(out, WAN_NAME_SIZE, "%s.%s", server->name, server->datacenter); /* it fits */
    return out;
}
