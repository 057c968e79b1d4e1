/* A key that a part needs goes into that part's function below; one that a reload changes goes into
 * daemon_permit(), or daemon_reload() hands it on. */
#include "agent/daemon/daemon_options.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/config/config_cluster.h"
#include "agent/daemon/resolve.h"
#include "agent/gauges.h"
#include "agent/reconciler/raft_id.h"
#include "api/endpoint_table.h"
#include "base/files.h"
#include "base/log/log.h"
#include "base/version.h"
#include "cluster/client/dial/join_lookup.h"
#include "registry/storage/mapping.h"

/* Bodies other than KV values: far above any registration, far below what could hurt. */
enum { BODY_MAX = 1024 * 1024 };
enum { ELECTION_MS = 500, HEARTBEAT_MS = 100 }; /* times performance.raft_multiplier */
enum { AUDIT_RETRY_MS = 1000 };

struct repl_options daemon_repl_options(const struct daemon *d)
{
    const struct config *c = d->config;
    return (struct repl_options){
        .dir = d->dir->raft,
        .store = d->store,
        .id = raft_id_of(slice_str(d->id->node_id)),
        .address = d->raft_address,
        .sync = !c->dev,
        .election_ms = ELECTION_MS * (unsigned)c->raft_multiplier,
        .heartbeat_ms = HEARTBEAT_MS * (unsigned)c->raft_multiplier,
        .snapshot_entries = (uint64_t)c->raft_snapshot_threshold,
        .hold_ms = (unsigned)(c->rpc_hold_ns / 1000000),
        .expect = c->expect,
        .founds = c->founds,
        .strict = c->bootstrap_strict,
        .alone = c->port_server < 0,
        .bind = d->id->bind,
        .port = daemon_port(c->port_server),
        .serf_port = daemon_port(c->port_serf_lan),
        /* The number that all have needs no port of its own: it is known to mean ports.server. */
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
        .own_keys = (d->acl != NULL && c->acl_readable) || c->connect_enabled || c->auto_encrypt_allow
                        ? d->server_keys.own
                        : NULL,
    };
}

static struct zone_map daemon_zones(const struct daemon *d)
{
    struct zone_map zones = d->config->zones;
    zones.of_servers = d->server_zones;
    return zones;
}

struct audit_options daemon_audit_options(const struct config *c)
{
    bool file = c->audit_path != NULL && c->audit_path[0] != '\0';
    return (struct audit_options){.path = file ? c->audit_path : NULL,
                                  .mode = c->audit_mode_bits,
                                  .retry_ms = AUDIT_RETRY_MS,
                                  .rotate_bytes = (uint64_t)c->audit_rotate_bytes,
                                  .rotate_ns = c->audit_rotate_ns,
                                  .files_max = (unsigned)c->audit_files_max};
}

/* ---- what clients may do ---- */

struct request_limits_options daemon_request_limits(const struct config *c)
{
    return (struct request_limits_options){.enforcing = strcmp(c->limits_mode, "enforcing") == 0,
                                           .all = c->limits_all,
                                           .address = c->limits_address,
                                           .token = c->limits_token};
}

void daemon_permit(struct daemon *d, const struct config *c)
{
    const struct request_limits_options o = daemon_request_limits(c);
    d->access = c->http_access;
    d->access.route_headers = d->config->http_access.route_headers;
    d->server.access = &d->access;
    request_limits_set(d->requests, &o);
    d->server.limits = strcmp(c->limits_mode, "disabled") == 0 ? NULL : d->requests;
    if (d->listener != NULL) { /* the servers enforce these limits for client agents too */
        d->server.state_max = mapping_state_max(d->map_size, (uint64_t)c->state_max);
        d->server.live_max = (uint64_t)c->live_max;
        agent_listener_set_limits(d->listener, d->server.state_max, d->server.live_max);
        agent_listener_set_failure_timeout(d->listener, (uint32_t)(c->failure_timeout_ns / 1000000));
    }
    d->server.dns_only_passing = c->dns_only_passing;
    d->server.dns_udp_answers = (unsigned)c->dns_udp_answer_limit;
    d->server.dns_addresses = (unsigned)c->dns_a_record_limit;
    d->dns_limit.per_s = (unsigned)c->dns_response_rate;
    clients_allow(d->clients, (unsigned)c->http_max_conns);
}

/* ---- what serves them ---- */

/* Adds the IP addresses of @listeners to the client addresses of @server, without duplicates. */
static void add_client_addrs(struct api_server *server, const struct addresses *listeners)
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

