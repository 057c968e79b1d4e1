/* The provider of the tunnels over which HTTP requests and DNS queries are forwarded. Only the
 * thread that forwards them uses it. */
#ifndef TRANSPORT_TUNNEL_SOURCE_H_
#define TRANSPORT_TUNNEL_SOURCE_H_

#include <stdatomic.h>

#include "registry/client_agent.h"
#include "registry/federation.h"

/* Its arguments are the address of the peer and the purpose of the tunnel. */
#define TUNNEL_STALLED_WARNING                                                         \
    "Replacing a connection that stopped making progress. If this repeats, check the " \
    "firewalls and proxies on its path: address=%s purpose=%s"

/* Exactly one of the first three pointers is set. */
struct tunnel_source {
    struct reg_client *client;         /* the tunnels lead to the server of this client agent */
    struct reg_federation *federation; /* they lead to `datacenter` */
    /* They lead to Consul. It works like tunnel_source_open(). */
    int (*dial)(struct tunnel_source *source, struct reg_tunnel_req *request);
    /* Optional: the number of idle tunnels that the pools of all threads may still keep. */
    atomic_int *spare_idle;
    struct reg_datacenter datacenter; /* as of the last tunnel_source_generation() */
    bool is_removed;                  /* the federation did not know `datacenter` then */
};

/* Initializes @request and submits it. Returns 0 if @reply will run. After an error, request->why
 * may give the reason. */
int tunnel_source_open(struct tunnel_source *source,
                       struct reg_tunnel_req *request,
                       enum reg_tunnel_kind kind,
                       struct reg_reply reply);
/* Returns the generation of new tunnels, or 0 if no server is reachable. @source must not lead to
 * Consul. */
uint64_t tunnel_source_generation(struct tunnel_source *source);

#endif
