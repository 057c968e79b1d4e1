/* The state of the migrator's thread, and its steps. Only files in this folder may include it. */
#ifndef AGENT_MIGRATION_MIGRATOR_PRIVATE_H_
#define AGENT_MIGRATION_MIGRATOR_PRIVATE_H_

#include <jansson.h>
#include <limits.h>

#include "agent/migration/migrator.h"
#include "agent/migration/mirror.h"
#include "api/http/forward/consul_connection.h"
#include "api/migration/consul_base.h"
#include "base/worker.h"

#define MIGRATION_LOG "agent.migration"
#define CONSUL_ANY_SERVER UINT_MAX
/* Consul's leader responds to this request, and no rate limit applies to it. */
#define CONSUL_RAFT_PATH "/v1/operator/raft/configuration"

/* A connection to Consul, with the token and the settings from which it was created. */
struct consul_access {
    struct consul_connection *connection; /* NULL: there is none */
    uint64_t settings_hash;
    struct buf token;
};

/* It runs on every server, on a thread of its own. */
struct consul_monitor {
    struct consul_access access;
    atomic_uint *selected;
    struct errmsg failure; /* of the selected server; empty while it works */
    uint64_t retry_ms;     /* when to try again to create the connection */
    uint64_t limit_ms;     /* when to read the limit of connections again */
    struct worker worker;
};

struct migrator {
    struct migrator_options options;
    struct reg_reader *reader;
    struct reg_migration state; /* as of the start of the step */
    struct buf storage;
    uint64_t term; /* 0: this server does not lead a migration */

    /* These fields are reset when the term or the settings change. */
    struct consul_access access;
    bool verified;                            /* preconditions_check_consul() has passed */
    uint64_t consul_index;                    /* the highest one in a response */
    char consul_primary[REG_DATACENTER_SIZE]; /* as it has found it; empty without ACLs */
    unsigned server;       /* options.consul_server at the start of the request */
    uint64_t throttled_ms; /* when a rate limit last rejected a write; 0: never */
    bool consul_is_fenced; /* a server had the write fence at the last test */
    uint64_t fence_tested_ms;
    struct mirror mirror;
    struct consul_base base;
    bool has_base;

    struct reg_migration_report report;
    struct errmsg error;    /* the text of report.error */
    struct errmsg omitted;  /* report.omitted */
    struct buf topology;    /* report.topology */
    uint64_t topology_ms;   /* when it was read; 0: it is outdated */
    uint64_t reported_ms;   /* steady time */
    int64_t moves_shift_ms; /* to be added to the stored deadlines of the moving hosts */
    uint64_t
        last_pass_ms; /* when the last comparison without a difference began; 0: there was none */

    struct consul_monitor monitor;
    struct reg_sub sub;
    uint64_t due_ms; /* of the next step; 0 after a change of the state */
    struct worker worker;
};

/* ---- migrator.c ---- */

/* Proposes @command in the current term, waits for it, and frees it. */
int migrator_propose(struct migrator *m, struct buf *command, struct errmsg *e);
/* Succeeds only if this server still leads in the current term. */
int migrator_confirm_leadership(struct migrator *m, struct errmsg *e);
/* Enters @phase, with @failure as the result of the operation; it may be empty. An error is logged,
 * and the step is then repeated. */
void migrator_enter(struct migrator *m, enum migration_phase phase, const char *failure);
/* Returns true when the operator's command must have ended. */
bool migrator_command_is_over(const struct migrator *m);
/* Returns true if this cluster replicates its global ACL objects from another Rollcall cluster. */
bool migrator_is_replica(const struct migrator *m);

/* ---- topology.c ---- */

/* Updates m->topology every few seconds, after a comparison. */
void topology_update(struct migrator *m);

/* ---- consul_api.c ---- */

/* Returns true if @access has a connection with the settings in m->state. */
bool consul_access_is_current(const struct consul_access *access, const struct migrator *m);
/* Creates the connection of the closed @access. */
int consul_access_open(struct consul_access *access, const struct migrator *m, struct errmsg *e);
void consul_access_close(struct consul_access *access);

