/* The state of the connection as other threads see it. The connection thread writes it, and any
 * thread reads it. */
#ifndef CLUSTER_CLIENT_CLIENT_STATE_H_
#define CLUSTER_CLIENT_CLIENT_STATE_H_

#include "cluster/client/dial/server_list.h"
#include "registry/client_agent.h"

/* Figures for agent/self and metrics. */
struct client_info {
    char server[SERVER_NAME_SIZE];    /* the name of the agent's server; empty: none */
    char leader[SERVER_ADDRESS_SIZE]; /* the address of the leader; empty: unknown */
    uint32_t agents;          /* client agents in the datacenter, as of the last heartbeat */
    uint64_t disconnected_ms; /* 0 while connected */
};

struct client_state {
    /* Private. */
    _Atomic uint64_t status;     /* generation << 2 | has_leader << 1 | connected */
    _Atomic uint64_t current_ms; /* when the cache was last known to be current; 0: never */
    _Atomic enum join_outcome outcome;
    pthread_mutex_t lock; /* for the rest */
    pthread_cond_t settled_changed;
    bool settled;
    struct list notices;
    struct errmsg why;
    struct client_info info;
    uint64_t disconnected_since_ms;
    VECTOR(struct known_server) servers;
};

void client_state_init(struct client_state *state);
void client_state_fini(struct client_state *state);

/* ---- the connection thread ---- */

/* Sets the status, and queues the notices if it has changed. */
void client_state_set(struct client_state *state, bool connected, bool leader, uint64_t generation);
/* Sets the outcome of the attempts to join. Only JOIN_ACCEPTED ends a rejection. */
void client_state_set_outcome(struct client_state *state, enum join_outcome outcome);
/* Records that the cache was current @age_ms ago. */
void client_state_confirm(struct client_state *state, uint64_t age_ms);
/* Sets why the agent is not connected. */
void client_state_set_reason(struct client_state *state, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Copies the servers from heartbeats. @server is the name of the agent's own server, or "". */
void client_state_set_servers(struct client_state *state,
                              const struct server_list *servers,
                              const char *server,
                              uint32_t agents);
/* Ends client_state_await_settled(): the agent is connected, or will not be soon. */
void client_state_settle(struct client_state *state);

/* ---- any thread ---- */

struct reg_client_status client_state_status(struct client_state *state);
bool client_state_may_be_rejected(struct client_state *state);
struct reg_freshness client_state_freshness(struct client_state *state);
void client_state_explain(struct client_state *state, struct errmsg *out);
void client_state_view(struct client_state *state, struct reg_cluster_view *out);
struct client_info client_state_info(struct client_state *state);
/* Implements reg_client.notify. */
bool client_state_notify(struct client_state *state, struct reg_reply *notice, bool enable);
void client_state_await_settled(struct client_state *state, unsigned timeout_ms);

#endif
