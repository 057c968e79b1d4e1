/* Carries calls to the leader and notifications from it (registry/leader_call.h).
 *
 * For raft/ only. The functions run on the core thread. */
#ifndef RAFT_LEADER_CALLS_H_
#define RAFT_LEADER_CALLS_H_

#include "raft/net/peers_uv.h"
#include "registry/leader_call.h"

struct repl;

struct leader_calls {
    struct reg_leader_calls port;
    struct queue in; /* struct reg_leader_call, from any thread */
    /* The lock protects the following fields. Only the core writes @leadership. */
    pthread_mutex_t lock;
    const struct reg_leader_handler *handler;
    struct reg_leadership leadership;
};

void leader_calls_init(struct repl *repl);
void leader_calls_fini(struct repl *repl);
/* Publishes the leadership, and sends the submitted calls. Cancels them if the server stops. */
void leader_calls_step(struct repl *repl);
/* Handles CALL_MEMBERSHIP from the server @from. */
void leader_calls_receive(struct repl *repl,
                          struct peer_call *peer_call,
                          uint64_t from,
                          struct slice body);

#endif