/* Creates the connection if the settings are new. */
int consul_api_connect(struct migrator *m, struct errmsg *e);
void consul_api_disconnect(struct migrator *m);
/* Sends a read, which is consistent unless @path has ?stale. The status 404 is a success with an
 * empty body, and a response that ACLs have filtered is an error. On success, the caller frees
 * response->body. */
int consul_api_get(struct migrator *m,
                   const char *path,
                   struct http_answer *response,
                   struct errmsg *e);
/* Sets *@index to the X-Consul-Index of @path. */
int consul_api_index(struct migrator *m, const char *path, uint64_t *index, struct errmsg *e);
/* Sends a read to the server at @position only. Sets *@status, and sets *@body to the JSON body of
 * a 200 response or to NULL. Returns E_CONN if the server does not respond within a few seconds. */
int consul_api_inspect(struct migrator *m,
                       unsigned position,
                       const char *path,
                       int *status,
                       json_t **body,
                       struct errmsg *e);
/* Sends a write. Returns E_BUSY if a rate limit or the write fence has rejected it. */
int consul_api_put(struct migrator *m, const char *path, const struct buf *body, struct errmsg *e);
/* Likewise for the test key. @position is that of a server, or CONSUL_ANY_SERVER. */
int consul_api_write_test_key(struct migrator *m, unsigned position, struct errmsg *e);
int consul_api_delete_test_key(struct migrator *m, struct errmsg *e);
/* Streams a snapshot into @state. */
int consul_api_read_snapshot(struct migrator *m,
                             const struct archive_consul_state *state,
                             struct errmsg *e);

/* ---- consul_monitor.c ---- */

/* Starts, restarts or stops the monitor according to m->state. */
void consul_monitor_update(struct migrator *m);
void consul_monitor_stop(struct consul_monitor *monitor);

/* ---- consul_fence.c ---- */

enum consul_fence {
    FENCE_OPEN,     /* a server lacks the fence */
    FENCE_UNPROVEN, /* a server does not respond, or is missing from the addresses */
    FENCE_COMPLETE  /* no write can succeed, whichever server leads */
};
/* Tests the fence on every server. Unless it is complete, @e names a server and the reason. */
enum consul_fence consul_fence_test(struct migrator *m, struct errmsg *e);
/* Waits until Consul has applied every change of its limits from before the steady time @since_ms.
 * Until then, a removed fence can still reject a write, and later let writes pass a new fence. */
void consul_fence_outlast_changes(uint64_t since_ms);
/* Repeats the test for a few seconds until the fence is complete. */
enum consul_fence consul_fence_await(struct migrator *m, struct errmsg *e);
/* Waits a few seconds until Consul accepts a write, and otherwise returns the state of the fence.
 */
enum consul_fence consul_fence_await_removal(struct migrator *m, struct errmsg *e);
/* Verifies that every server responds at one of the addresses, without a write. */
int consul_fence_check_servers(struct migrator *m, struct errmsg *e);

/* ---- preconditions.c ---- */

/* Verifies the token and the kind, datacenter and ACL mode of the Consul servers. */
int preconditions_check_consul(struct migrator *m, struct errmsg *e);
/* Verifies that a replica gets the current tokens of Consul's primary datacenter. */
int preconditions_check_replica(const struct migrator *m, struct errmsg *e);
/* Verifies that following destroys no data of this cluster, and that no node names conflict. */
int preconditions_check_start(struct migrator *m, struct errmsg *e);

/* ---- take_over.c and hand_back.c: one step for each phase ---- */

void take_over_check(struct migrator *m);
void take_over_await_fence(struct migrator *m);
void take_over_copy(struct migrator *m);
void hand_back_check(struct migrator *m);
void hand_back_copy(struct migrator *m);
void hand_back_await_unfence(struct migrator *m);

#endif
