/* The agent listener: the thread of a server that serves client agents and other datacenters.
 *
 * It owns the control connections, their subscriptions and this server's part in failure detection.
 * It never blocks. The Raft core accepts connections on the server port, and passes on those of
 * client agents before any handshake. */
#ifndef CLUSTER_SERVER_AGENT_LISTENER_H_
#define CLUSTER_SERVER_AGENT_LISTENER_H_

#include "cluster/connection.h"
#include "cluster/federation/federation.h"
#include "registry/client_agent.h"
#include "registry/core/store.h"

struct agent_listener;
struct reg_leader_calls;
struct reg_members;

/* All pointers are borrowed until agent_listener_free(). */
struct agent_listener_options {
    const char *node;
    const char *datacenter;
    struct reg *store;
    struct reg_proposer *proposer;
    struct reg_read_barrier *read_barrier;
    struct reg_cluster *cluster;
    struct reg_leader_calls *leader_calls;
    struct acl_config *acl; /* NULL: ACLs are off */
    const struct cluster_trust *trust;
    const char *refusal;           /* if not NULL, every agent is refused with this text */
    const char *insecure;          /* logged when the first agent connects; may be NULL */
    uint64_t reconnect_timeout_ms; /* after which a failed agent's node is removed */
    unsigned files_max;            /* the limit of file descriptors of the process */
    bool disable_coordinates;
    struct slice zone_subnets;             /* see struct agent_welcome */
    struct federation_settings federation; /* used if trust->wan is set */
    /* Passes a tunnel to a serving thread. Returns 0 if it took ownership. */
    int (*adopt_tunnel)(void *arg, struct reg_tunnel *tunnel);
    void *arg;
};

/* Creates the listener without starting its thread. Returns 0, E_NOMEM or E_FULL. */
int agent_listener_new(struct agent_listener **out,
                       const struct agent_listener_options *options,
                       struct errmsg *e);
int agent_listener_start(struct agent_listener *listener, struct errmsg *e);
/* Disconnects all agents and ends the thread. Replication must still run. NULL is allowed. */
void agent_listener_stop(struct agent_listener *listener);
/* Frees a stopped listener. NULL is allowed. */
void agent_listener_free(struct agent_listener *listener);

/* Takes ownership of @fd, a client agent's unread connection. Any thread may call it. */
void agent_listener_add(struct agent_listener *listener, int fd);
/* Sets limits.state_max_size and limits.state_max_live. Any thread may call it. */
void agent_listener_set_limits(struct agent_listener *listener,
                               uint64_t state_max,
                               uint64_t live_max);
/* Sets agent_failure_timeout. Any thread may call it. */
void agent_listener_set_failure_timeout(struct agent_listener *listener, uint32_t timeout_ms);
/* Returns the interface for agent/members and force-leave, which lives as long as @listener. */
struct reg_members *agent_listener_members(struct agent_listener *listener);
/* Returns the interface to the other datacenters likewise, or NULL if federation is disabled. */
struct reg_federation *agent_listener_federation(struct agent_listener *listener);

#endif
