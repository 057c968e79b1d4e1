/* The state of the migrator's thread, and its steps. Only files in this folder may include it. */
#ifndef AGENT_MIGRATION_MIGRATOR_PRIVATE_H_
#define AGENT_MIGRATION_MIGRATOR_PRIVATE_H_

#include "agent/migration/migrator.h"
#include "agent/migration/mirror.h"
#include "api/http/forward/consul_connection.h"
#include "api/migration/consul_base.h"
#include "base/worker.h"

#define MIGRATION_LOG "agent.migration"

struct migrator {
    struct migrator_options options;
    struct reg_reader *reader;
    struct reg_migration state; /* as of the start of the step */
    struct buf storage;
    uint64_t term; /* 0: this server does not lead a migration */

    /* These fields are reset when the term or the settings change. */
    struct consul_connection *connection;
    uint64_t settings_hash;
    struct buf token;
    bool verified;         /* preconditions_check_consul() has passed */
    uint64_t consul_index; /* the highest one in a response */
    bool consul_is_fenced; /* it has rejected the last write */
    struct mirror mirror;
    struct consul_base base;
    bool has_base;

    struct reg_migration_report report;
    struct errmsg error;   /* the text of report.error */
    uint64_t reported_ms;  /* steady time */
    uint64_t last_pass_ms; /* when the last complete comparison began; 0: there was none */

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

/* ---- consul_api.c ---- */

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
/* Sends a write. Returns E_BUSY if the write fence has rejected it. */
int consul_api_put(struct migrator *m, const char *path, const struct buf *body, struct errmsg *e);
/* Writes the test key through one server. Returns E_BUSY if the write fence has rejected that. */
int consul_api_write_test_key(struct migrator *m, struct errmsg *e);
int consul_api_delete_test_key(struct migrator *m, struct errmsg *e);
/* Streams a snapshot into @state. */
int consul_api_read_snapshot(struct migrator *m,
                             const struct archive_consul_state *state,
                             struct errmsg *e);

enum consul_fence {
    FENCE_UNKNOWN,      /* no server has responded; the error says why */
    FENCE_ABSENT,       /* all servers that responded have accepted a write */
    FENCE_PARTIAL,      /* some have */
    FENCE_ON_FOLLOWERS, /* all servers that responded have rejected it, but none is the leader */
    FENCE_ON_LEADER     /* Consul's leader has rejected it too, so no write can succeed */
};
/* Writes the test key through each address. */
enum consul_fence consul_api_test_fence(struct migrator *m, struct errmsg *e);
/* Repeats that for a few seconds until the fence is complete, or absent if it is not @wanted. */
enum consul_fence consul_api_await_fence(struct migrator *m, bool wanted, struct errmsg *e);

static inline bool consul_fence_is_complete(enum consul_fence fence)
{
    return fence == FENCE_ON_FOLLOWERS || fence == FENCE_ON_LEADER;
}

/* ---- preconditions.c ---- */

/* Verifies the token and the kind, datacenter and ACL mode of the Consul servers. */
int preconditions_check_consul(struct migrator *m, struct errmsg *e);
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
