/* The control connection after WELCOME: it passes frames to the subscriptions and the local state,
 * exchanges heartbeats, and knows whether the agent is connected.
 *
 *     CLOSED ─ WELCOME ─► SYNCING ─ all is compared ─► READY ─ failure ─► CLOSED
 *                                       ▲                │ WELCOME of another server
 *                                       └──── MOVING ◄───┘
 *
 * The agent is connected in READY and in MOVING, unless the server has no leader. All functions run
 * on the connection thread. */
#ifndef CLUSTER_CLIENT_CONTROL_H_
#define CLUSTER_CLIENT_CONTROL_H_

#include "cluster/client/barrier.h"
#include "cluster/client/calls.h"
#include "cluster/client/client_state.h"
#include "cluster/client/dial/server_file.h"
#include "cluster/client/link_health.h"
#include "cluster/client/local_sync.h"
#include "cluster/client/subscriptions.h"
#include "cluster/tunnel_opener.h"

enum control_phase {
    CONTROL_CLOSED,
    CONTROL_SYNCING,
    CONTROL_MOVING,
    CONTROL_READY,
    CONTROL_LEAVING /* only the response to the leave call matters */
};

/* The owner sets these borrowed pointers before it calls control_adopt(). */
struct control_parts {
    struct reg *store;
    struct client_state *state;
    struct server_list *servers;
    struct server_file *file;
    struct client_barrier *barrier;
    struct subscriptions *subscriptions;
    struct local_sync *local;
    struct rng *rng;
};

struct control {
    struct control_parts parts;
    struct server_link link;
    /* The owner may read these, and may clear upgrade_ms. */
    enum control_phase phase;
    bool connected;
    struct link_health health;
    struct link_times times;
    struct tunnel_target target;
    struct agent_tunnel_hello tunnel_hello;
    char address[SERVER_ADDRESS_SIZE];
    char server[SERVER_NAME_SIZE];
    uint64_t redial_ms;  /* after a loss, when the first attempt may begin */
    uint64_t upgrade_ms; /* when to reconnect for a new feature version; 0: it has not changed */
    /* Private. */
    uint8_t feature_version; /* of the WELCOME */
    struct cluster_conn *conn;
    struct call_table calls;
    int send_error; /* a frame was lost, so the connection must be closed */
    uint64_t opened_ms;
    uint64_t next_heartbeat_ms;
    uint64_t next_report_ms;   /* the earliest time for an additional heartbeat with lookups */
    uint64_t problems_version; /* as last sent on this connection; 0: there were none */
    uint64_t next_problems_ms; /* the earliest time for sending them again */
    uint32_t leader_age_ms;    /* of the last heartbeat */
};

void control_init(struct control *control);
/* Takes ownership of @conn, and closes the previous connection. */
void control_adopt(struct control *control,
                   struct cluster_conn *conn,
                   const char *address,
                   const struct agent_welcome *welcome);
/* Applies the timeouts, publishes the state and serves the read barrier. Call it before each wait
 * of the loop. Returns the time of clock_mono_ms() at which it must be called again, or
 * UINT64_MAX. */
uint64_t control_update(struct control *control);
/* Ends synchronization and calls AGENT_CALL_LEAVE. Returns as server_link.call does. */
int control_leave(struct control *control,
                  enum agent_leave mode,
                  server_link_done_fn *done,
                  void *arg);
/* Closes the connection, if there is one, without a penalty for its server. */
void control_disconnect(struct control *control);
/* Closes the connection, if there is one, because the agent stops. */
void control_close(struct control *control);

#endif
