/* The liveness tracker: the leader's record of which client agents are connected.
 *
 * It receives the servers' reports, decides conflicts of names and IDs, and determines the state
 * that each agent's node must have in the catalog. A tracker lasts for one Raft term. It is pure:
 * the caller supplies the time, sends the polls and writes the catalog.
 *
 * Invariants: an agent with a connection to any reporting server is alive. An agent fails only
 * after every reporting server has confirmed that the agent had not returned by its deadline. */
#ifndef CLUSTER_SERVER_LIVENESS_H_
#define CLUSTER_SERVER_LIVENESS_H_

#include "cluster/server/membership_protocol.h"

enum {
    /* The time that an agent has to return after ... */
    TRACKER_CLOSED_MS = 3000,    /* ... its host closed the connection */
    TRACKER_SILENT_MS = 1500,    /* ... its host stopped responding */
    TRACKER_SERVER_MS = 5000,    /* ... its server stopped */
    TRACKER_ELECTION_MS = 10000, /* ... all servers reported to a new leader without it */
    /* The least time for which an agent has been silent when its server reports ... */
    TRACKER_SILENT_FOR_MS = 3000,        /* ... MEMBER_SILENT */
    TRACKER_NO_HEARTBEAT_FOR_MS = 15000, /* ... MEMBER_NO_HEARTBEAT */
    /* A second agent with the name or ID of a connected agent is refused after this time. A dead
     * connection of the first agent is detected earlier. */
    TRACKER_CONFLICT_MS = 3500,
    TRACKER_HANDSHAKE_US = 1260, /* a server's CPU time for one connection */
    TRACKER_BURST_MIN = 20,      /* agents that can fail at once in a datacenter of any size */
    TRACKER_AGENTS_MAX = 500000
};

struct tracker;
struct tracked_agent;

struct tracker_options {
    uint64_t term;
    uint64_t reconnect_timeout_ms; /* after which a failed agent is removed */
    /* Returns 0 if the catalog permits @claim. Otherwise it returns an enum agent_refusal_reason,
     * and writes the explanation to @why. */
    uint8_t (*check_claim)(void *arg, const struct member_claim *claim, struct errmsg *why);
    void *arg;
};

/* Returns NULL without memory. */
struct tracker *tracker_new(const struct tracker_options *options);
void tracker_free(struct tracker *tracker);

/* Sets the least time between the last sign of an agent and its failure, which is 0 at first. It
 * applies to later losses, but not to an agent that leaves. */
void tracker_set_failure_timeout(struct tracker *tracker, uint32_t timeout_ms);

/* Adds an agent of the catalog unless its name is tracked. A failed agent has been critical for
 * @failed_for_ms. Returns 0, E_FULL or E_NOMEM. */
int tracker_add_member(struct tracker *tracker,
                       const struct reg_member *member,
                       uint64_t failed_for_ms,
                       uint64_t now_ms);

enum tracker_server_state {
    TRACKER_SERVER_ALIVE = 1,
    TRACKER_SERVER_SILENT, /* it may be frozen or cut off, and may still have agents */
    TRACKER_SERVER_STOPPED /* its process is not running */
};

struct tracker_server {
    uint64_t id;
    enum tracker_server_state state;
};

/* Sets the servers, including this one. The tracker waits for a report from each server that is
 * alive at the first call. @count is at most REG_SERVERS_MAX. */
void tracker_set_servers(struct tracker *tracker,
                         const struct tracker_server *servers,
                         size_t count);

/* Applies a report of @server, and appends the verdicts for that server to @verdicts. After an
 * error the server must begin a new session: E_NOTLEADER for another term, E_AGAIN for an unknown
 * session or server, E_PROTO or E_NOMEM. */
int tracker_on_report(struct tracker *tracker,
                      uint64_t server,
                      const struct membership_report *report,
                      uint64_t now_ms,
                      struct buf *verdicts);

/* Removes a failed agent, and an agent without a connection unless it returns in time. */
void tracker_force_leave(struct tracker *tracker, struct slice node, bool prune);

/* Applies the deadlines. Call it after each of the functions above, and at the time that it
 * returns. That time is UINT64_MAX while there are no agents. */
uint64_t tracker_step(struct tracker *tracker, uint64_t now_ms);

/* Returns the ID of a server that must be sent a poll, or 0. */
uint64_t tracker_next_poll(struct tracker *tracker);
/* Requests a poll of every server. */
void tracker_poll_all(struct tracker *tracker);

enum tracker_goal { TRACKER_PASSING, TRACKER_CRITICAL, TRACKER_REMOVED };

/* The state that a node must have in the catalog. It may already have it. */
struct tracker_write {
    struct tracked_agent *agent;
    enum tracker_goal goal;
    struct slice node;                /* valid until tracker_written() */
    const struct member_claim *claim; /* with TRACKER_PASSING; valid until the next call */
    bool listed;                      /* with TRACKER_REMOVED: agent/members shows it as left */
};

enum tracker_outcome {
    TRACKER_WRITTEN,
    TRACKER_RETRY,   /* the write is returned again */
    TRACKER_ABSENT,  /* the node is not a client agent, so it cannot be critical */
    TRACKER_REJECTED /* the catalog does not accept the claim */
};

/* Returns false if nothing must be written. Otherwise tracker_written() must follow, and the agent
 * has no other write until then. */
bool tracker_next_write(struct tracker *tracker, struct tracker_write *out);
/* Ends a write. @why explains TRACKER_REJECTED to the agent. */
void tracker_written(struct tracker *tracker,
                     struct tracked_agent *agent,
                     enum tracker_outcome outcome,
                     const char *why);

struct tracker_stats {
    uint32_t alive;
    uint32_t failed;
    bool throttled; /* so many agents have failed that some become critical late */
};
struct tracker_stats tracker_stats(const struct tracker *tracker);

#endif
