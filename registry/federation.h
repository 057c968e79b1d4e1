/* The other datacenters, as one server sees them. cluster/federation/ implements this interface.
 *
 * Requests follow the rules of port.h. Any thread may call these functions. */
#ifndef REGISTRY_FEDERATION_H_
#define REGISTRY_FEDERATION_H_

#include "registry/client_agent.h"
#include "registry/cluster.h"

enum {
    REG_DATACENTERS_MAX = 64, /* other than the local one */
    REG_WAN_MEMBERS_MAX = 256 /* servers of all datacenters */
};

struct reg_datacenter {
    char name[REG_DATACENTER_SIZE];
    /* Identifies the server to which tunnels lead. It is 0 if no server is reachable. A tunnel of
     * another generation must not be reused. While a server that has just started still dials the
     * datacenter, it is not 0 although no tunnel can be opened yet, so that requests wait. */
    uint64_t generation;
    uint64_t rtt_ns; /* the median of its servers; 0: not measured yet */
    unsigned n_servers;
    unsigned n_reachable;
    char why[REG_WHY]; /* why no server is reachable, or "" */
};

/* The identity that a server announces to other datacenters. */
struct reg_wan_server {
    char datacenter[REG_DATACENTER_SIZE];
    char name[129];
    char node_id[40];
    char version[32]; /* the Consul version that agent/members shows */
    char host[64];    /* the IP address for other datacenters */
    uint16_t port;    /* ports.server */
    uint16_t serf_port;
};

struct reg_wan_member {
    struct reg_wan_server server;
    bool alive;
    uint64_t rtt_ns; /* 0: not measured yet */
};

/* The state of ACL replication in a secondary datacenter. Times are Unix times; 0 means never. */
struct reg_acl_replication {
    bool running;
    uint64_t index; /* of the primary datacenter's last ACL change that was replicated */
    int64_t last_success_ns;
    int64_t last_error_ns;
    char last_error[REG_WHY];
    /* The time since this server saw the last success, or 0 without one. The times above are from
     * the leader's clock, so they must not be compared with the local one. */
    uint64_t lag_ms;
};

struct reg_federation {
    atomic_bool is_used; /* another datacenter is known */
    bool shares_keyring; /* the links use the keys of `encrypt`, and not encrypt_servers */
    /* This server has just started, and its cluster may know more datacenters than it does. */
    atomic_bool is_learning;
    /* Returns false if no other datacenter has this name. */
    bool (*find)(struct reg_federation *self, struct slice name, struct reg_datacenter *out);
    /* Lists the other datacenters, the nearest first. Returns their number. */
    unsigned (*datacenters)(struct reg_federation *self,
                            struct reg_datacenter out[REG_DATACENTERS_MAX]);
    /* Lists the other servers of all datacenters, by datacenter and name. Returns their number,
     * which is 0 while no other datacenter is known. */
    unsigned (*members)(struct reg_federation *self,
                        struct reg_wan_member out[REG_WAN_MEMBERS_MAX]);
    /* Returns the state of the leader, as far as this server knows it. */
    struct reg_acl_replication (*acl_replication)(struct reg_federation *self);
    /* Opens a tunnel to req->datacenter. Returns 0, E_FULL or E_CANCELED. */
    int (*open_tunnel)(struct reg_federation *self, struct reg_tunnel_req *req);
    /* Takes REG_CLUSTER_JOIN with an address, REG_CLUSTER_FORCE_LEAVE with "node.datacenter", or
     * REG_CLUSTER_KEYRING with a datacenter. The last reports every failure in req->code. Returns
     * 0, E_FULL or E_CANCELED. */
    int (*submit)(struct reg_federation *self, struct reg_cluster_req *req);
};

/* Returns true if another datacenter is known. @federation may be NULL. */
static inline bool reg_federation_is_used(struct reg_federation *federation)
{
    return federation != NULL && atomic_load(&federation->is_used);
}

/* Returns true while an unknown datacenter may exist nevertheless. Call it before find(), because
 * the datacenters are published before it becomes false. @federation may be NULL. */
static inline bool reg_federation_is_learning(struct reg_federation *federation)
{
    return federation != NULL && atomic_load(&federation->is_learning);
}

#endif
