/* Messages between the leader and the other servers, for a component outside raft/.
 *
 * raft/ carries the bytes and does not interpret them. A message to this server itself takes the
 * same path without the network. Any thread may call these functions. */
#ifndef REGISTRY_LEADER_CALL_H_
#define REGISTRY_LEADER_CALL_H_

#include "registry/port.h"

/* One call, for both its sender and its handler. It follows the rules of port.h. */
struct reg_leader_call {
    struct reg_reply reply;
    struct buf request;  /* owned by the sender */
    struct buf response; /* written by the handler, and owned by the sender */
    uint64_t from;       /* the Raft ID of the sender; set by raft/ */
    uint64_t to;         /* used by raft/ */
    /* The handler's status. E_NOTLEADER: no leader is known. E_CONN: the call was not delivered.
     * E_UNKNOWN: no response arrived in time. E_CANCELED: this server stops. */
    int status;
};

struct reg_leadership {
    uint64_t term; /* of the current leader; 0 if no leader is known */
    bool leads;    /* this server is the leader, and its store has all entries of earlier terms */
};

/* The receiver of calls and notifications. */
struct reg_leader_handler {
    /* Receives the `reply.link` of each call. The handler ends each with
     * reg_leader_call_respond(). */
    struct queue *calls;
    /* Runs on another thread when the leadership has changed. It must not block. */
    void (*leadership_changed)(void *arg);
    void *arg;
};

struct reg_leader_calls {
    /* Sends @call to the leader once. Returns 0, E_FULL or E_CANCELED. */
    int (*submit)(struct reg_leader_calls *self, struct reg_leader_call *call);
    /* Sends a copy of @message to the server with the Raft ID @server. It may be lost. */
    void (*notify)(struct reg_leader_calls *self, uint64_t server, struct slice message);
    struct reg_leadership (*leadership)(struct reg_leader_calls *self);
    /* Sets the handler, which is borrowed, or removes it with NULL. The previous handler is not
     * used after this function returns. */
    void (*serve)(struct reg_leader_calls *self, const struct reg_leader_handler *handler);
};

/* Returns @call to its sender. The caller must not use it afterwards. */
static inline void reg_leader_call_respond(struct reg_leader_call *call, int status)
{
    call->status = buf_ok(&call->response) ? status : E_NOMEM;
    /* A reply queue stays open while a reply is outstanding. */
    (void)queue_push_reply(call->reply.to, &call->reply.link);
}

#endif
