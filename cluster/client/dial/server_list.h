/* The servers that a client agent knows: those that heartbeats list, and the IP addresses of its
 * join addresses. A function that adds or removes a server invalidates pointers into the list. */
#ifndef CLUSTER_CLIENT_DIAL_SERVER_LIST_H_
#define CLUSTER_CLIENT_DIAL_SERVER_LIST_H_

#include <sys/socket.h>

#include "base/vector.h"
#include "cluster/client/dial/retry.h"
#include "cluster/protocol.h"
#include "transport/address.h"

enum { SERVER_LIST_MAX = 256, SERVER_NAME_SIZE = 129, CLUSTER_CHANGE_WAIT_MS = 30000 };

/* Why a server is in the list. It is removed when no source is left. */
enum server_source {
    SERVER_FROM_HEARTBEAT = 1,
    SERVER_FROM_CONFIG = 2, /* retry_join */
    SERVER_FROM_JOIN = 4    /* `rollcall join` */
};

/* The result of the last attempt at an address since the agent was last welcomed. */
enum dial_result {
    DIAL_UNTRIED,
    DIAL_DELAYED,     /* the server is running, and the agent must try again */
    DIAL_UNAVAILABLE, /* no working server has responded */
    /* The following results are rejections. */
    DIAL_REJECTED, /* the settings or credentials do not match */
    DIAL_CONFLICT, /* the agent's cluster has another node with its name or ID */
    DIAL_OTHER_CLUSTER
};

struct known_server {
    char address[SERVER_ADDRESS_SIZE]; /* "ip:port" */
    unsigned sources;                  /* enum server_source */
    struct retry retry;
    bool dial_once;      /* the next attempt is wanted although the agent has a connection */
    bool join_requested; /* `rollcall join` wants that attempt, so it may change the cluster */
    enum dial_result result;
    uint64_t result_since_ms; /* when @result last changed */
    uint64_t tried_ms;        /* when the last failed attempt began */
    int logged_status;        /* of the last failure that was logged */
    uint64_t logged_ms;       /* when it was logged */
    /* From heartbeats: */
    char name[SERVER_NAME_SIZE];
    char node_id[UUID_LEN + 1];
    uint8_t status; /* enum reg_server_status */
    bool leader;
};

struct server_list {
    const char *node_id;               /* of the agent; borrowed */
    uint8_t cluster[AGENT_CLUSTER_ID]; /* that the agent belongs to; zeros: none yet */
    bool is_pinned; /* the agent has joined @cluster, so its ID is saved and HELLO demands it */
    bool retry_join_changed; /* since the agent was last welcomed */
    VECTOR(struct known_server) all;
};

void server_list_fini(struct server_list *list);

/* Returns the server at @address, or NULL. */
struct known_server *server_list_find(const struct server_list *list, const char *address);
/* Returns the live server with the highest rank, or NULL. */
struct known_server *server_list_preferred(const struct server_list *list);

/* Adds @source to the server at @address, which is created if necessary. Returns NULL if @address
 * is not "ip:port", or if the list is full. */
struct known_server *server_list_add(struct server_list *list,
                                     struct slice address,
                                     enum server_source source);
/* Removes @source from the server at @address. */
void server_list_remove(struct server_list *list, const char *address, enum server_source source);

/* Replaces the servers from heartbeats with those in @status. Returns true if their names or
 * addresses changed. */
bool server_list_update(struct server_list *list, const struct agent_status *status);

/* Returns true if the agent may join another cluster at @server. The operator must have given that
 * address. Every other address must lead to another cluster, or must have failed since the other
 * cluster appeared. A failure must last CLUSTER_CHANGE_WAIT_MS, unless retry_join has changed. */
bool server_list_may_change_cluster(const struct server_list *list,
                                    const struct known_server *server);

enum join_outcome {
    JOIN_UNDECIDED, /* a server may still accept the agent */
    JOIN_ACCEPTED,
    JOIN_UNAVAILABLE, /* the servers are down or unreachable */
    JOIN_REJECTED     /* the operator must act */
};
/* Summarizes the results of all addresses while the agent has no connection. */
enum join_outcome server_list_outcome(const struct server_list *list);

/* Appends the cluster ID and the servers from heartbeats to @out. @join_hash identifies the join
 * addresses. */
void server_list_encode(const struct server_list *list, uint64_t join_hash, struct buf *out);
/* Adds the servers that server_list_encode() wrote. Returns E_CORRUPT, or E_INVAL if the join
 * addresses have changed since: they may now belong to another cluster. */
int server_list_decode(struct server_list *list, uint64_t join_hash, struct slice saved);

/* Converts "ip:port". Returns false if @address has another form. */
bool server_list_sockaddr(const char *address, struct sockaddr_storage *out);

#endif
