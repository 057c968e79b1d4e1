/* A rule names settings by patterns, and gives the reason why they have no effect. The first rule
 * that matches a setting applies. agent/settings/consul_only.c alone decides which Consul
 * settings are ignored; the rules here only word the reasons for those. */
#include "agent/config/config_unused.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

struct unused_rule {
    bool applies;
    const char *patterns; /* for fnmatch(), separated by spaces */
    const char *reason;
};

#define UNUSED_COUNT(rules) (sizeof(rules) / sizeof((rules)[0]))

/* The settings of which users expect an effect. They get a warning, and the others a note. */
static const char unused_surprises[] =
    "ports.grpc* ui_dir ui_config.dir read_replica non_voting_server *_join_wan "
    "snapshot_agent.local_storage.path advertise_reconnect_timeout service.connect.* "
    "agent_failure_timeout ports.dns_tls";

void config_record_setting(const struct place *p, const char *path, bool is_on)
{
    struct config_given_keys *given = &p->c->given;
    const char *origin = NULL;
    for (size_t n = given->n; n > 0 && strcmp(given->items[n - 1].origin, p->origin) == 0; n--) {
        struct config_given_key *earlier = &given->items[n - 1];
        origin = earlier->origin;
        if (strcmp(earlier->path, path) == 0) {
            earlier->is_on = earlier->is_on || is_on;
            return;
        }
    }
    given->items = config_grow(p->c, given->items, given->n, sizeof given->items[0]);
    given->items[given->n++] = (struct config_given_key){
        .path = path,
        .origin = origin != NULL ? origin : config_strdup(p->c, p->origin),
        .is_on = is_on,
    };
}

static bool unused_matches(const char *patterns, const char *path)
{
    while (*patterns != '\0') {
        char pattern[64];
        const size_t length = strcspn(patterns, " ");
        (void)snprintf(pattern, sizeof pattern, "%.*s", (int)length, patterns); /* it fits */
        if (fnmatch(pattern, path, 0) == 0) {
            return true;
        }
        patterns += length + (patterns[length] == ' ');
    }
    return false;
}

static const char *unused_first_reason(const struct unused_rule *rules,
                                       size_t count,
                                       const char *path)
{
    for (size_t i = 0; i < count; i++) {
        if (rules[i].applies && unused_matches(rules[i].patterns, path)) {
            return rules[i].reason;
        }
    }
    return NULL;
}

/* Returns the reason for a key of agent/settings/consul_only.c. */
static const char *unused_ignored_reason(const struct setting_key *key)
{
    const struct unused_rule rules[] = {
        {true, "gossip_* serf_* protocol rejoin_after_leave reconnect_timeout_wan",
         "Rollcall has no gossip"},
        {true, "retry_interval* retry_max*",
         "Rollcall retries joins at its own intervals, without a limit"},
        {true,
         "connect.* config_entries default_intention_policy enable_central_service_config "
         "ports.*_m??_port primary_gateways* peering",
         "Rollcall has no service mesh or peering"},
        {true, "*xds*", "it tunes Consul's service mesh, and does not apply to ports.xds"},
        {true, "addresses.grpc*",
         "Rollcall has no gRPC API; xDS listens on addresses.xds and addresses.xds_tls"},
        {true, "tls.grpc", "Rollcall has no gRPC API; ports.xds_tls uses tls.https"},
        {true, "*grpc*", "Rollcall has no gRPC API"},
        {true, "*license* reporting partition segment* *namespace",
         "it belongs to Consul Enterprise"},
        {true, "snapshot_agent.*", "the leader saves snapshots itself, to a local directory"},
        {true, "raft_*", "it tunes Consul's implementation of Raft"},
        {true, "acl*ttl", "ACL changes apply without a cache timeout"},
        {true, "*acl*_replication", "a secondary datacenter always replicates ACLs"},
        {true, "telemetry.stats* telemetry.dogstatsd* telemetry.circonus*",
         "Rollcall does not push metrics; scrape /v1/agent/metrics"},
        {true, "telemetry.prometheus_retention_time", "Prometheus metrics are always enabled"},
        {key->effect == SETTING_UNIMPLEMENTED, "*",
         "Rollcall does not implement this Consul setting"},
        {true, "*", "it configures a part of Consul that Rollcall does not have or need"},
    };
    return unused_first_reason(rules, UNUSED_COUNT(rules), key->name);
}