/* Returns NULL on a server, and before the connection thread runs. */
static struct reg_client *daemon_client_port(const struct daemon *d)
{
    return d->client == NULL ? NULL : cluster_client_port(d->client);
}

struct api_server daemon_api_server(struct daemon *d)
{
    const struct config *c = d->config;
    const bool https = d->id->http.n == 0 && d->id->https.n > 0;
    struct api_server server = {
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
        .version = c->consul_version,
        .revision = ROLLCALL_REVISION,
        .release = ROLLCALL_VERSION,
        .build_date = ROLLCALL_BUILD_DATE,
        .domain = c->domain,
        .alt_domain = c->alt_domain,
        .ui_path = c->ui ? c->ui_path : NULL,
        .pretty_always = c->dev,
        .scripts_local = c->enable_local_script_checks || c->enable_script_checks,
        .scripts_remote = c->enable_script_checks,
        .route_imports = c->route_imports,
        .has_route_fallback = c->fallback_datacenters.n > 0,
        .zones = daemon_zones(d),
        .cluster_owned = c->server && strcmp(c->registration_scope, "node") != 0,
        .lists_by_host = c->server && strcmp(c->registration_scope, "host") == 0,
        .unique_service_ids = c->unique_service_ids,
        .use_client_address = c->use_client_address,
        .txn_body_max = (uint64_t)c->txn_body_max,
        .session_ttl_min_ns = c->session_ttl_min_ns,
        .reap_min_ns = c->check_deregister_min_ns,
        .kv_value_max = (uint64_t)c->kv_value_max,
        .body_max = (uint64_t)(c->txn_body_max > BODY_MAX ? c->txn_body_max : BODY_MAX),
        .snapshot_max = (uint64_t)c->snapshot_max,
        .backlog_max = d->shares.backlog,
        .wait_default_ns = c->default_query_time_ns,
        .wait_max_ns = c->max_query_time_ns,
        .output_max = (int32_t)c->check_output_max,
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .audit = d->audit,
        .clients = d->clients,
        .health_cache = d->pictures,
        .store = d->store,
        .proposer = d->proposer,
        .prober = c->server ? repl_prober(d->repl, &d->prober.prober) : &d->prober.prober,
        .discovery_max_stale_ns = c->discovery_max_stale_ns,
        .read_barrier = d->read_barrier,
        .cluster = d->cluster,
        .client = daemon_client_port(d),
        .federation = c->server ? agent_listener_federation(d->listener) : NULL,
        .primary_datacenter = c->primary_datacenter,
        .wan_address = config_wan_address(c, d->id->address),
        .translate_wan_addrs = c->translate_wan_addrs,
        .members = c->server ? agent_listener_members(d->listener) : NULL,
        .hold_ms = (uint64_t)(c->rpc_hold_ns / 1000000),
        .never_stale = c->never_stale,
        .acl_down_deny = c->acl_down_deny,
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
    add_client_addrs(&server, &d->id->http);
    add_client_addrs(&server, &d->id->https);
    add_client_addrs(&server, &d->id->dns);
    return server;
}

static unsigned threads_of(const struct daemon *d)
{
    const char *env = getenv("ROLLCALL_SERVING_THREADS");
    const long given = (long)d->config->serving_threads;
    long n = given > 0 ? given : env != NULL ? atol(env) : 0;
    if (n < 1) {
        return d->config->server ? machine_threads(&d->machine) : 1;
    }
    return n > 64 ? 64 : (unsigned)n;
}

void daemon_measure(struct daemon *d)
{
    machine_read(&d->machine, "/proc/self");
    const unsigned threads = threads_of(d);
    const size_t http = d->id->http.n + d->id->https.n;
    const size_t dns = d->id->dns.n;
    machine_share(&d->shares, &d->machine, threads * (unsigned)(http + (http == 0)),
                  threads * (unsigned)(dns + (dns == 0)));
    log_info("agent", "Detected resource limits: memory=%lluMiB cores=%u serving_threads=%u",
             (unsigned long long)(d->machine.memory >> 20), d->machine.cores, threads);
}

struct dns_options daemon_dns_options(const struct daemon *d, const struct config *c)
{
    const uint64_t max_stale_ms =
        c->dns_allow_stale && c->dns_max_stale_ns > 0 ? (uint64_t)c->dns_max_stale_ns / 1000000 : 0;
    return (struct dns_options){
        .port = daemon_port(d->config->port_dns),
        .domain = d->config->domain,
        .alt_domain = d->config->alt_domain,
        .datacenter = d->config->datacenter,
        .node = d->config->node_name,
        .server_service = "consul",
        .caller_zones = daemon_zones(d), /* a reload does not change them */
        .read_barrier = d->read_barrier,
        .federation = d->listener != NULL ? agent_listener_federation(d->listener) : NULL,
        .translate_wan_addrs = d->config->translate_wan_addrs,
        .client = daemon_client_port(d),
        .acl_down_deny = d->config->acl_down_deny,
        .limits_stale = max_stale_ms < REG_AGE_UNKNOWN_MS,
        .max_stale_ms = max_stale_ms,
        .files_max = files_for_many(),
        .cache_bytes = d->shares.dns,
        .limit = &d->dns_limit,
        .acl = d->server.acl,
        .tls = d->identities.dns,
        .tls_port = daemon_port(c->port_dns_tls),
        .node_ttl = (uint32_t)(c->dns_node_ttl_ns / 1000000000),
        .service_ttl = d->ttls,
        .n_service_ttl = (unsigned)c->dns_service_ttl.n,
        .use_cache = c->dns_use_cache,
        .only_passing = c->dns_only_passing,
        .truncate = c->dns_enable_truncate == CONFIG_UNSET ? DNS_TRUNCATE_SRV
                    : c->dns_enable_truncate == CONFIG_ON  ? DNS_TRUNCATE_ALWAYS
                                                           : DNS_TRUNCATE_NEVER,
        .udp_answer_limit = (unsigned)c->dns_udp_answer_limit,
        .a_record_limit = (unsigned)c->dns_a_record_limit,
        .disable_compression = c->dns_disable_compression,
        .node_meta_txt = c->dns_node_meta_txt,
        .soa_refresh = (uint32_t)c->dns_soa_refresh,
        .soa_retry = (uint32_t)c->dns_soa_retry,
        .soa_expire = (uint32_t)c->dns_soa_expire,
        .soa_min_ttl = (uint32_t)c->dns_soa_min_ttl,
        .recursors = c->recursors.items,
        .n_recursors = (unsigned)c->recursors.n,
        .recursor_timeout_ms = (uint32_t)(c->dns_recursor_timeout_ns / 1000000),
        .recursor_random =
            c->dns_recursor_strategy != NULL && strcmp(c->dns_recursor_strategy, "random") == 0,
    };
}

struct serve_options daemon_serve_options(const struct daemon *d)
{
    const struct config *c = d->config;
    return (struct serve_options){
        .threads = threads_of(d),
        .store = d->store,
        .server = &d->server,
        .http = &d->id->http,
        .unix_sockets = c->unix_sockets,
        .http_port = daemon_port(c->port_http),
        .http_header_max = (unsigned)c->http_header_max,
        .http_idle_ms = (unsigned)(c->http_idle_ns / 1000000),
        .http_header_ms = (unsigned)(c->http_read_header_ns / 1000000),
        .http_body_ms = (unsigned)(c->http_read_ns / 1000000),
        .http_send_ms = (unsigned)(c->http_write_ns / 1000000),
        .http_held_max = c->http_held_max > 0 ? (uint64_t)c->http_held_max : d->shares.held,
        .http_cache_bytes = d->shares.answers,
        .http_names_max = d->shares.names,
        .files_max = files_for_many(),
        .https = &d->id->https,
        .https_port = daemon_port(c->port_https),
        .https_identity = d->identities.https,
        .https_handshake_ms = (unsigned)(c->https_handshake_ns / 1000000),
        .dns = &d->id->dns,
        .dns_options = daemon_dns_options(d, c),
    };
}

struct hc_options daemon_hc_options(const struct daemon *d)
{
    const struct config *c = d->config;
    return (struct hc_options){
        .store = d->store,
        .proposer = d->proposer,
        .node = c->node_name,
        .update_interval_ns = c->check_update_interval_ns,
        .output_max = (int32_t)c->check_output_max,
        .outputs_max = d->shares.outputs,
        .discard_output = c->discard_check_output,
        .deregister_min_ns = c->check_deregister_min_ns,
        .scripts_local = c->enable_local_script_checks || c->enable_script_checks,
        .scripts_remote = c->enable_script_checks,
        .external = c->server && c->external_probe,
        .cache = c->server ? NULL : daemon_client_port(d)->cache,
        .ttls = c->server ? NULL : cluster_client_ttl_port(d->client),
        .tls = d->identities.checks,
    };
}
