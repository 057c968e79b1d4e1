/* The replicated state of a live migration from Consul (docs/guides/live-migration.md).
 *
 * The phase decides which cluster writes keys, sessions, ACLs, prepared queries and external nodes.
 * The state machine rejects such writes while they belong to Consul, so a server that lags cannot
 * accept one. A node of a Rollcall server or client agent, a "member", always belongs to Rollcall.
 *
 *     OFF ─► STARTING ─► FOLLOWING ─► TAKE_OVER_CHECK ─► _FENCE ─► _COPY ─► TAKEN_OVER
 *      ▲                  │     ▲                                               │
 *      └──── STOPPING ◄───┘     └── _UNFENCE ◄─ _COPY ◄─ _DRAIN ◄─ HAND_BACK_CHECK
 *
 * A failed take-over returns to FOLLOWING, and a failed hand-back to TAKEN_OVER. The state is not
 * part of a snapshot, so a restored cluster never contacts Consul. */
#ifndef REGISTRY_MIGRATION_H_
#define REGISTRY_MIGRATION_H_

#include "registry/query/query.h"

/* Consul lists a member under its name with this suffix, and with this check for serfHealth. Consul
 * would delete a node that has serfHealth or the name of an agent that has left. */
#define MIGRATION_NODE_SUFFIX "-rollcall"
#define MIGRATION_HEALTH_CHECK "rollcallHealth"
/* The name, without the suffix, of the node in Consul that has the cluster-owned sessions. */
#define MIGRATION_SHARED_NODE "all-servers"
/* The key that the leader writes in Consul to test the write fence and to raise Consul's index. */
#define MIGRATION_TEST_KEY "rollcall/migration"
/* The response to a write that the fence rejects contains this text. */
#define MIGRATION_FENCE_TEXT "rate limit exceeded"
/* With REG_W_AGENT, the watch key of the state; no node has this name. It also names the token for
 * Consul in its seal. */
#define MIGRATION_WATCH_NAME "\001migration"

/* The values are stored. */
enum migration_phase {
    MIGRATION_OFF,
    MIGRATION_STARTING,
    MIGRATION_FOLLOWING,
    MIGRATION_STOPPING,
    MIGRATION_TAKE_OVER_CHECK,
    MIGRATION_TAKE_OVER_FENCE, /* the operator's command enables the write fence */
    MIGRATION_TAKE_OVER_COPY,
    MIGRATION_TAKEN_OVER,
    MIGRATION_HAND_BACK_CHECK,
    MIGRATION_HAND_BACK_DRAIN, /* the writes that servers have already accepted complete */
    MIGRATION_HAND_BACK_COPY,
    MIGRATION_HAND_BACK_UNFENCE, /* the operator's command removes the write fence */
    MIGRATION_PHASES
};

struct migration_rules {
    const char *name;
    bool reads_from_consul;
    bool holds_writes;   /* servers delay new writes until the phase changes */
    bool rejects_writes; /* the state machine does */
};
/* Returns the static description of @phase, which must be valid. */
const struct migration_rules *migration_rules_of(uint8_t phase);

enum { MIGRATION_TEXT_MAX = 4096, MIGRATION_MOVING_MAX = 256 };

/* How the servers reach Consul. Each text has at most MIGRATION_TEXT_MAX bytes. */
struct migration_consul {
    struct slice addresses; /* URLs, separated by commas */
    struct slice sealed_token;
    struct slice ca_file;
    struct slice client_cert;
    struct slice client_key;
    struct slice tls_server_name;
};

/* Validates @settings without reading a file, and sets *@https if an address uses TLS. Returns 0 or
 * E_INVAL. */
int migration_consul_check(const struct migration_consul *settings, bool *https, struct errmsg *e);

struct reg_migration {
    uint8_t phase; /* enum migration_phase */
    struct migration_consul consul;
    bool skip_unknown;          /* drop snapshot records of unknown types */
    uint32_t command_timeout_s; /* of the phases that wait for the operator's command */
    uint64_t own_acl_index; /* the mirror keeps ACL objects that were created up to this index */
    struct slice failure;   /* why the last operation failed; empty if it succeeded */
    struct slice moving;    /* the hosts that are being moved; see migration_moving_next() */
    /* The state machine sets the remaining fields. */
    uint64_t version;      /* counts the changes */
    int64_t since_ms;      /* Unix time at which the phase began */
    int64_t held_since_ms; /* Unix time at which the servers last began to hold writes */
    uint64_t pause_ms;     /* how long they held them */
};

