/* Cluster features, and the feature version that introduced each.
 *
 * Servers of different releases must apply every log entry identically. The leader therefore writes
 * the cluster's feature version into each entry, and a feature is enabled if that version is at
 * least the feature's value. The state machine reads the version from `rules` in struct reg. Other
 * threads call reg_feature_version(). The version rises when an upgrade is finalized
 * (raft/membership/upgrade.h). Until then, the previous release must be able to read all files.
 *
 * The values are stored in the log, so they never change. To add a feature, give it the next
 * version, raise FEATURE_VERSION, and describe it in api/operator/operator_upgrade.c and
 * registry/machine/README.md. Steps for operators belong in docs/guides/upgrades.md. */
#ifndef REGISTRY_FEATURE_H_
#define REGISTRY_FEATURE_H_

#include <stdbool.h>
#include <stdint.h>

enum {
    FEATURE_TXN_WORK_LIMIT = 1,      /* the work of a transaction is limited */
    FEATURE_FREE_IDS = 1,            /* REG_REG_FREE_IDS */
    FEATURE_SESSION_CHECK_LIMIT = 1, /* at most 16 checks follow one session name */

    FEATURE_OWNERSHIP = 2,        /* entries have owners; hosts can share an ID (REG_REG_OWN_IDS) */
    FEATURE_TXN_FREE_IDS = 2,     /* reg_txn_op.free_ids */
    FEATURE_UNLIMITED_DELETE = 2, /* a transaction with a single deletion has no work limit */
    FEATURE_LOG_CLOCK = 2,        /* lock delays and tombstones expire on the log clock */

    FEATURE_LAZY_DELETE = 3,    /* later entries complete large deletions (registry/gc/) */
    FEATURE_RENAME_NOTICE = 3,  /* a service is notified when a renamed instance takes a check */
    FEATURE_NAMED_PORTS = 3,    /* service records have named ports */
    FEATURE_SHADOW_RESTORE = 3, /* a restore builds the new state in shadow tables */

    FEATURE_LAZY_DERIVED_DATA = 4, /* routes and other derived data are also updated lazily */
    FEATURE_PARTIAL_DELETE = 4,    /* a node's entries are deleted by several commands */
    FEATURE_ROUTE_OPTIONS = 4,     /* further route options, Traefik routers and warm-up */

    FEATURE_HISTORY = 5, /* commands carry their author, and history records it */

    FEATURE_MOVED_INSTANCES = 6, /* writes find an instance that moved or changed its port */

    FEATURE_DEREGISTERED_IDS = 7, /* deregistered IDs are part of the replicated state */

    FEATURE_CONFIRMED_FAILURES = 8,   /* other servers confirm a failed probe */
    FEATURE_RELAYED_CALLS = 8,        /* the leader relays calls between followers */
    FEATURE_CLUSTER_SESSIONS = 8,     /* sessions of remote clients outlive their server */
    FEATURE_SUPERSEDED_INSTANCES = 8, /* the older entry of a shared ID can be removed */
    FEATURE_UPTIME = 8,               /* deregistration timers count the cluster's uptime */
    FEATURE_RESTORE_MERGE = 8,        /* a restore keeps live registrations, sessions and locks */
    FEATURE_CLOCK_FILTER = 8,         /* jumps of the leader's wall clock are filtered */
    FEATURE_AUTHORIZED_INDEX = 8,     /* a registration carries the index of its authorization */

    FEATURE_CLUSTER_EVENTS = 9, /* history records leader changes, lost quorums and restores */
    FEATURE_ERASING_PURGE = 9,  /* a purge marks versions, and erases them from the data files */
    FEATURE_MERGED_LOOKUPS = 9, /* servers request each other's lookup statistics */

    FEATURE_METADATA_ROUTES = 10, /* routes from base_path, and the fields of route tables */
    FEATURE_GATEWAY_POLICY = 10,  /* a change of the gateway policy is a change of the routes */

    FEATURE_CLIENT_AGENTS = 11, /* servers accept client agents, and instances can move to them */

    FEATURE_MIGRATION = 12, /* the cluster can follow Consul (registry/operator/migration.h) */
    FEATURE_ACL_REPLICATION = 12, /* a secondary datacenter stores the primary's ACL objects */
    FEATURE_ROUTE_FALLBACK = 12,  /* a change of a fallback key is a change of the routes */

