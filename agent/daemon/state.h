/* The components of a running agent. This header is for agent/daemon/ only. */
#ifndef AGENT_DAEMON_STATE_H_
#define AGENT_DAEMON_STATE_H_

#include <stdint.h>

#include "agent/agent_trust.h"
#include "agent/authority.h"
#include "agent/backups.h"
#include "agent/client_node.h"
#include "agent/daemon/daemon.h"
#include "agent/identities.h"
#include "agent/machine.h"
#include "agent/prober_relay.h"
#include "agent/reconciler/acl_setup.h"
#include "agent/reconciler/reconciler.h"
#include "agent/serve.h"
#include "agent/stats.h"
#include "agent/status/status_monitor.h"
#include "agent/token_secrets.h"
#include "agent/watches/watches.h"
#include "api/console/health/health_cache.h"
#include "api/http/audit/audit.h"
#include "api/http/conn/clients.h"
#include "api/http/request_limits.h"
#include "base/owner.h"
#include "cluster/client/client.h"
#include "cluster/server/agent_listener.h"
#include "healthcheck/hc.h"
#include "raft/repl.h"
#include "registry/cache/zone_subnets.h"

enum { LEADER_ADDRESS_SIZE = 80, HOST_SIZE = 256 };

struct daemon {
    struct owner owner;          /* the main thread, which starts, reloads and stops the daemon */
    const struct config *config; /* as it was at the start */
    struct config reloaded;      /* owns the memory of the last reload, which components borrow */
    const struct datadir *dir;
    const struct daemon_identity *id;
    struct machine machine;       /* the memory and cores of this process */
    struct machine_shares shares; /* each component's part of that memory */
    struct daemon_hooks hooks;
    size_t n_started; /* rows of the table of parts */

    /* The components. A pointer is NULL until its component has started. */
    struct clients *clients;
    struct request_limits *requests;
    struct rates *dns_rates;
    struct health_cache *health_cache;
    struct identities identities;
    struct acl_setup *acl; /* NULL if acl.enabled is false */
    struct audit *audit;   /* NULL without an audit log */
    struct keyring *keys;
    uint64_t map_size; /* of the state file: registry/storage/mapping.h */
    struct reg *store;
    struct agent_trust *trust;
    struct address_monitor *address;
    struct prober_relay prober;
    struct hc *hc;
    struct status_monitor *status;
    struct dns_standby *dns_standbys[ADDRESSES_MAX]; /* until the serving threads start */
    struct serve *serve;
    struct watches *watches; /* NULL if HTTP and HTTPS are disabled */

    /* The components of a server. */
    struct server_keys server_keys;
    struct token_secrets *secrets;
    struct authority authority;
    struct repl *repl;
    struct agent_listener *listener;
    struct buf encoded_zones; /* for the client agents */
    struct reconciler *reconciler;
    struct stale_entries *stale_entries;
    struct migrator *migrator;
    struct backups *backups;             /* NULL without a schedule */
    struct registrations *registrations; /* until the reconciler owns them */

    /* The components of a client agent. */
    struct client_node *node;
    struct cluster_client *client;
    struct zone_subnets *server_zones;
    char agent_secret[UUID_LEN + 1];

    /* Replication implements these on a server, and the connection thread on a client agent. */
    struct reg_proposer *proposer;
    struct reg_read_barrier *read_barrier;
    struct reg_cluster *cluster;

    /* The values that components borrow. */
    struct stats stats;
    struct status_limits status_limits;
    struct api_server server;
    struct api_access access;
    struct dns_settings dns_settings;
    char raft_address[LEADER_ADDRESS_SIZE];
    char host[HOST_SIZE]; /* the machine's name, or "" if it is unknown */
    struct buf shared;    /* the settings that the other servers compare */
};

#endif