/* The result of the leader's last comparison of the clusters. */
struct reg_migration_report {
    int64_t synced_ms;       /* Unix time of the last complete comparison; 0: there was none */
    uint64_t synced_version; /* of the state that it has used */
    uint32_t lag_ms;         /* the longest time that a change in Consul has waited for it */
    uint32_t differences;    /* nodes and objects that it could not make equal */
    bool consul_index_ahead;
    struct slice error;
    struct slice topology; /* see migration_topology_of() */
    struct slice omitted;  /* names the settings that the last hand-back has left out */
    /* Not stored: synced_ms by this server's wall clock. reg_migration_get_report() sets it. */
    int64_t local_synced_ms;
};

/* The servers and datacenters of the followed Consul. */
struct migration_topology {
    struct slice primary;        /* its primary datacenter; empty without ACLs */
    struct reg_list datacenters; /* the other ones */
    struct reg_list servers;     /* their node names */
};
void migration_topology_encode(struct buf *out, const struct migration_topology *message);
/* Returns a topology that points into @report. It is empty if the report has no valid one. */
struct migration_topology migration_topology_of(const struct reg_migration_report *report);

/* The status reports an error if the clusters have differed for longer. */
enum { MIGRATION_LAG_MAX_MS = 10000 };

/* Returns true if the mirror is running, and has completed a comparison. */
bool migration_has_mirror(const struct reg_migration *state,
                          const struct reg_migration_report *report);
/* Returns how far the mirror may be behind at @now_ms, the present Unix time of this server. */
uint64_t migration_lag_ms(const struct reg_migration_report *report, int64_t now_ms);

/* These functions need a read transaction, and their results point into the store. Without a
 * migration, the results are zero. */
void reg_migration_get(struct reg_reader *reader, struct reg_migration *out);
void reg_migration_get_report(struct reg_reader *reader, struct reg_migration_report *out);
/* Returns true if @node is a server or a client agent of Rollcall. */
bool migration_is_member(struct reg_reader *reader, struct slice node);

/* Copies the state, so that @out points into @storage. Call it outside of a read transaction.
 * Returns 0 or E_NOMEM. */
int reg_migration_copy(struct reg_reader *reader, struct buf *storage, struct reg_migration *out);

/* A host that is being moved is exported like a member, and the mirror does not remove it. */
struct migration_host {
    struct slice node;
    int64_t until_ms; /* see migration_leader_time_ms() */
};
void migration_moving_add(struct buf *moving, const struct migration_host *host);
bool migration_moving_next(struct rd *moving, struct migration_host *out);
bool migration_is_moving(const struct reg_migration *state, struct slice node);

/* Removes MIGRATION_NODE_SUFFIX from *@node. Returns false if it has none. */
bool migration_strip_suffix(struct slice *node);

/* ---- commands ---- */

enum migration_verb { MIGRATION_SET = 1, MIGRATION_REPORT, MIGRATION_MIRROR };

struct reg_migration_op {
    uint8_t verb;
    /* SET replaces the state if its version is state.version, and otherwise fails with E_BUSY. */
    struct reg_migration state;
    struct reg_migration_report report;
    /* MIRROR raises the registry index above @consul_index, and applies @commands, which are
     * registrations, deregistrations, and writes of keys, ACL objects and prepared queries. It
     * skips those that concern a member. The result has the first error, but all commands are
     * tried. */
    uint64_t consul_index;
    struct slice commands;
};

void reg_command_migration(struct buf *out, const struct reg_migration_op *message);
/* Returns 0 or E_CORRUPT. */
int reg_migration_op_decode(struct slice in, struct reg_migration_op *message);

/* ---- for the writer in registry/ only ---- */

struct tx;

void migration_load(struct tx *tx, struct reg_migration *out);
void migration_store(struct reg *r, const struct reg_migration *state);
void migration_store_report(struct reg *r, const struct reg_migration_report *report);

/* Applies MIGRATION_SET. */
void migration_set(struct reg *r, const struct reg_migration *next, struct reg_result *out);
/* Returns the phase that applies to the current entry. */
uint8_t migration_stored_phase(struct reg *r);
/* Returns true, and fails @out, if the phase does not allow a restore or a take-over to end. */
bool migration_rejects_restore(struct reg *r, bool is_take_over, struct reg_result *out);
/* Enters MIGRATION_TAKEN_OVER, within the command that ends the restore of a take-over. */
void migration_complete_take_over(struct reg *r);

#endif
