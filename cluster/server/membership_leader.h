/* The leader's part of the membership: it connects the liveness tracker and the health reconciler
 * to the store and to the other servers. On a follower it is inactive. All functions run on the
 * agent listener's thread. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_LEADER_H_
#define CLUSTER_SERVER_MEMBERSHIP_LEADER_H_

#include "cluster/server/membership_departures.h"

struct membership_leader;

/* @wake requests a call of membership_leader_step(). All pointers are borrowed. Returns NULL
 * without memory. */
struct membership_leader *membership_leader_new(const struct membership_options *options,
                                                struct departures *departures,
                                                void (*wake)(void *arg),
                                                void *arg);
/* It must be inactive and idle. NULL is allowed. */
void membership_leader_free(struct membership_leader *leader);
/* Returns true if no proposal is in flight. */
bool membership_leader_is_idle(const struct membership_leader *leader);

/* Sets the term in which this server leads, or 0 if it does not. A new term starts with the client
 * agents of the catalog. */
void membership_leader_set_term(struct membership_leader *leader, uint64_t term, uint64_t now_ms);
/* Handles the report or force-leave @message of @call. Returns the status of the response. */
int membership_leader_handle(struct membership_leader *leader,
                             struct reg_leader_call *call,
                             const struct membership_message *message,
                             uint64_t now_ms);
/* Applies deadlines, writes and polls. Returns the time of the next step, or UINT64_MAX. */
uint64_t membership_leader_step(struct membership_leader *leader, uint64_t now_ms);

#endif
