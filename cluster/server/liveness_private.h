/* The data of the liveness tracker. For the files liveness*.c only.
 *
 *     liveness.c          the states of agents, their deadlines and their writes
 *     liveness_servers.c  the sessions of servers, and their connections
 *     liveness_claims.c   conflicts of names and IDs */
#ifndef CLUSTER_SERVER_LIVENESS_PRIVATE_H_
#define CLUSTER_SERVER_LIVENESS_PRIVATE_H_

#include "base/intrusive/heap.h"
#include "cluster/server/liveness.h"

/*                 ┌─ its connection ends ─► LOST ──────────────────┬─► FAILED
 *     CONNECTED ──┤                                                │     │ reconnect timeout
 *                 └─ its server fails ─► UNREPORTED ─► ORPHANED ───┤     ▼
 *                                                       leaving    └─► REMOVED
 *
 * A new connection leads from every state except REMOVED to CONNECTED. */
enum tracked_state {
    TRACKED_CONNECTED,
    TRACKED_LOST,
    TRACKED_UNREPORTED, /* it has no deadline until all servers have listed their connections */
    TRACKED_ORPHANED,   /* it is probably running, and looking for a server */
    TRACKED_FAILED,
    TRACKED_REMOVED /* it is freed when its node is removed */
};

struct tracked_agent {
    struct slice name; /* the key in `by_name` */
    struct slice id;   /* the key in `by_id`; empty if the agent has none */
    char id_text[UUID_LEN];
    char address[REG_MEMBER_ADDRESS_MAX + 1];
    enum tracked_state state;
    bool leaving;  /* it is removed at its deadline */
    bool unlisted; /* it is not shown as left after its removal */
    bool writing;
    bool changed;         /* during the write */
    uint64_t incarnation; /* 0: it has not connected in this term */
    uint64_t newest_ms;   /* when its newest connection began */
    uint64_t reconnect_timeout_ms;
    uint64_t remove_ms;    /* in TRACKED_FAILED */
    uint64_t grace_end_ms; /* while it is lost or orphaned: its deadline if it leaves */
    struct heap_node deadline;
    struct list connections;
    struct list unreported_link;
    struct list write_link;
    char name_text[];
};

struct tracked_connection {
    uint64_t id; /* the key in the server's `by_id` */
    struct tracked_server *server;
    struct tracked_agent *agent; /* NULL while its claim is undecided */
    struct list server_link;
    struct list link; /* in the agent's `connections`, or in `undecided` */
    uint64_t connected_ms;
    uint64_t reported_ms; /* when the tracker learned of it */
    uint8_t leave;        /* 0, or enum agent_leave */
    bool needs_verdict;
    char *encoded_claim; /* @claim points into it */
    struct member_claim claim;
};

struct tracked_server {
    uint64_t id; /* 0: the slot is free */
    enum tracker_server_state state;
    bool awaited; /* no agent fails without its confirmation */
    bool has_session;
    bool listed; /* the session has reported all connections */
    bool poll_due;
    bool polled_for_verdicts;
    unsigned silent_ticks; /* since its last complete report */
    uint64_t session;
    uint64_t next_sequence;
    uint64_t confirmed_ms; /* the tracker knows all events of this server up to this time */
    void *by_id;           /* tsearch() */
    struct list connections;
    struct buf verdicts;
};

struct tracker {
    struct tracker_options options;
    uint32_t failure_timeout_ms;
    void *by_name; /* tsearch() */
    void *by_id;
    uint32_t n_agents;
    uint32_t n_failed;
    struct list undecided; /* struct tracked_connection */
    struct list unreported;
    struct list writes;
    /* The deadlines of agents that will fail, will be removed, and have failed. */
    struct heap missing, leaving, failed;

    bool has_servers;
    bool after_election;    /* no unreported agent has had a deadline yet */
    bool server_was_silent; /* an unreported agent may not have noticed the loss of its server */
    struct tracked_server servers[REG_SERVERS_MAX];

    uint64_t tick_ms;   /* when all servers are polled next */
    uint64_t review_ms; /* when the undecided claims are judged next */
    uint64_t polled_ms; /* when all servers were polled last */
    uint64_t wanted_ms; /* a deadline waits for the confirmation of this time */
    uint64_t storm_us;  /* when the servers will have had time for all handshakes */
    uint64_t throttle_debt;
    uint64_t throttle_ms; /* when the debt was last reduced */
    bool throttled;
};

/* ---- liveness.c ---- */

struct tracked_agent *tracked_find_name(const struct tracker *tracker, struct slice name);
struct tracked_agent *tracked_find_id(const struct tracker *tracker, struct slice id);
/* Creates an unreported agent. Returns NULL at the limit or without memory. */
struct tracked_agent *tracked_new(struct tracker *tracker, struct slice name);
/* Copies the ID, address and timeout. No other agent may have the ID. */
void tracked_describe(struct tracker *tracker,
                      struct tracked_agent *agent,
                      struct slice id,
                      struct slice address,
                      uint64_t reconnect_timeout_ms);
/* Changes the state, and clears the deadline. Queues a write if the state requires one. */
void tracked_set_state(struct tracker *tracker,
                       struct tracked_agent *agent,
                       enum tracked_state state);
void tracked_queue_write(struct tracker *tracker, struct tracked_agent *agent);
/* Starts the grace period of an agent whose last connection has ended. */
void tracked_lose(struct tracker *tracker,
                  struct tracked_agent *agent,
                  enum member_loss loss,
                  uint64_t now_ms);
/* Removes a failed agent at once, and any other agent at its deadline. */
void tracked_leave(struct tracker *tracker, struct tracked_agent *agent);
/* Returns true if the servers have confirmed the earlier time @time_ms. Otherwise they are polled.
 */
bool tracker_confirm(struct tracker *tracker, uint64_t time_ms);

/* ---- liveness_servers.c ---- */

/* Returns the time up to which all events are known, or 0 if no server is reporting. */
uint64_t tracker_confirmed_ms(const struct tracker *tracker);
/* Returns true if there is a reporting server, and each has listed its connections. */
bool tracker_servers_are_listed(const struct tracker *tracker);
/* Counts one poll interval, and gives up on the servers that have been silent for too long. */
void tracker_tick_servers(struct tracker *tracker);
void tracker_free_servers(struct tracker *tracker);
/* Queues a verdict. VERDICT_REFUSED and VERDICT_LEFT also free @connection. */
void connection_judge(struct tracked_connection *connection,
                      enum member_verdict_kind kind,
                      uint8_t reason,
                      const char *text);

/* ---- liveness_claims.c ---- */

/* Attaches an undecided connection to its agent, refuses it, or leaves it undecided. */
void claim_decide(struct tracker *tracker, struct tracked_connection *connection, uint64_t now_ms);
/* Applies the changed claim or leave of an attached connection. */
void claim_apply(struct tracker *tracker, struct tracked_connection *connection);
/* Returns the claim of the newest connection of a connected agent. */
const struct member_claim *claim_newest(const struct tracked_agent *agent);

#endif
