/* The table of conditions: every kind of problem that an operator is told about.
 *
 * The table feeds `rollcall status`, the metric rollcall.condition, the log, the console and
 * /v1/status/settled. Components report the occurrences through problems.h. */
#ifndef BASE_LOG_CONDITIONS_H_
#define BASE_LOG_CONDITIONS_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

/* Within one severity, problems are listed in this order. The first one that makes a restart unsafe
 * is the reason of /v1/status/settled. Only the names are sent between agents. */
enum condition {
    CONDITION_ADDRESS_LOST,
    CONDITION_DIVERGED,
    CONDITION_SERVER_STOPPING,
    CONDITION_NO_LEADER,
    CONDITION_SERVER_JOINING,
    CONDITION_DUPLICATE_NAME,
    CONDITION_SERVER_REJECTED,
    CONDITION_VOTER_UNHEALTHY,
    CONDITION_TOO_FEW_VOTERS,
    CONDITION_DISK_FULL,
    CONDITION_CANNOT_RECONNECT,
    CONDITION_LINK_FAILED,
    CONDITION_DUPLICATE_NODE_ID,
    CONDITION_KEYRING_DIFFERS,
    CONDITION_SERVER_FAILED,
    CONDITION_SETTING_DIFFERS,
    CONDITION_CLOCK_OFFSET,
    CONDITION_MIXED_RELEASES,
    CONDITION_UPGRADE_PENDING,
    CONDITION_CERTIFICATE_EXPIRED,
    CONDITION_CERTIFICATE_EXPIRING,
    CONDITION_CERTIFICATE_RENEWAL_DUE,
    CONDITION_CERTIFICATE_UNREADABLE,
    CONDITION_CERTIFICATE_MISMATCH,
    CONDITION_CRL_EXPIRED,
    CONDITION_CALLER_CERTIFICATE_REJECTED,
    CONDITION_CALLER_CERTIFICATE_EXPIRING,
    CONDITION_STATE_FULL,
    CONDITION_STATE_FILLING,
    CONDITION_DISK_FILLING,
    CONDITION_BACKUP_FAILED,
    CONDITION_BACKUP_OLD,
    CONDITION_AGENT_DISCONNECTED,
    CONDITION_AGENT_REJECTED,
    CONDITION_AGENT_FAILED,
    CONDITION_DATACENTER_UNREACHABLE,
    CONDITION_ACL_REPLICATION,
    CONDITION_MIGRATION,
    CONDITION_SYNC_OUTDATED,
    CONDITION_SYNC_ERRORS,
    CONDITION_GATEWAY_OUTDATED,
    CONDITION_ROUTE_REJECTED,
    CONDITION_ROUTE_WAITING,
    CONDITION_SPLIT_OUTAGE,
    CONDITION_SPLIT_UNMET,
    CONDITION_XDS_REJECTED,
    CONDITION_XDS_REFUSED,
    CONDITION_XDS_UNCACHED,
    CONDITION_XDS_OMITTED,
    CONDITION_REGISTRATION_REJECTED,
    CONDITION_REGISTRATION_TOKEN,
    CONDITION_DNS_TOKEN,
    CONDITION_QUERY_TOKEN,
    CONDITION_TOKEN_REFUSED,
    CONDITION_TOKEN_UNKNOWN,
    CONDITION_TOKEN_EXPIRING,
    CONDITION_RELOAD_FAILED,
    CONDITION_CONFIG_INVALID,
    CONDITION_TASK_FAILING,
    CONDITION_AUDIT_FAILING,
    CONDITION_COUNT
};

enum severity {
    SEVERITY_CRITICAL, /* lookups or writes are wrong or fail, or soon will */
    SEVERITY_WARNING,  /* the operator must act, but not at once */
    SEVERITY_NOTICE,   /* an operation is unfinished */
    SEVERITY_COUNT
};
extern const char *const severity_names[SEVERITY_COUNT];

/* The read permission that a token needs to see a problem. */
enum condition_access {
    NEEDS_OPERATOR,
    NEEDS_SERVICE,      /* the subject is the name of a service */
    NEEDS_INSTANCES,    /* likewise, and the cause can name an instance on any node */
    NEEDS_ALL_SERVICES, /* the cause can name any service */
    NEEDS_NODE,         /* the subject is the name of a node */
    NEEDS_QUERY,        /* the subject is the name of a prepared query */
    NEEDS_SYNC_KEYS     /* the subject is the name of a Kubernetes cluster */
};

enum condition_flag {
    UNSAFE_RESTART = 1,   /* a restart of a server would cause or prolong an outage */
    ON_AGENTS = 2,        /* client agents report it to their server */
    SOURCE_LOGS = 4,      /* the reporting component logs it, with more details */
    UNSAFE_ON_SERVER = 8, /* a server with this problem may not start again */
    SLOW_RETRIES = 16     /* its event recurs only every few minutes, and lasts that long */
};

struct condition_row {
    const char *name;
    enum severity severity;
    enum condition_access access;
    unsigned flags;
    unsigned log_after_s; /* a problem that ends earlier is not logged */
    const char *next_step;
};
extern const struct condition_row conditions[CONDITION_COUNT];

/* Returns false if this release has no condition with @name. */
bool condition_find(struct slice name, enum condition *out);

#endif
