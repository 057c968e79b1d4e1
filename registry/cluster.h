/* The cluster as one of its servers sees it, and what an operator may ask of it: the door between
 * raft/, which implements it, and api/ and cli/, which use it. */
#ifndef REGISTRY_CLUSTER_H_
#define REGISTRY_CLUSTER_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/log/conditions.h"
#include "registry/erasure_status.h"
#include "registry/port.h"

enum { REG_SERVERS_MAX = 64, REG_WHY = 256 };
#define REG_FINALIZE_NEVER UINT32_MAX

/* Consul's numbers (agent/members). */
enum reg_server_status {
    REG_SERVER_NONE,
    REG_SERVER_ALIVE = 1,
    REG_SERVER_LEAVING = 2,
    REG_SERVER_LEFT = 3,
    REG_SERVER_FAILED = 4
};

/* One server, ourselves included. Texts are NUL-terminated and may be "" when not known yet. */
struct reg_server {
    uint64_t raft_id;
    char node_id[40];
    char name[128];
    char stored_name[128]; /* from the catalog, if it has not sent its name since our start */
    char host[64];      /* advertised IP address */
    char address[128];  /* "host:port" of its port 8300 */
    uint16_t port;      /* 8300 */
    uint16_t serf_port; /* what the members list shows */
    uint16_t http_port; /* 0: HTTP is disabled */
    char datacenter[64];
    char version[32]; /* Consul version it speaks for */
    uint32_t expect;  /* bootstrap_expect */
    bool has_acls;    /* acl.enabled is true in its configuration */
    bool denies;      /* ... and acl.default_policy is "deny" */
    enum reg_server_status status;
    bool self;
    bool leader;
    bool configured; /* it is in the Raft configuration */
    bool voter;
    bool read_replica;        /* it never becomes a voter */
    bool stopping;            /* it said last that it stops, and may come back */
    bool idle;                /* no clients are sent to it yet */
    bool disk_low;            /* its disk is nearly full */
    bool healthy;             /* in autopilot's sense */
    int64_t stable_since_ns;  /* wall clock: since when `healthy` is what it is */
    uint64_t last_contact_ms; /* since it was heard; 0 for ourselves */
    uint64_t last_index;
    uint64_t last_term;
    uint64_t applied_index; /* the last log entry in its store, as it last reported; 0: unknown */
    bool unavailable; /* it refuses heartbeats: it has lost the leader or cannot store the log */
    bool has_leader;  /* it last reported that it knows a leader */
    bool indirect;    /* this server cannot reach it, but the leader can */
    bool refuses;     /* it has refused a connection since it was last heard: it is not running */
    bool dial_failed; /* the last TCP connect failed; a frozen server still accepts connections */
    bool knows_unmet; /* it lists a server that this server has not met since its start */
    bool is_rejected; /* its process is running, but the handshake with it fails */
    bool has_twin;    /* it has run beside a server with the same name, which is still alive */
    struct reg_erasure_status erasure;
    char release[32];        /* its version of Rollcall */
    uint8_t feature_version; /* the highest that it supports; 0: unknown */
    /* The time until it permits an automatic finalization, or REG_FINALIZE_NEVER. */
    uint32_t finalize_wait_s;
    bool has_report;          /* @required_version is known */
    uint8_t required_version; /* releases with a lower feature version cannot open its data */
    bool has_sent_problems;   /* its recent problems are known (base/log/problems.h) */
    bool has_backups;         /* it last reported that it has a schedule of snapshots */
};

/* A problem that a server finds in its view of the cluster. */
struct reg_view_problem {
    enum condition condition;
    char subject[128]; /* the name or address of a server, or "" */
    uint64_t raft_id;  /* of that server, or 0 */
    char cause[REG_WHY + 128]; /* callers without a token may read it */
    char detail[REG_WHY * 2];  /* follows the cause in `rollcall status`; may be "" */
};
enum { REG_VIEW_PROBLEMS_MAX = 12 };

struct reg_cluster_view {
    bool healthy;               /* every configured server is, and there is a leader */
    unsigned failure_tolerance; /* voters that may still fail */
    unsigned missing_voters;    /* not 0: the cluster should tolerate a failure, but is too small */
    bool disks_full;            /* the quorum depends on a server whose disk is nearly full */
    uint64_t leader_id;         /* 0: unknown */
    uint64_t term;
    unsigned n;
    struct reg_server servers[REG_SERVERS_MAX]; /* sorted by name; ourselves among them */
    char not_ready[REG_WHY]; /* why no clients may be sent here (raft/membership/ready.h), or "" */
    char no_leader_hint[REG_WHY]; /* without a leader, the next step; may be "" */
    /* Why this server and another one reject each other, or NULL. It is a literal without names or
     * addresses, so callers without a token may read it. */
    const char *rejection;
    unsigned n_problems;
    struct reg_view_problem problems[REG_VIEW_PROBLEMS_MAX]; /* in the order of their conditions */
    bool leader_elsewhere;  /* a server that this one reaches is ready and has a leader */
    bool quorum_elsewhere;  /* the same, or the servers that it cannot reach may have a quorum */
    uint8_t cluster_id[16]; /* zeros until this server is a member of a cluster */
    /* Names the servers that prevent the finalization of an upgrade; "" if there are none. */
    char not_finalizable[REG_WHY];
    uint32_t finalize_wait_s; /* the longest of all servers */
    uint8_t feature_version;  /* the highest of all servers */
};

