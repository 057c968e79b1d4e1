/* The data of the membership. For membership_uv.c, which exchanges messages with the leader, and
 * membership_agents.c, which admits this server's agents and watches their nodes. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_PRIVATE_H_
#define CLUSTER_SERVER_MEMBERSHIP_PRIVATE_H_

#include "base/mailbox.h"
#include "cluster/server/membership_leader.h"
#include "cluster/server/membership_reporter.h"

struct membership {
    struct membership_options options;
    struct reg_members interface;
    atomic_bool in_use; /* the catalog may contain a client agent */
    struct departures departures;
    struct membership_leader *leader;
    struct reporter *reporter;

    struct mailbox mailbox; /* each wake-up requests a step */
    uv_timer_t timer;
    struct queue inbox; /* struct reg_leader_call */
    struct reg_leader_handler handler;
    struct reg_leader_call report;
    bool report_in_flight;
    bool leads;
    bool started;
    bool stopped; /* set after other threads have lost access to @handler */
    atomic_uint n_alive;
    atomic_uint n_failed;
    unsigned alive_gauge;
    unsigned failed_gauge;

    /* Lists of struct member. */
    struct list touched;  /* to be compared with the store */
    struct list damaged;  /* their nodes differ from their claims; ordered by time */
    struct list waiting;  /* for the leader's verdict on their admission or leave */
    uint64_t isolated_ms; /* since when the leader cannot be reached; 0 while it can */
};

/* Passes a verdict of the leader to the agent's owner. */
void member_on_verdict(struct member *member, const struct member_verdict *verdict);
/* Works on the lists of members. Returns the time of the next step, or UINT64_MAX. */
uint64_t membership_step_agents(struct membership *membership, uint64_t now_ms);

#endif
