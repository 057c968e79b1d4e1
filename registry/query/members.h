/* Client agents as members of the datacenter.
 *
 * A client agent is a node whose serfHealth check has the origin REG_ORIGIN_SYSTEM, and that has no
 * `consul` instance of that origin. Only the leader writes such a check. Agents that have left are
 * not in the catalog, and each server keeps them in memory. */
#ifndef REGISTRY_MEMBERS_H_
#define REGISTRY_MEMBERS_H_

#include "base/rand.h"
#include "registry/cluster.h"
#include "registry/leader_call.h"
#include "registry/query/query.h"

#define REG_SERF_HEALTH "serfHealth"
#define REG_SERF_FAILED_OUTPUT "Agent not live or unreachable"
/* A critical node check that a failed agent gets when it returns, because the statuses in the
 * catalog are old. The agent deregisters it after it has sent the current ones. */
#define REG_AGENT_SYNC "_agent_sync"

/* The longest texts, in bytes. */
enum { REG_MEMBER_NAME_MAX = 128, REG_MEMBER_ADDRESS_MAX = 63, REG_MEMBER_VERSION_MAX = 31 };
enum { REG_MEMBER_HASH_MAX = 32 };

/* The settings of a client agent that are not part of its node record. */
struct reg_member_settings {
    uint64_t reconnect_timeout_ms; /* 0: the servers' setting applies */
    uint16_t port;
    struct slice version;
    uint8_t feature_version;  /* 0: unknown */
    struct slice release;     /* empty: unknown; see reg_member_releases_are_known() */
    struct slice secret_hash; /* of the secret in the agent's data directory; may be empty */
};

/* A view of a client agent. */
struct reg_member {
    struct slice name;
    struct slice id;
    struct slice address;
    struct reg_member_settings settings;
    enum reg_server_status status; /* REG_SERVER_ALIVE, REG_SERVER_FAILED or REG_SERVER_LEFT */
    int64_t since_ms;              /* Unix time of the last change of @status; 0 if unknown */
};

/* These three functions need a read transaction, and ignore its ACL filter. */
bool reg_node_is_server(struct reg_reader *rd, struct slice node);
bool reg_node_is_client_agent(struct reg_reader *rd, struct slice node);
/* Returns false if @node is not a client agent. */
bool reg_member_read(struct reg_reader *rd, const struct reg_node *node, struct reg_member *out);

/* Returns the passing serfHealth check of a client agent. The check stores @settings in the headers
 * of its probe, which is never run or shown, so that a new leader knows them. It points into
 * @storage. */
struct reg_check reg_member_health(struct slice node,
                                   const struct reg_member_settings *settings,
                                   struct buf *storage);

/* The membership of client agents, for the HTTP API. Any thread may call these functions. */
struct reg_members {
    /* Returns false if the catalog contains no client agent, unless a restore just added one. */
    bool (*in_use)(struct reg_members *self);
    /* Returns the numbers of all client agents and of the failed ones, as the leader last
     * reported them. */
    void (*count)(struct reg_members *self, uint32_t *all, uint32_t *failed);
    /* Calls @each for every agent that left within the last day. It may have returned since. */
    void (*each_left)(struct reg_members *self,
                      void (*each)(void *arg, const struct reg_member *member),
                      void *arg);
    /* Asks the leader to remove the client agent @node unless it is connected. With @prune, the
     * agent is not listed as left. The caller sets `reply` of the zeroed @call, and frees its
     * buffers. Returns 0, E_FULL, E_NOMEM or E_CANCELED. */
    int (*force_leave)(struct reg_members *self,
                       struct reg_leader_call *call,
                       struct slice node,
                       bool prune);
};

#endif
