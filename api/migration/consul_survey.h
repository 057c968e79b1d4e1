/* Examines the rows of an import for things that need an operator's attention before a move:
 * checks that Rollcall does not run, mesh proxies, hosts that hold locks and conflicts of names.
 * Pure. */
#ifndef API_MIGRATION_CONSUL_SURVEY_H_
#define API_MIGRATION_CONSUL_SURVEY_H_

#include "api/migration/consul_report.h"
#include "base/hash_map.h"
#include "registry/model.h"
#include "registry/snapshot/statefile.h"

enum survey_count {
    SURVEY_NODES,
    SURVEY_INSTANCES,
    SURVEY_CHECKS,
    SURVEY_KEYS,
    SURVEY_SESSIONS,
    SURVEY_QUERIES,
    SURVEY_TOKENS,
    SURVEY_POLICIES,
    SURVEY_ROLES,
    SURVEY_AUTH_METHODS,
    SURVEY_BINDING_RULES,
    SURVEY_COUNTS
};

enum survey_topic {
    SURVEY_NAME_CONFLICTS,
    SURVEY_MESH_SERVICES,
    SURVEY_REFUSED_SERVICES,
    SURVEY_DOCKER_CHECKS,
    SURVEY_SCRIPT_CHECKS,
    SURVEY_LOCK_HOLDERS,
    SURVEY_FAILED_NODES,
    SURVEY_SERVER_SERVICES,
    SURVEY_LARGE_VALUES,
    SURVEY_SESSION_RULES,
    SURVEY_TOPICS
};

struct survey_finding {
    uint64_t count;
    struct buf examples;
};

/* The caller zeroes it, and may set the first three fields. */
struct consul_survey {
    struct reg_list servers;        /* the node names of Rollcall's servers; borrowed */
    struct reg_list consul_servers; /* likewise of Consul's */
    uint64_t value_size_max;        /* Rollcall's limits.kv_max_value_size; 0: its default */
    uint64_t counts[SURVEY_COUNTS];
    /* Private. */
    struct state_header header;
    struct survey_finding findings[SURVEY_TOPICS];
    struct hash_map sessions; /* the hash of an ID, and the offset of its node's name */
    struct buf session_nodes; /* as buf_put_bytes() writes them */
    struct hash_map lock_holders;
};

/* Returns the visitor that receives the rows of the import. */
struct state_visitor consul_survey_visitor(struct consul_survey *survey);
/* Adds one warning for each topic that has findings. */
void consul_survey_report(const struct consul_survey *survey, struct consul_report *report);
void consul_survey_fini(struct consul_survey *survey);

#endif
