/* The connection thread of a client agent.
 *
 * It owns the control connection, the subscriptions and the local state, and it is the only writer
 * of the cache. Other threads use it through the interfaces of registry/. One thread creates it and
 * calls all functions here, except where a comment allows any thread. */
#ifndef CLUSTER_CLIENT_CLIENT_H_
#define CLUSTER_CLIENT_CLIENT_H_

#include "cluster/client/client_state.h"
#include "cluster/connection.h"
#include "registry/acl/acl_config.h"
#include "registry/cache/zone_subnets.h"
#include "registry/core/store.h"

struct cluster_client;

/* All pointers are borrowed until cluster_client_free(). */
struct cluster_client_options {
    const char *node;
    const char *node_id;
    const char *secret; /* see struct agent_hello */
    const char *datacenter;
    const char *version; /* the Consul version that agent/members shows */
    const char *data_dir;
    const char *const *join; /* the addresses of retry_join */
    size_t n_join;
    uint16_t server_port;
    uint16_t serf_port;
    uint64_t reconnect_timeout_ms; /* advertise_reconnect_timeout, or 0 */
    bool disable_coordinates;
    struct reg *store;
    struct acl_config *acl; /* may be NULL */
    const struct cluster_trust *trust;
    struct zone_subnets *server_zones; /* receives the subnets of each WELCOME */
    /* Appends the local node's current record, as reg_node_encode() does. It is called for each
     * HELLO, on the connection thread. */
    void (*describe_node)(void *arg, struct buf *out);
    /* Reports on the connection thread that the first HELLO of a connection to @server follows. */
    void (*on_server_reached)(void *arg, const struct sockaddr_storage *server);
    /* Reports on the connection thread that a live node has the same ID. It may be NULL. */
    void (*on_same_id)(void *arg);
    void *arg;
};

/* Turns the store into a cache, loads the local state, and starts the thread. The agent stays
 * disconnected until cluster_client_connect(). After an error, @e says what to do. */
int cluster_client_start(struct cluster_client **out,
                         const struct cluster_client_options *options,
                         struct errmsg *e);
/* Begins to dial. Waits until the agent is connected or has failed to reach every server that it
 * knows, but at most @wait_ms. */
void cluster_client_connect(struct cluster_client *client, unsigned wait_ms);
/* Sends the node's record and the tokens again after a change. Any thread may call it. */
void cluster_client_announce(struct cluster_client *client);
/* Leaves the cluster and waits a few seconds for the confirmation. The agent does not connect
 * again. Returns 0, or an error that @e explains. */
int cluster_client_leave(struct cluster_client *client, enum agent_leave mode, struct errmsg *e);
/* Responds to all requests, saves the local state and ends the thread. NULL is allowed. */
void cluster_client_stop(struct cluster_client *client);
/* Frees a stopped client when no thread uses its interfaces any more. NULL is allowed. */
void cluster_client_free(struct cluster_client *client);

/* A connected agent is passing, so it must not be connected without its address. */
enum client_address {
    CLIENT_ADDRESS_PRESENT,
    CLIENT_ADDRESS_MISSING, /* the agent keeps its connection, but opens no other */
    CLIENT_ADDRESS_LOST     /* it also closes its connection, and is not ready */
};

/* Any thread may call these functions and use their results. */
void cluster_client_set_address_state(struct cluster_client *client, enum client_address state);
struct reg_client *cluster_client_port(struct cluster_client *client);
struct reg_proposer *cluster_client_proposer(struct cluster_client *client);
struct reg_ttl_port *cluster_client_ttl_port(struct cluster_client *client);
struct reg_read_barrier *cluster_client_read_barrier(struct cluster_client *client);
struct reg_cluster *cluster_client_cluster(struct cluster_client *client);
struct client_info cluster_client_info(struct cluster_client *client);

#endif