    FEATURE_WRITE_SCOPE = 13,      /* commands carry a scope (registry/machine/write_scope.h) */
    FEATURE_HEARTBEAT_OWNER = 13,  /* a forwarded heartbeat has conditions for its check */
    FEATURE_LOGIN_INDEX = 13,      /* a login or logout fails if its object was replaced */
    FEATURE_LIVE_EVENTS = 13,      /* a restore leaves the user events unchanged */
    FEATURE_RESTORE_HANDOVER = 13, /* a restore omits an instance that moved to a client agent */
    FEATURE_RESTORE_REGISTER = 13, /* a registration replaces the status of a restored check */
    FEATURE_RESERVED_KEYS = 13,    /* deleting a parent prefix keeps the leader's keys */
    FEATURE_QUERY_TOKEN_HASH = 13, /* a prepared query stores the hash of its token's secret */
    FEATURE_RESTORE_RECOVERY =
        13, /* REG_RESTORE_RECOVERY; a repeated restore releases all checks */

    FEATURE_EARLIER_SALTS = 13,     /* a secondary keeps the salts that it replaces (acl_salts.h) */
    FEATURE_SECONDARY_RESTORE = 13, /* REG_RESTORE_SECONDARY */
    FEATURE_ACL_ANCESTRY = 13,      /* the primary describes the origin of its ACLs (acl_diff.h) */
    FEATURE_WAN_KEYRING = 13,       /* keyring operations reach the other datacenters */
    FEATURE_WAN_IDENTITY = 13, /* servers store cluster IDs, and exchange removed WAN members */

    FEATURE_SHARED_TUNNELS = 13, /* forwarded requests share HTTP/2 tunnels */
    FEATURE_AGENT_VERSION = 13,  /* agents get this version and zones, and store more state */
    FEATURE_FRAME_PROGRESS = 13, /* the receiver of a large frame reports its progress */
    FEATURE_FORWARDED_ZONE = 13, /* a forwarded DNS query carries the caller's zone */
    FEATURE_AGENT_LOOKUPS = 13,  /* client agents report their lookups */
    FEATURE_AGENT_REMOVALS = 13, /* the catalog records what was removed from an agent's node */

    FEATURE_CONSUL_TOPOLOGY = 13,   /* the report of a migration has a migration_topology */
    FEATURE_FOLLOWING_REPLICA = 13, /* ACL replication continues while Rollcall follows Consul */

    FEATURE_CONFIRMED_ACLS = 13, /* the leader confirms the ACLs that authorized a command */

    FEATURE_FILE_VERSIONS = 13, /* a data directory records the version, and excludes older ones */

    FEATURE_REGISTRATION_INDEX = 14,  /* a registration cancels an automatic deregistration */
    FEATURE_CHECK_FOLLOWS_NAME = 14,  /* checks follow the name and tags of their instance */
    FEATURE_MAINTENANCE_PERIODS = 14, /* an instance or node has several maintenance periods */
    FEATURE_ADMISSION = 14,           /* servers compare their histories (raft/admission/) */
    FEATURE_CLOCK_CALL = 14,          /* servers compare their wall clocks */
    FEATURE_RESTORE_INDEX = 14,       /* the metadata of a snapshot has RestoreIndex */
    FEATURE_CLOSED_ROUTES = 14,       /* a rejected route with a restriction closes its path */
    FEATURE_ROUTE_POOLS = 14,         /* an imported route has the instances of its original tool */
    FEATURE_PASSING_ROUTES = 14,      /* only a passing instance replaces a route */
    FEATURE_ADDRESS_LOSS = 14,        /* a server reports that it has lost its advertised address */
    FEATURE_FAILURE_TIMEOUT = 14,     /* servers tell client agents their agent_failure_timeout */
    FEATURE_UNKNOWN_CALLERS = 14,     /* reports, tunnels and history mark callers behind proxies */
    FEATURE_ACL_CAS = 14,             /* an ACL update can require a modify index */
    FEATURE_CALLER_SETTINGS = 14,     /* a forwarded DNS query carries the agent's settings */
    FEATURE_TTL_DEADLINES = 14,       /* a client agent saves when its node's TTL checks expire */
    FEATURE_CONDITIONAL_REMOVALS = 14, /* an unreachable agent undoes catalog deletions */
    FEATURE_LOCAL_ACL_DELETION = 14,   /* an ACL deletion can apply to one datacenter only */
    FEATURE_MIRROR_PROBE = 14,         /* a client agent waits for the mirror before a denial */
    FEATURE_MOVE_NOTICE = 14,          /* the move of an instance raises REG_W_INSTANCES */
    FEATURE_PROBLEM_REPORTS = 14,      /* servers and agents exchange their problems */
    FEATURE_GATEWAY_INSTANCES = 14,    /* a gateway's report says whether it lists instances */
    FEATURE_ROUTE_SPLITS = 14,         /* a key divides the requests of a service among tags */

