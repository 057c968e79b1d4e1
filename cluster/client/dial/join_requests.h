/* Serves `rollcall join` on a client agent, one request at a time.
 *
 * A request succeeds if the address belongs to a server of the agent's cluster, or to a server that
 * welcomes the agent or asks it to wait. All functions run on the connection thread, except
 * join_requests_submit(). */
#ifndef CLUSTER_CLIENT_DIAL_JOIN_REQUESTS_H_
#define CLUSTER_CLIENT_DIAL_JOIN_REQUESTS_H_

#include "cluster/client/dial/dialer.h"
#include "cluster/client/dial/join_lookup.h"

struct join_requests {
    /* Private. */
    uv_loop_t *loop;
    struct server_list *servers;
    struct join_ports ports;
    struct queue queue;
    struct list waiting;
    struct reg_cluster_req *active; /* NULL: none */
    uint64_t deadline_ms;
    uint64_t retry_ms; /* when to try all addresses again; 0: no server was busy */
    struct join_lookup *lookup;
    struct join_result result; /* of the lookup; `why` then has the last failure */
    unsigned tried;            /* addresses of @result that have failed */
    bool dialing;              /* the next address was passed to the dialer */
};

/* @wake runs on the thread of a new request. */
void join_requests_init(struct join_requests *joins,
                        uv_loop_t *loop,
                        struct server_list *servers,
                        struct join_ports ports,
                        void (*wake)(void *),
                        void *wake_arg);
/* Takes a request with REG_CLUSTER_JOIN. Returns 0, E_FULL or E_CANCELED. */
int join_requests_submit(struct join_requests *joins, struct reg_cluster_req *req);
/* Advances the requests. @address is that of the control connection, or NULL. Call it before
 * dialer_update(). Returns the time of uv_now() at which it must be called again, or UINT64_MAX. */
uint64_t join_requests_update(struct join_requests *joins, const char *address);
void join_requests_on_failure(struct join_requests *joins, const struct dial_failure *failure);
/* Call it when the dialer has ended all attempts, as it does after a WELCOME. */
void join_requests_on_cancel(struct join_requests *joins);
/* Cancels all requests, and refuses further ones. */
void join_requests_stop(struct join_requests *joins);
void join_requests_fini(struct join_requests *joins);

#endif
