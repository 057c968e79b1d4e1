/* What each part of the agent is told: from the configuration to the parts' own options. For
 * agent/daemon/ only.
 *
 * Reads the configuration, starts nothing. What is returned points into @d and its configuration,
 * which outlive every part. */
#ifndef AGENT_DAEMON_DAEMON_OPTIONS_H_
#define AGENT_DAEMON_DAEMON_OPTIONS_H_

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
    struct owner owner; /* the main thread: it starts, reloads and stops */
    const struct config *config;
    const struct datadir *dir;
    const struct daemon_identity *id;
    struct machine machine;       /* what the parts may take of it */
    struct machine_shares shares; /* ... each */
    struct daemon_hooks hooks;
    size_t n_started; /* rows of the table of parts */
    /* The parts; NULL: not yet, or no more. */
    struct dns_ttl *ttls;
    struct clients *clients;
    struct request_limits *requests;
    struct dns_limit dns_limit;
    struct health_cache *pictures;
    struct identities identities;
    struct acl_setup *acl; /* NULL: ACLs are off, whatever the cluster has */
    struct audit *audit;   /* NULL: no trail is kept */
    struct keyring *keys;
    struct server_keys server_keys;
    struct token_secrets *secrets; /* of a server */
    struct authority authority;
    uint64_t map_size; /* of the state file: registry/storage/mapping.h */
    struct reg *store;
    struct agent_trust *trust;
    struct address_monitor *address;
    struct repl *repl;               /* of a server */
    struct agent_listener *listener; /* of a server */
    struct client_node *node;        /* of a client agent */
    struct cluster_client *client;   /* of a client agent */
    struct zone_subnets *server_zones; /* of a client agent */
    struct buf encoded_zones;          /* of a server, for its client agents */
    /* Replication or the connection thread implements these. */
    struct reg_proposer *proposer;
    struct reg_read_barrier *read_barrier;
    struct reg_cluster *cluster;
    struct prober_relay prober;
    struct hc *hc;
    struct serve *serve;
    struct reconciler *reconciler;
    struct stale_entries *stale_entries;
    struct migrator *migrator;
    struct backups *backups;             /* NULL: there is no schedule */
    struct registrations *registrations; /* until the reconciler has them */
    struct watches *watches;             /* NULL: without HTTP there are none */
    /* What they are told. */
    struct stats stats;
    struct api_server server;
    struct api_access access; /* a reload changes it, as it does dns_limit and `requests` */
    char raft_address[LEADER_ADDRESS_SIZE];
    char host[HOST_SIZE]; /* the machine's name; "": unknown */
    struct buf shared;    /* settings that the other servers are told */
    struct config fresh;  /* the last one that was reloaded; blocks NULL: none */
};

/* A port that is off is 0 here and negative in the configuration. */
static inline uint16_t daemon_port(int64_t configured)
{
    return (uint16_t)(configured < 0 ? 0 : configured);
}

struct audit_options daemon_audit_options(const struct config *c);
struct request_limits_options daemon_request_limits(const struct config *c);
/* Without on_leader, which is the caller's. */
struct repl_options daemon_repl_options(const struct daemon *d);
/* Without leave and reload, and without what daemon_permit() sets. Replication runs. */
struct api_server daemon_api_server(struct daemon *d);
/* What DNS answers by @c, with the TTLs of @d. */
struct dns_options daemon_dns_options(const struct daemon *d, const struct config *c);
/* What the parts may take of this machine. Before any other function here is called. */
void daemon_measure(struct daemon *d);
/* Complete once replication runs; before that, addresses and ports. */
struct serve_options daemon_serve_options(const struct daemon *d);
struct hc_options daemon_hc_options(const struct daemon *d);

/* What clients may do is what @c says, from now on; @c lives until the next call. While nobody is
 * served. A client that has used up its rate does not get a new one by this. */
void daemon_permit(struct daemon *d, const struct config *c);

#endif
