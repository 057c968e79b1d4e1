/* The membership of client agents, as one server takes part in it.
 *
 * Each server reports its connected agents to the leader. The leader decides conflicts of names and
 * IDs, tracks liveness, and is the only writer of the agents' nodes and serfHealth checks. All
 * functions run on the agent listener's thread, and no event runs inside a call. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_H_
#define CLUSTER_SERVER_MEMBERSHIP_H_

#include <uv.h>

#include "cluster/protocol.h"
#include "registry/core/reader.h"

struct membership;
struct member;
struct reg_leader_calls;
struct reg_members;

/* All pointers are borrowed until membership_free(). */
struct membership_options {
    uv_loop_t *loop;
    const char *node;
    struct reg *store;
    struct reg_reader *reader; /* the listener calls reg_reader_sync() when it is woken */
    struct queue *replies;     /* the listener calls reg_replies_run() when it is woken */
    struct reg_proposer *proposer;
    struct reg_cluster *cluster;
    struct reg_leader_calls *leader_calls;
    uint64_t reconnect_timeout_ms;
    const _Atomic uint32_t *failure_timeout_ms; /* a reload changes it */
};

/* Returns NULL without memory. */
struct membership *membership_new(const struct membership_options *options);
/* Closes the timers. The listener then runs its loop until membership_is_idle(). */
void membership_stop(struct membership *membership);
/* Returns true if no reply is outstanding. */
bool membership_is_idle(const struct membership *membership);
void membership_free(struct membership *membership);

/* Returns the interface for the HTTP API (registry/query/members.h). */
struct reg_members *membership_interface(struct membership *membership);
/* Returns the number of client agents in the datacenter, as of the leader's last response. */
uint32_t membership_count(const struct membership *membership);

struct member_events {
    /* The agent may be welcomed. */
    void (*admitted)(void *owner);
    /* The agent must be disconnected, before or after its admission. */
    void (*refused)(void *owner, const struct agent_refusal *refusal);
    /* The result of member_leave(). */
    void (*left)(void *owner, int status);
};

/* Announces an agent that has sent @hello, which is copied. @may_write_node is true if its token
 * has node:write on the name, or ACLs are off. Returns NULL without memory. */
struct member *member_connect(struct membership *membership,
                              const struct agent_hello *hello,
                              bool may_write_node,
                              const struct member_events *events,
                              void *owner);
/* Replaces the node record after another HELLO with the same name and ID. */
void member_update(struct member *member, const struct agent_hello *hello, bool may_write_node);
void member_leave(struct member *member, enum agent_leave mode);

enum member_loss {
    MEMBER_CLOSED,         /* the agent's host closed or reset the connection */
    MEMBER_SILENT,         /* the host stopped responding */
    MEMBER_NO_HEARTBEAT,   /* the host responds, but the agent does not */
    MEMBER_SERVER_STOPPING /* this server closed the connection */
};

/* Reports the end of the connection, and frees @member. No event follows. */
void member_disconnect(struct member *member, enum member_loss loss);

#endif
