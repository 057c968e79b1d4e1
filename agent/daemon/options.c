#include "agent/daemon/options.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/config/config_cluster.h"
#include "agent/config/config_zones.h"
#include "agent/daemon/resolve.h"
#include "agent/gauges.h"
#include "agent/reconciler/raft_id.h"
#include "agent/settings/changes.h"
#include "api/endpoint_table.h"
#include "base/files.h"
#include "base/log/log.h"
#include "base/version.h"
#include "cluster/client/dial/join_lookup.h"
#include "registry/storage/mapping.h"

/* The smallest limit for request bodies other than KV values. It is far above any registration. */
enum { BODY_MAX = 1024 * 1024 };
enum { ELECTION_MS = 500, HEARTBEAT_MS = 100 }; /* times performance.raft_multiplier */
enum { SERVING_THREADS_MAX = 64 };

struct repl_options daemon_repl_options(const struct daemon *d)
{
    const struct config *c = d->config;
    return (struct repl_options){
        .dir = d->dir->raft,
        .store = d->store,
        .id = raft_id_of(slice_str(d->id->node_id)),
        .address = d->raft_address,
        .sync = !c->dev,
        .has_backups = slice_str(c->snapshots.dir).len > 0,
        .election_ms = ELECTION_MS * (unsigned)c->raft_multiplier,
        .heartbeat_ms = HEARTBEAT_MS * (unsigned)c->raft_multiplier,
        .snapshot_entries = (uint64_t)c->raft_snapshot_threshold,
        .hold_ms = (unsigned)(c->rpc_hold_ns / 1000000),
        .expect = c->expect,
        .founds = c->founds,
        .alone = c->port_server < 0,
        .bind = d->id->bind,
        .port = daemon_port(c->port_server),
        .serf_port = daemon_port(c->port_serf_lan),
        /* Agents treat the default ports as aliases of ports.server, so they need no listener. */
        .side_port = c->port_serf_lan == CONFIG_SERF_LAN ? 0 : daemon_port(c->port_serf_lan),
        .wan_port = c->port_serf_wan == JOIN_DEFAULT_WAN_PORT ? 0 : daemon_port(c->port_serf_wan),
        .http_port = daemon_port(c->port_http),
        .host = d->id->address,
        .node_id = d->id->node_id,
        .node_name = c->node_name,
        .datacenter = c->datacenter,
        .version = c->consul_version,
        .non_voter = c->non_voter,
        .sole = c->dev,
        .shared = d->shared.p,
        .join = c->join.items,
        .n_join = (unsigned)c->join.n,
        .dead_ms = (unsigned)(c->dead_server_ns / 1000000),
        .departs = c->leave_after_terminate,
        .auto_finalize_s = c->auto_finalize_s,
        .trust = agent_trust_for_raft(d->trust),
        .own_keys =
            (d->acl != NULL && c->acl_readable) || c->connect_enabled || c->auto_encrypt_allow
                ? d->server_keys.own
                : NULL,
    };
}

static struct zone_map options_zones(const struct daemon *d)
{
    struct zone_map zones = d->config->zones;
    zones.of_servers = d->server_zones;
    return zones;
}

struct request_limits_options daemon_request_limits(const struct config *c)
{
    struct request_limits_options options = c->rate_limits;
    options.enforcing = strcmp(c->limits_mode, "enforcing") == 0;
    return options;
}

void daemon_apply_to_serving(struct daemon *d, const struct config *c)
{
    /* Other threads may be reading the settings that need a restart, so those are not written. */
    config_copy_reloadable(&d->server.settings, c, &c->api, sizeof c->api);
    d->access = c->http_access;
    d->dns_settings = c->dns;
    d->server.zones.agent_zone = config_agent_zone(c);

    const struct request_limits_options limits = daemon_request_limits(c);
    request_limits_set(d->requests, &limits);
    d->server.limits = strcmp(c->limits_mode, "disabled") == 0 ? NULL : d->requests;
    clients_allow(d->clients, (unsigned)c->http_max_conns);

    if (d->listener != NULL) { /* the servers enforce these limits for client agents too */
        d->server.state_max = mapping_state_max(d->map_size, (uint64_t)c->state_max);
        d->server.live_max = (uint64_t)c->live_max;
        status_limits_set(&d->status_limits, d->server.state_max, d->server.live_max);
        agent_listener_set_limits(d->listener, d->server.state_max, d->server.live_max);
        agent_listener_set_failure_timeout(d->listener,
                                           (uint32_t)(c->failure_timeout_ns / 1000000));
    }
}

