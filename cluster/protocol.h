/* The messages between a client agent and a server, after the connection is authenticated.
 *
 *     agent                                   server
 *     HELLO ─────────────────────────────────►
 *           ◄───────────────────────────────── WELCOME or REFUSED
 *     SUBSCRIBE, UNSUBSCRIBE ────────────────►
 *           ◄───────────────────────────────── UPDATE (registry/cache/update.h)
 *     CALL ──────────────────────────────────►
 *           ◄───────────────────────────────── RESPONSE, after all updates that the call covers
 *     HEARTBEAT ◄───────────────────────────► HEARTBEAT
 *
 * All functions are pure. A decoder returns 0 or E_PROTO, and its slices point into the payload. It
 * ignores trailing bytes, so that a later version can append fields. */
#ifndef CLUSTER_PROTOCOL_H_
#define CLUSTER_PROTOCOL_H_

#include "registry/cluster.h"
#include "registry/command.h"

enum {
    AGENT_PROTOCOL_VERSION = 1,
    AGENT_CLUSTER_ID = 16,        /* bytes */
    AGENT_TICKET = 16,            /* bytes */
    AGENT_HELLO_MAX = 128 * 1024, /* bytes of a payload before the agent is admitted */
    AGENT_PROBLEMS_MAX = 8192,    /* bytes of a payload */
    AGENT_COMMANDS_MAX = 64,      /* in one AGENT_CALL_PROPOSE */
    AGENT_CALLS_MAX = 16          /* in flight on one connection */
};

/* Lower frame types belong to the handshake (connection.h). */
enum agent_frame {
    AGENT_HELLO = 32, /* an agent sends it again when its node record or its tokens change */
    AGENT_WELCOME,
    AGENT_REFUSED,
    /* From a server: struct agent_status. From an agent: empty, or a report of lookups
     * (registry/lookups/agent_lookups.h). */
    AGENT_HEARTBEAT,
    AGENT_SUBSCRIBE,
    AGENT_UNSUBSCRIBE,
    AGENT_UPDATE,
    AGENT_CALL,
    AGENT_RESPONSE,
    AGENT_FORGET, /* only between servers (federation/wan_protocol.h) */
    /* All problems of an agent (base/log/problems.h), after each change. */
    AGENT_PROBLEMS,
    AGENT_UPDATE_PART /* precedes the rest of an AGENT_UPDATE that exceeds a frame */
};

/* The tokens of an agent's configuration. Each may be empty. */
struct agent_tokens {
    struct slice agent;
    struct slice fallback; /* acl.tokens.default */
    struct slice dns;
};

enum agent_hello_flag {
    AGENT_HELLO_SAME_CLUSTER = 1 /* a server of another cluster must refuse the agent */
};

/* The first message of a control connection. */
struct agent_hello {
    uint8_t feature_version; /* FEATURE_VERSION of the agent, which implies its record versions */
    uint8_t cluster[AGENT_CLUSTER_ID]; /* of the last WELCOME; zeros if there was none */
    uint64_t incarnation;              /* random; the same for all connections of one process */
    uint64_t highest_index;            /* the highest index that the agent has seen in @cluster */
    uint64_t reconnect_timeout_ms;     /* advertise_reconnect_timeout; 0: the servers' setting */
    uint16_t serf_port;                /* shown by agent/members */
    struct slice datacenter;
    struct slice version; /* the Consul version that agent/members shows */
    struct reg_node node;
    struct agent_tokens tokens;
    uint8_t flags;        /* enum agent_hello_flag */
    struct slice release; /* ROLLCALL_VERSION */
    struct slice secret;  /* proves that the agent has the node's data directory; may be empty */
};
void agent_hello_encode(struct buf *out, const struct agent_hello *message);
int agent_hello_decode(struct slice in, struct agent_hello *message);

enum { AGENT_TUNNEL_SHARED = 1 }; /* the server accepts HTTP/2 on the tunnel */

/* The HELLO of a tunnel. The server's WELCOME has one byte of flags. */
struct agent_tunnel_hello {
    uint8_t ticket[AGENT_TICKET]; /* of the agent's control connection to the same server */
};
void agent_tunnel_hello_encode(struct buf *out, const struct agent_tunnel_hello *message);
int agent_tunnel_hello_decode(struct slice in, struct agent_tunnel_hello *message);

struct agent_server {
    struct slice name;
    struct slice node_id;
    struct slice address; /* "ip:port" of the server port */
    uint8_t status;       /* enum reg_server_status */
    bool leader;
};

/* The heartbeat of a server. It is also sent as soon as @has_leader or the servers change. */
struct agent_status {
    bool has_leader;
    uint32_t leader_age_ms; /* reg_freshness.age_ms of the server */
    uint32_t heartbeat_ms;  /* the interval for both sides */
    uint32_t agents;        /* client agents in the datacenter, or 0 if that is unknown */
    unsigned n_servers;     /* 0: the list has not changed */
    struct agent_server servers[REG_SERVERS_MAX];
    uint8_t feature_version;     /* of the cluster */
    uint32_t failure_timeout_ms; /* agent_failure_timeout */
};
void agent_status_encode(struct buf *out, const struct agent_status *message);
int agent_status_decode(struct slice in, struct agent_status *message);

