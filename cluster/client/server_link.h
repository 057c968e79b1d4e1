/* The control connection, as the other parts of the connection thread use it. */
#ifndef CLUSTER_CLIENT_SERVER_LINK_H_
#define CLUSTER_CLIENT_SERVER_LINK_H_

#include "cluster/protocol.h"

/* Receives the response to a call. @status is the server's, E_UNKNOWN if the connection ended
 * first, or E_CANCELED. @body is valid during the call. */
typedef void server_link_done_fn(void *arg, int status, struct slice body);

struct server_link {
    /* Queues a frame. Returns 0, or E_CONN if there is no connection. */
    int (*send)(struct server_link *self, enum agent_frame type, struct slice payload);
    /* Starts a call. After 0, @done runs exactly once, and never inside this function. Returns
     * E_CONN or E_FULL (AGENT_CALLS_MAX) otherwise. */
    int (*call)(struct server_link *self,
                enum agent_call_kind kind,
                struct slice body,
                server_link_done_fn *done,
                void *arg);
};

#endif