/* Returns the reason for a setting that is read but not used in the role of @c, or NULL. */
static const char *unused_role_reason(const struct config *c, const char *path)
{
    const struct unused_rule rules[] = {
        {true, "ports.grpc",
         "Rollcall has no gRPC API; to serve xDS to gRPC clients, replace it with ports.xds"},
        {true, "ports.grpc_tls",
         "Rollcall has no gRPC API; to serve xDS to gRPC clients, replace it with ports.xds_tls"},
        {true, "bootstrap_strict", "an empty server always waits for its join addresses"},
        {true, "ui_dir ui_config.dir", "Rollcall does not serve custom pages"},
        {true, "autopilot.*_tag autopilot.disable_upgrade_migration",
         "it belongs to Consul Enterprise"},
        {true, "tls.https.verify_outgoing", "the HTTPS port makes no outgoing connections"},
        {true, "service.connect.sidecar_service", "Rollcall has no service mesh"},
        {true, "service.check.token", "a check is registered with the token of its service"},
        {!c->server,
         "non_voting_server read_replica leave_after_terminate "
         "agent_failure_timeout gossip_lan.* allow_unauthenticated_peers serf_*_allowed_cidrs "
         "dead_server_timeout reconnect_timeout accept_client_agents autopilot.* upgrade.* "
         "*raft_* history.* snapshot_agent.* *_join_wan route_fallback.* route_imports "
         "registration_scope unique_service_ids external_probe session_ttl_min limits.state_max_* "
         "connect.enabled verify_incoming_rpc tls.internal_rpc.verify_incoming "
         "acl.tokens.initial_management acl.tokens.master acl_master_token acl.tokens.replication "
         "acl_replication_token acl.replace_with_primary acl.readable_secrets "
         "acl?enable_key_list_policy",
         "only servers use it, and this is a client agent"},
        {c->server,
         "advertise_reconnect_timeout acl?down_policy auto_encrypt.*_san dns_config.use_cache",
         "only client agents use it, and this is a server"},
        {c->server && !definitions_have_alias(&c->definitions, slice_of(NULL, 0)),
         "acl.tokens.config_file_service_registration service.token check.token",
         "only client agents use it, and this is a server"},
    };
    return unused_first_reason(rules, UNUSED_COUNT(rules), path);
}

static bool unused_is_empty(const char *text)
{
    return text == NULL || text[0] == '\0';
}

static bool unused_has_socket(const char *addresses)
{
    return addresses != NULL && strstr(addresses, "unix://") != NULL;
}

/* Returns the reason for a setting of a feature that @c disables, or NULL. */
static const char *unused_feature_reason(const struct config *c, const char *path)
{
    if (unused_matches("acl.enabled audit.enabled", path)) {
        return NULL;
    }
    const struct unused_rule rules[] = {
        {c->acl_enabled == CONFIG_OFF, "acl* *.token", "acl.enabled is false"},
        {c->acl_enabled == CONFIG_UNSET,
         "acl.tokens.initial_management acl.tokens.master acl_master_token",
         "acl.enabled is not set"},
        {c->primary_datacenter == NULL,
         "acl.tokens.replication acl_replication_token acl.replace_with_primary",
         "this is the primary datacenter"},
        {c->server && c->fallback_datacenters.n == 0, "acl.tokens.agent acl_agent_token",
         "a server uses it only for route_fallback"},
        {strcmp(c->registration_scope, "node") == 0, "use_client_address",
         "registration_scope is node"},
        {!c->audit, "audit.*", "audit.enabled is false"},
        {unused_is_empty(c->audit_log.path), "audit.mode audit.rotate_*", "audit.path is not set"},
        {!c->auto_encrypt_tls, "auto_encrypt.*_san", "auto_encrypt.tls is false"},
        {c->port_serf_wan < 0, "*_join_wan route_fallback.*", "ports.serf_wan is disabled"},
        {c->fallback_datacenters.n == 0, "route_fallback.services",
         "route_fallback.datacenters is empty"},
        {c->port_http < 0, "addresses.http", "ports.http is disabled"},
        {c->port_https < 0, "addresses.https http_config.http2", "HTTPS is disabled"},
        {c->port_xds < 0, "addresses.xds", "ports.xds is disabled"},
        {c->port_xds_tls < 0, "addresses.xds_tls", "ports.xds_tls is disabled"},
        {c->port_https < 0 && c->port_dns_tls < 0 && c->port_xds_tls < 0,
         "tls.https.* verify_incoming_https limits.https_handshake_timeout", "HTTPS is disabled"},
        {!unused_has_socket(c->addresses_http) && !unused_has_socket(c->addresses_https) &&
             !unused_has_socket(c->addresses_xds) && !unused_has_socket(c->addresses_xds_tls) &&
             !unused_has_socket(c->client_addr),
         "unix_sockets.*", "no address is a Unix socket"},
        {c->port_dns < 0, "addresses.dns ports.dns_tls recursors dns_config.*",
         "ports.dns is disabled"},
        {c->dns.recursors.n == 0, "dns_config.recursor_*", "recursors is empty"},
        {strcmp(c->limits_mode, "disabled") == 0, "limits.request_limits.*_rate",
         "limits.request_limits.mode is disabled"},
        {c->history_max == 0, "history.max_age", "history.max_size is 0"},
        {unused_is_empty(c->snapshots.dir), "snapshot_agent.snapshot.*",
         "snapshot_agent.local_storage.path is not set"},
        {unused_is_empty(c->log_file), "log_rotate_*", "log_file is not set"},
        {!c->syslog, "syslog_facility", "enable_syslog is false"},
        {!c->certificates.enabled, "telemetry.certificate.*_days",
         "telemetry.certificate.enabled is false"},
        {!c->ui, "ui_content_path ui_config.content_path", "the web console is disabled"},
    };
    return unused_first_reason(rules, UNUSED_COUNT(rules), path);
}

void config_find_unused(struct config *c)
{
    for (size_t i = 0; i < c->given.n; i++) {
        struct config_given_key *setting = &c->given.items[i];
        const struct setting_key key = setting_find(setting->path);
        if (key.name != NULL && key.effect != SETTING_USED) {
            setting->reason = unused_ignored_reason(&key);
            setting->warn = setting->is_on && key.effect == SETTING_UNIMPLEMENTED;
            continue;
        }
        const char *reason = unused_role_reason(c, setting->path);
        setting->reason = reason != NULL ? reason : unused_feature_reason(c, setting->path);
        setting->warn = setting->reason != NULL && setting->is_on &&
                        unused_matches(unused_surprises, setting->path);
    }
}
