/* The calls in flight on a control connection. All functions run on the connection thread. */
#ifndef CLUSTER_CLIENT_CALLS_H_
#define CLUSTER_CLIENT_CALLS_H_

#include "cluster/client/server_link.h"

struct pending_call {
    uint64_t id; /* 0: the slot is free */
    server_link_done_fn *done;
    void *arg;
};

/* A zeroed table is empty. */
struct call_table {
    uint64_t last_id;
    struct pending_call slots[AGENT_CALLS_MAX];
};

/* Sends a call through link->send(), as server_link.call describes. */
int call_table_start(struct call_table *table,
                     struct server_link *link,
                     enum agent_call_kind kind,
                     struct slice body,
                     server_link_done_fn *done,
                     void *arg);
/* Completes the call that an AGENT_RESPONSE answers, if it is still in flight. Returns 0 or
 * E_PROTO. */
int call_table_complete(struct call_table *table, struct slice payload);
/* Completes all calls with @status. */
void call_table_fail(struct call_table *table, int status);

#endif