/* Adds the IP addresses of @listeners to the client addresses of @server, without duplicates. */
static void options_add_client_addrs(struct api_server *server, const struct addresses *listeners)
{
    _Static_assert(API_CLIENT_ADDRS_MAX >= 3 * ADDRESSES_MAX, "HTTP, HTTPS and DNS must fit");
    for (size_t i = 0; i < listeners->n; i++) {
        const char *address = listeners->text[i];
        const char **slot = server->client_addrs;
        while (*slot != NULL && strcmp(*slot, address) != 0) {
            slot++;
        }
        if (address[0] != '/') { /* not a Unix socket */
            *slot = address;
        }
    }
}

static void options_set_xds_addrs(const char *slots[API_XDS_ADDRS_MAX],
                                  const struct addresses *listeners)
{
    _Static_assert((int)API_XDS_ADDRS_MAX >= (int)ADDRESSES_MAX, "all listeners must fit");
    for (size_t i = 0; i < listeners->n; i++) {
        slots[i] = listeners->text[i];
    }
}

/* Returns NULL on a server, and before the connection thread runs. */
static struct reg_client *options_client_port(const struct daemon *d)
{
    return d->client == NULL ? NULL : cluster_client_port(d->client);
}

struct api_server daemon_api_server(struct daemon *d)
{
    const struct config *c = d->config;
    const bool https = d->id->http.n == 0 && d->id->https.n > 0;
    struct api_server server = {
        .settings = c->api,
        .dns_settings = &d->dns_settings,
        .access = &d->access,
        .local = {.https = https,
                  .port = daemon_port(https ? c->port_https : c->port_http),
                  .host = address_from_here(https ? &d->id->https : &d->id->http),
                  .dns = address_from_here(&d->id->dns)},
        .endpoints = api_endpoints,
        .n_endpoints = api_endpoints_count,
        .node = c->node_name,
        .node_id = d->id->node_id,
        .host = c->disable_hostname || d->host[0] == '\0' ? NULL : d->host,
        .datacenter = c->datacenter,
        .address = d->id->address,
        .bind = d->id->bind,
        .server_port = daemon_port(c->port_server),
        .serf_lan_port = daemon_port(c->port_serf_lan),
        .serf_wan_port = daemon_port(c->port_serf_wan),
        .dns_port = daemon_port(c->port_dns),
        .http_port = daemon_port(c->port_http),
        .xds_port = daemon_port(c->port_xds),
        .xds_tls_port = daemon_port(c->port_xds_tls),
        .xds_identity = d->identities.xds,
        .version = c->consul_version,
        .revision = ROLLCALL_REVISION,
        .release = ROLLCALL_VERSION,
        .build_date = ROLLCALL_BUILD_DATE,
        .domain = c->domain,
        .alt_domain = c->alt_domain,
        .ui_path = c->ui ? c->ui_path : NULL,
        .pretty_always = c->dev,
        .scripts_local = c->checks.scripts_local || c->checks.scripts_remote,
        .scripts_remote = c->checks.scripts_remote,
        .has_route_fallback = c->fallback_datacenters.n > 0,
        .zones = options_zones(d),
        .cluster_owned = c->server && strcmp(c->registration_scope, "node") != 0,
        .lists_by_host = c->server && strcmp(c->registration_scope, "host") == 0,
        .reap_min_ns = c->checks.deregister_min_ns,
        .body_max = c->api.txn_body_max > BODY_MAX ? c->api.txn_body_max : BODY_MAX,
        .backlog_max = d->shares.backlog,
        .output_max = (int32_t)c->checks.output_max,
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .audit = d->audit,
        .clients = d->clients,
        .health_cache = d->health_cache,
        .store = d->store,
        .proposer = d->proposer,
        .prober = c->server ? repl_prober(d->repl, &d->prober.prober) : &d->prober.prober,
        .read_barrier = d->read_barrier,
        .cluster = d->cluster,
        .client = options_client_port(d),
        .federation = c->server ? agent_listener_federation(d->listener) : NULL,
        .primary_datacenter = c->primary_datacenter,
        .wan_address = config_wan_address(c, d->id->address),
        .members = c->server ? agent_listener_members(d->listener) : NULL,
        .hold_ms = (uint64_t)(c->rpc_hold_ns / 1000000),
        .authority = c->server && (c->connect_enabled || c->auto_encrypt_allow)
                         ? authority_for_api(&d->authority)
                         : (struct api_authority){.arg = NULL},
        .leadership = stats_leadership,
        .stats = stats_each,
        .gauges = gauges_set,
        .dns = resolve_as_json,
        .raft = stats_raft,
        .arg = &d->stats,
    };
    options_add_client_addrs(&server, &d->id->http);
    options_add_client_addrs(&server, &d->id->https);
    options_add_client_addrs(&server, &d->id->dns);
    options_set_xds_addrs(server.xds_addrs, &d->id->xds);
    options_set_xds_addrs(server.xds_tls_addrs, &d->id->xds_tls);
    return server;
}