struct agent_welcome {
    uint8_t cluster[AGENT_CLUSTER_ID];
    uint8_t ticket[AGENT_TICKET]; /* random; opens tunnels while this connection lasts */
    struct slice server;          /* the node name of the sender */
    struct agent_status status;   /* includes the servers */
    struct slice zone_subnets;    /* registry/cache/zone_subnets.h; may be empty */
};
void agent_welcome_encode(struct buf *out, const struct agent_welcome *message);
int agent_welcome_decode(struct slice in, struct agent_welcome *message);

enum agent_refusal_reason {
    AGENT_REFUSED_OTHER = 1,    /* the operator must act, for example on another datacenter */
    AGENT_REFUSED_BUSY,         /* this server is full, behind or stopping; another may accept */
    AGENT_REFUSED_SAME_ID,      /* a live node has this ID */
    AGENT_REFUSED_SAME_NAME,    /* another node has this name */
    AGENT_REFUSED_OTHER_CLUSTER /* see AGENT_HELLO_SAME_CLUSTER */
};

/* A server may also send it on an open connection, which it then closes. */
struct agent_refusal {
    uint8_t reason;            /* enum agent_refusal_reason */
    struct slice text;         /* tells the operator what to do */
    struct slice other_server; /* "ip:port" of a server to try next, or empty */
};
void agent_refusal_encode(struct buf *out, const struct agent_refusal *message);
int agent_refusal_decode(struct slice in, struct agent_refusal *message);

enum agent_call_kind {
    /* Body: u8 consistent. The response has no body. */
    AGENT_CALL_READ_BARRIER = 1,
    /* Body: up to AGENT_COMMANDS_MAX commands. The response has one result for each. */
    AGENT_CALL_PROPOSE,
    /* Body: u8 enum agent_leave. The response has no body. */
    AGENT_CALL_LEAVE,
    /* No body. The response is a struct coordinate_survey (coordinates.h). */
    AGENT_CALL_COORDINATES,
    /* Only between servers (federation/acl_diff.h). The body of an error is its text. */
    AGENT_CALL_ACL_DIFF,
    /* Likewise (federation/fallback_protocol.h). */
    AGENT_CALL_FALLBACK,
    /* Likewise (federation/keyring_protocol.h). */
    AGENT_CALL_KEYRING,
    /* Body: up to AGENT_COMMANDS_MAX pairs of a token and a service name, as buf_put_bytes(). An
     * empty name means a check of the node. The response has a result for each pair, which says
     * whether the token may register it. */
    AGENT_CALL_CHECK_TOKENS
    /* An agent of the previous release also sends the next value, and accepts E_UNSUPPORTED. */
};

enum agent_leave {
    AGENT_LEAVE_UNLESS_RESTARTED = 1, /* a signal: the node stays if the agent returns at once */
    AGENT_LEAVE_NOW                   /* `rollcall leave`: the response follows the removal */
};

struct agent_call {
    uint64_t id;
    uint8_t kind; /* enum agent_call_kind */
    struct slice body;
};
void agent_call_encode(struct buf *out, const struct agent_call *message);
int agent_call_decode(struct slice in, struct agent_call *message);

struct agent_response {
    uint64_t id;
    int status; /* 0, or a negative error code */
    struct slice body;
};
void agent_response_encode(struct buf *out, const struct agent_response *message);
int agent_response_decode(struct slice in, struct agent_response *message);

/* One command of AGENT_CALL_PROPOSE. The server proposes the commands of a call in their order. */
struct agent_command {
    struct slice token;   /* the secret that authorizes the command; empty: anonymous */
    struct slice address; /* of the caller, for history; empty if there was no caller */
    struct slice note;    /* the caller's ?note= */
    struct slice command; /* encoded by registry/command.h, without an author */
};
void agent_command_encode(struct buf *out, const struct agent_command *message);
/* Decodes the next command of @in. The caller stops when rd_left() is 0. */
int agent_command_decode(struct rd *in, struct agent_command *message);

struct reg_deregister;
/* Encodes a command for @node that changes nothing, but uses up one index. The command removes
 * the check `serfHealth` only if that is a drain, which it never is. */
void agent_reservation_encode(struct buf *out, struct slice node);
bool agent_is_reservation(const struct reg_deregister *command);

struct agent_result {
    int status;        /* reg_proposal.status. E_UNKNOWN: the command may still be applied */
    int rejection;     /* 0, or why the command was rejected: E_DENIED, E_NOSPACE, E_INVAL, ... */
    bool ok;           /* reg_result.ok */
    bool changed;      /* reg_result.changed */
    uint64_t index;    /* reg_result.index */
    struct slice text; /* explains @rejection */
};
void agent_result_encode(struct buf *out, const struct agent_result *message);
/* Decodes the next result of @in. */
int agent_result_decode(struct rd *in, struct agent_result *message);

#endif