    FEATURE_STABLE_OWNER = 15,   /* a registration at another server moves no running check */
    FEATURE_SAVED_TTLS = 15,     /* a silent TTL check continues after a restart or move */
    FEATURE_ALIAS_TOKENS = 15,   /* an alias check stores the hash of its token's secret */
    FEATURE_LOG_AGES = 15,       /* the log clock measures ages and maintenance (core/age.h) */
    FEATURE_SERVER_CHECKS = 15,  /* servers compare keyrings, and repeat handshakes on request */
    FEATURE_ENVOY_ORDER = 15,    /* Envoy's clusters name their restrictions, and are reported */
    FEATURE_DRAIN_YIELDS = 15,   /* a drain does not change an operator's maintenance */
    FEATURE_ROUTE_RELEASES = 15, /* routes follow the split, and have guards and previews */
    FEATURE_SPLIT_LOOKUPS = 15,  /* a traffic split can apply to DNS and health queries */
    FEATURE_XDS_CONSUMERS = 15,  /* lookup reports distinguish xDS clients from HTTP clients */
    FEATURE_OWNER_CONFIRMATION =
        15, /* servers forward the confirmations of an instance's process */

    FEATURE_RECEIPTS = 15,            /* AGENT_CALL_RECEIPT: was a catalog deregistration late? */
    FEATURE_DEREGISTERED_CHECKS = 15, /* a removed check with a custom ID leaves a tombstone */
    FEATURE_PROCESS_WARMUP = 15,      /* a new process of an instance starts its warm-up again */
    FEATURE_SNAPSHOT_AGENTS = 15,     /* snapshot agents store reports in keys */
    FEATURE_WAN_STALE_INDEX = 15,     /* a WAN heartbeat says how current its server's store is */
    FEATURE_RESERVED_INDEXES = 15,    /* the servers skip an index that a client agent has shown */

    FEATURE_FLOOR = 15, /* of the previous release; no server applies an entry below it */

    FEATURE_REVOKED_TOKENS = 16, /* a deleted token is not created again */
    FEATURE_KEPT_HISTORY = 16,   /* a purge removes only its rows from the undo copies */
    FEATURE_AGENT_RESYNC = 16,   /* the catalog API leaves no mark for a client agent */
    FEATURE_AGENT_SECRETS = 16,  /* the catalog has the hash of each client agent's secret */
    FEATURE_RELEASE_KEYS = 16,   /* the release of a gateway's hold has its own key */

    FEATURE_VERSION = 16 /* of this program: the highest value above */
};

#define FEATURE_FLOOR_RELEASE "0.4.0"

/* Returns true if a cluster with the version @active waits for a finalization. A new cluster has no
 * version. Releases before FEATURE_HISTORY have a data format that the first start converts, so
 * they have no rollback to wait for. */
static inline bool feature_upgrade_is_pending(uint8_t active)
{
    return active >= FEATURE_HISTORY && active < FEATURE_VERSION;
}

/* Ends the message of an operation that needs a higher feature version. */
#define FEATURE_HINT "upgrade all servers, then run `rollcall operator upgrade finalize`"

/* The file state/checkpoint of a server and the file local-state.bin of a client agent have a
 * format version, which every release checks before it reads them. From FEATURE_FILE_VERSIONS on,
 * that number is the feature version that a program needs for the data directory. */
enum { FILE_VERSION_FIRST = 1 };

/* Returns the format version of these files under @feature_version. */
static inline uint8_t feature_file_version(uint8_t feature_version)
{
    return feature_version >= FEATURE_FILE_VERSIONS ? feature_version : FILE_VERSION_FIRST;
}

/* Returns true if this program can read a file of the format @version. */
static inline bool feature_reads_file(uint32_t version)
{
    return version == FILE_VERSION_FIRST ||
           (version >= FEATURE_FILE_VERSIONS && version <= FEATURE_VERSION);
}

#endif