static unsigned options_serving_threads(const struct daemon *d)
{
    const char *variable = getenv("ROLLCALL_SERVING_THREADS");
    long count = (long)d->config->serving_threads;
    if (count == 0 && variable != NULL) {
        count = strtol(variable, NULL, 10);
    }
    if (count < 1) {
        return d->config->server ? machine_threads(&d->machine) : 1;
    }
    return count > SERVING_THREADS_MAX ? SERVING_THREADS_MAX : (unsigned)count;
}

void daemon_measure(struct daemon *d)
{
    machine_read(&d->machine, "/proc/self");
    const unsigned threads = options_serving_threads(d);
    const size_t http = d->id->http.n + d->id->https.n;
    const size_t xds = d->id->xds.n + d->id->xds_tls.n;
    const size_t dns = d->id->dns.n;
    machine_share(&d->shares, &d->machine, threads * (unsigned)(http + (http == 0)),
                  threads * (unsigned)xds, threads * (unsigned)(dns + (dns == 0)));
    log_info("agent", "Detected resource limits: memory=%lluMiB cores=%u serving_threads=%u",
             (unsigned long long)(d->machine.memory >> 20), d->machine.cores, threads);
}

struct dns_options daemon_dns_options(const struct daemon *d, const struct dns_settings *dns)
{
    const struct config *c = d->config;
    return (struct dns_options){
        .settings = *dns,
        .port = daemon_port(c->port_dns),
        .domain = c->domain,
        .alt_domain = c->alt_domain,
        .datacenter = c->datacenter,
        .node = c->node_name,
        .server_service = "consul",
        .caller_zones = d->server.zones,
        .read_barrier = d->read_barrier,
        .federation = d->listener != NULL ? agent_listener_federation(d->listener) : NULL,
        .translate_wan_addrs = c->api.translate_wan_addrs,
        .client = options_client_port(d),
        .acl_down_deny = c->api.acl_down_deny,
        .files_max = files_for_many(),
        .cache_bytes = d->shares.dns,
        .rates = d->dns_rates,
        .acl = d->server.acl,
        .tls = d->identities.dns,
        .tls_port = daemon_port(c->port_dns_tls),
    };
}

struct serve_options daemon_serve_options(const struct daemon *d)
{
    const struct config *c = d->config;
    struct serve_options options = {
        .threads = options_serving_threads(d),
        .store = d->store,
        .server = &d->server,
        .ports = {[SERVE_HTTP] = {&d->id->http, daemon_port(c->port_http), NULL},
                  [SERVE_HTTPS] = {&d->id->https, daemon_port(c->port_https), d->identities.https},
                  [SERVE_XDS] = {&d->id->xds, daemon_port(c->port_xds), NULL},
                  [SERVE_XDS_TLS] = {&d->id->xds_tls, daemon_port(c->port_xds_tls),
                                     d->identities.xds}},
        .unix_sockets = c->unix_sockets,
        .http_settings = c->http,
        .http_cache_bytes = d->shares.answers,
        .caches_max = c->cache_max > 0 ? (uint64_t)c->cache_max : d->shares.caches,
        .http_names_max = d->shares.names,
        .files_max = files_for_many(),
        .dns = &d->id->dns,
        .dns_options = daemon_dns_options(d, &c->dns),
    };
    if (options.http_settings.held_max == 0) {
        options.http_settings.held_max = d->shares.held;
    }
    return options;
}

struct hc_options daemon_hc_options(const struct daemon *d)
{
    const struct config *c = d->config;
    struct hc_options options = {
        .settings = c->checks,
        .store = d->store,
        .proposer = d->proposer,
        .node = c->node_name,
        .outputs_max = d->shares.outputs,
        .cache = c->server ? NULL : options_client_port(d)->cache,
        .client = options_client_port(d),
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .ttls = c->server ? NULL : cluster_client_ttl_port(d->client),
        .tls = d->identities.checks,
    };
    options.settings.scripts_local = c->checks.scripts_local || c->checks.scripts_remote;
    options.settings.external = c->checks.external && c->server;
    return options;
}