/* Returns the name of @server for a message, or "unknown". */
const char *reg_server_label(const struct reg_server *server);

/* Adds a problem of @server, which may be NULL, unless it has one of @condition. A full list drops
 * the problem with the last condition. */
void reg_view_add_problem(struct reg_cluster_view *view,
                          enum condition condition,
                          const struct reg_server *server,
                          const char *format,
                          ...) __attribute__((format(printf, 4, 5)));
/* Returns the cause of the first problem that makes a restart unsafe, or "". */
const char *reg_view_unsafe_cause(const struct reg_cluster_view *view);

/* Is @x an earlier life of another server, one of the same name that is alive, or that was there
 * after it? */
bool reg_server_replaced(const struct reg_cluster_view *v, const struct reg_server *x);

/* Return the state of erasing the purge at registry index @index from the files of @server. */
enum reg_erasure_state reg_server_erasure(const struct reg_server *server, uint64_t index);
/* Return whether an erasure or a finalization must wait for @server. That includes a failed server
 * that autopilot has removed, but not one that has left the cluster or was replaced. */
bool reg_server_is_expected(const struct reg_cluster_view *view, const struct reg_server *server);

enum reg_cluster_op {
    REG_CLUSTER_JOIN = 1,       /* @target: an address; reach the server there */
    REG_CLUSTER_FORCE_LEAVE,    /* @target: a node name; a dead server has left for good. @prune: it
                                 * is not even listed any more */
    REG_CLUSTER_REMOVE_ID,      /* @target: a node id; out of the Raft configuration */
    REG_CLUSTER_REMOVE_ADDRESS, /* @target: "host:port"; the same */
    REG_CLUSTER_TRANSFER,       /* @target: a node id, or "" for any: it is to lead */
    REG_CLUSTER_AWAIT_ERASURE,  /* @index: a purge; wait until no server is still erasing it */
    REG_CLUSTER_KEYRING,        /* @keyring: what the join secrets of all servers are to be */
    REG_CLUSTER_FINALIZE,       /* finalize the upgrade; E_INVAL: a server prevents it */
    REG_CLUSTER_VERIFY /* all servers load changed certificates, and repeat their handshakes */
};

/* The keys by which servers know each other. */
enum reg_keyring_op { REG_KEYRING_LIST, REG_KEYRING_INSTALL, REG_KEYRING_USE, REG_KEYRING_REMOVE };
enum { REG_KEYS_MAX = 64, REG_KEY_TEXT = 45 }; /* keys of all servers; base64 with its NUL */

struct reg_key {
    char text[REG_KEY_TEXT];
    unsigned servers;   /* so many have it */
    unsigned primaries; /* ... and so many use it */
};

struct reg_keyring {
    enum reg_keyring_op op;
    struct slice key; /* in base64; none to list */
    bool local;       /* ask this server alone */
    /* For another datacenter (registry/federation.h): */
    struct slice token;
    bool only_verifies; /* change nothing, but fail if the change would break a link */
    /* The answer: */
    unsigned n_servers; /* this one, and those that are alive */
    unsigned n_failed;
    char failed[128]; /* the name of the first that did */
    struct errmsg why;
    unsigned n_keys;
    struct reg_key keys[REG_KEYS_MAX];
};

/* Borrowed from the asker until the reply. */
struct reg_cluster_req {
    struct reg_reply reply;
    enum reg_cluster_op op;
    struct slice target;
    bool prune;
    bool wan; /* JOIN, FORCE_LEAVE and KEYRING: the request is for registry/federation.h */
    uint64_t index;
    struct reg_keyring *keyring;
    /* Answer. 0; E_NOTFOUND: no such server; E_NOTLEADER: no leader in time; E_CONN: JOIN reached
     * nobody; E_INVAL, E_BUSY (another change is under way), E_TIMEOUT, E_UNKNOWN. KEYRING: 0, what
     * failed is in @keyring; E_UNSUPPORTED: there is no join secret. @why is a sentence for
     * whatever is not 0. */
    int code;
    struct errmsg why;
    uint64_t submitted_ms; /* set by raft/ */
};

struct reg_cluster {
    /* Any thread. */
    void (*view)(struct reg_cluster *self, struct reg_cluster_view *out);
    /* Any thread. 0: accepted; E_FULL, E_CANCELED. */
    int (*submit)(struct reg_cluster *self, struct reg_cluster_req *req);
    /* Merges the lookup statistics of all reachable servers (demand_merge()), then sends @reply.
     * Any thread. Returns 0, E_FULL or E_CANCELED. May be NULL in tests. */
    int (*merge_lookups)(struct reg_cluster *self, struct reg_reply *reply);
};

#endif
