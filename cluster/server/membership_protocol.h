/* The messages about client agents between the servers (registry/leader_call.h).
 *
 *     server                                              leader
 *     REPORT: connections that began, changed or ended ─►
 *            ◄───────────────────────────────────────────  summary: verdicts, counts, departures
 *            ◄───────────────────────────────────────────  POLL: requests a report
 *     FORCE_LEAVE ──────────────────────────────────────►
 *
 * The reports of a server form a session, which begins with all of its connections. After any error
 * the server begins a new session, so a message is never repeated.
 *
 * All functions are pure. A decoder returns 0 or E_PROTO, and its slices point into the input. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_PROTOCOL_H_
#define CLUSTER_SERVER_MEMBERSHIP_PROTOCOL_H_

#include "cluster/server/membership.h"
#include "registry/query/members.h"

/* The identity that an agent claims, and the record that it wants in the catalog. */
struct member_claim {
    uint64_t incarnation;
    bool may_write_node;
    struct reg_member_settings settings;
    struct reg_node node;
};
void member_claim_encode(struct buf *out, const struct member_claim *message);
/* Also returns E_PROTO if the name, ID, address or version is invalid. */
int member_claim_decode(struct slice in, struct member_claim *message);

/* The current state of one connection. */
struct connection_event {
    uint64_t connection; /* unique within a session */
    uint64_t age_ms;     /* since the agent connected */
    uint8_t leave;       /* 0, or enum agent_leave */
    bool ended;
    uint8_t loss;       /* enum member_loss, if the connection has ended */
    struct slice claim; /* encoded; empty if the connection has ended without a leave */
};
void connection_event_encode(struct buf *out, const struct connection_event *message);
int connection_event_decode(struct rd *in, struct connection_event *message);

struct membership_report {
    uint64_t term;
    uint64_t session;
    uint64_t sequence;   /* 0 begins the session */
    uint64_t polled_ms;  /* `leader_ms` of the last poll that the server has received, or 0 */
    uint64_t departures; /* `next_departure` of the session's last summary */
    bool complete;       /* no further event is waiting */
    bool stopping;       /* this is the last report */
    struct slice events; /* struct connection_event */
};

struct membership_poll {
    uint64_t term;
    uint64_t leader_ms; /* the leader's clock */
};

struct membership_force_leave {
    struct slice node;
    bool prune;
};

enum membership_message_kind { MEMBERSHIP_REPORT = 1, MEMBERSHIP_POLL, MEMBERSHIP_FORCE_LEAVE };

struct membership_message {
    uint8_t kind; /* enum membership_message_kind */
    union {
        struct membership_report report;
        struct membership_poll poll;
        struct membership_force_leave force_leave;
    };
};
void membership_message_encode(struct buf *out, const struct membership_message *message);
int membership_message_decode(struct slice in, struct membership_message *message);

enum member_verdict_kind {
    VERDICT_REGISTERED = 1, /* the leader's catalog has the node, and serfHealth passes */
    VERDICT_REFUSED,
    VERDICT_LEFT /* the node was removed after AGENT_LEAVE_NOW */
};

struct member_verdict {
    uint64_t connection;
    uint8_t kind;   /* enum member_verdict_kind */
    uint8_t reason; /* enum agent_refusal_reason, with VERDICT_REFUSED */
    struct slice text;
};
void member_verdict_encode(struct buf *out, const struct member_verdict *message);
int member_verdict_decode(struct rd *in, struct member_verdict *message);

/* An agent that was removed from the catalog. */
struct member_departure {
    struct reg_member member; /* with the status REG_SERVER_LEFT */
    bool listed;              /* false: agent/members does not show it */
    uint64_t age_ms;
};
void member_departure_encode(struct buf *out, const struct member_departure *message);
int member_departure_decode(struct rd *in, struct member_departure *message);

/* The response to a report. */
struct membership_summary {
    uint32_t alive; /* client agents in the datacenter */
    uint32_t failed;
    uint64_t next_departure;
    struct slice verdicts;   /* struct member_verdict */
    struct slice departures; /* struct member_departure */
};
void membership_summary_encode(struct buf *out, const struct membership_summary *message);
int membership_summary_decode(struct slice in, struct membership_summary *message);

#endif
