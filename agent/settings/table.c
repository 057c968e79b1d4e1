/* One row for each setting. setting.h describes the columns, and README.md how to add a row.
 *
 * The order of the rows is the order of names in messages, and of the lines that servers compare.
 */
#include "agent/settings/config.h"
#include "agent/settings/setting.h"
#include "base/version.h"
#include "registry/command.h"
#include "registry/snapshot/snapshot_file.h"

#define MILLISECOND (CONFIG_SECOND / 1000)
#define SECOND CONFIG_SECOND
#define MINUTE (60 * CONFIG_SECOND)
#define HOUR CONFIG_HOUR
#define KIB INT64_C(1024)
#define MIB (1024 * KIB)
#define GIB (1024 * MIB)
#define UNLIMITED (INT64_MAX / 4) /* sums of such values do not overflow */
#define TTL_MAX (INT32_MAX * CONFIG_SECOND)
#define VALUE_SIZE_MAX (REG_COMMAND_SIZE_MAX - 64 * KIB)

/* Names a member of struct config. It does not compile unless the member has one of the listed C
 * types. */
#define MEMBER(kind, member, ...)                                      \
    .type = SETTING_##kind, .offset = offsetof(struct config, member), \
    .size = sizeof(((struct config *)NULL)->member) *                  \
            _Generic(((struct config *)NULL)->member, __VA_ARGS__)

/* The types. The second argument is the default. A uint64_t member needs a non-negative range. */
#define STRING(member, value) MEMBER(STRING, member, const char * : 1), .initial.text = (value)
#define BOOL(member, value) MEMBER(BOOL, member, bool : 1), .initial.truth = (value)
#define INT(member, value) MEMBER(INT, member, int64_t : 1, uint64_t : 1), .initial.number = (value)
#define DURATION(member, value) MEMBER(DURATION, member, int64_t : 1), .initial.number = (value)
#define SECONDS(member, value) MEMBER(SECONDS, member, int64_t : 1), .initial.number = (value)
#define SECRET(member) MEMBER(SECRET, member, const char * : 1)
#define SWITCH(member) MEMBER(SWITCH, member, enum config_switch : 1)
#define STRINGS(member) MEMBER(STRINGS, member, struct config_list : 1)
#define MAP(member) MEMBER(MAP, member, struct config_map : 1)
#define TTLS(member) MEMBER(TTLS, member, struct config_ttls : 1)
#define RATE(member) MEMBER(NUMBER, member, double : 1), .initial.real = -1, .wording = AS_RATE
#define PORT(member, value)                                                         \
    INT(member, value), RANGE(-1, 65535), .zero = MEANS_MIN, .negative = MEANS_MIN, \
        .wording = AS_PORT
#define TIMEOUT(member, value) \
    DURATION(member, value), RANGE(0, 24 * HOUR), .zero = MEANS_DEFAULT, .zero_below = MILLISECOND

#define RANGE(least, most) .min = (least), .max = (most)

const struct setting setting_table[] = {
    /* The node and the process. */
    {"node_name", STRING(node_name, NULL)},
    {"node_id", STRING(node_id, NULL)},
    {"node_meta", MAP(node_meta), .change = ON_RELOAD},
    {"tagged_addresses", MAP(tagged_addresses)},
    {"datacenter", STRING(datacenter, "dc1")},
    {"consul_version", STRING(consul_version, CONSUL_VERSION)},
    {"primary_datacenter", STRING(primary_datacenter, NULL)},
    {"data_dir", STRING(data_dir, NULL)},
    {"server", SWITCH(server_given)},
    {"domain", STRING(domain, "consul."), .change = SAME_ON_ALL_SERVERS},
    {"alt_domain", STRING(alt_domain, NULL), .change = SAME_ON_ALL_SERVERS},
    {"pid_file", STRING(pid_file, NULL)},
    {"confine", SWITCH(confine)},
    {"locality.region", STRING(locality_region, NULL)},
    {"locality.zone", STRING(locality_zone, NULL)},
    {"zone_subnets", MAP(zone_subnets)},

    /* Addresses and ports. */
    {"bind_addr", STRING(bind_addr, "0.0.0.0")},
    {"advertise_addr", STRING(advertise_addr, NULL), .deprecated = {"advertise_addr_ipv4"},
     .alias_rule = ALIAS_NEVER},
    {"advertise_addr_wan", STRING(advertise_addr_wan, NULL),
     .deprecated = {"advertise_addr_wan_ipv4"}, .alias_rule = ALIAS_NEVER},
    {"client_addr", STRING(client_addr, "127.0.0.1")},
    {"addresses.http", STRING(addresses_http, NULL)},
    {"addresses.dns", STRING(addresses_dns, NULL)},
    {"addresses.https", STRING(addresses_https, NULL)},
    {"addresses.xds", STRING(addresses_xds, NULL)},
    {"addresses.xds_tls", STRING(addresses_xds_tls, NULL)},
    {"ports.http", PORT(port_http, 8500)},
    {"ports.dns", PORT(port_dns, 8600)},
    {"ports.server", PORT(port_server, 8300)},
    {"ports.serf_lan", PORT(port_serf_lan, CONFIG_SERF_LAN)},
    {"ports.serf_wan", PORT(port_serf_wan, 8302)},
    {"ports.https", PORT(port_https, -1)},
    {"ports.grpc", PORT(port_grpc, -1)},
    {"ports.grpc_tls", PORT(port_grpc_tls, -1)},
    {"ports.dns_tls", PORT(port_dns_tls, -1)},
    {"ports.xds", PORT(port_xds, -1)},
    {"ports.xds_tls", PORT(port_xds_tls, -1)},
    {"translate_wan_addrs", BOOL(api.translate_wan_addrs, false)},
    {"unix_sockets.user", STRING(unix_sockets.user, NULL)},
    {"unix_sockets.group", STRING(unix_sockets.group, NULL)},
    {"unix_sockets.mode", STRING(unix_sockets.mode, NULL)},

    /* Cluster membership. */
    {"bootstrap", BOOL(bootstrap, false)},
    {"bootstrap_expect", INT(bootstrap_expect, 0)},
    {"bootstrap_strict", BOOL(bootstrap_strict, false)},
    {"retry_join", STRINGS(retry_join)},
    {"start_join", STRINGS(start_join)},
    {"retry_join_wan", STRINGS(retry_join_wan)},
    {"start_join_wan", STRINGS(start_join_wan)},
    {"encrypt", SECRET(encrypt)},
    {"accept_client_agents", SWITCH(accept_client_agents)},
    {"allow_unauthenticated_peers", BOOL(allow_unauthenticated_peers, false), .change = ON_RELOAD},
    {"serf_lan_allowed_cidrs", STRINGS(lan_allowed_cidrs)},
    {"serf_wan_allowed_cidrs", STRINGS(wan_allowed_cidrs)},
    {"encrypt_servers", SECRET(encrypt_servers)},
    {"encrypt_verify_incoming", BOOL(encrypt_verify_incoming, true)},
    {"encrypt_verify_outgoing", BOOL(encrypt_verify_outgoing, true)},
    {"disable_keyring_file", BOOL(disable_keyring_file, false)},
    {"leave_on_terminate", SWITCH(leave_on_terminate_given)},
    {"leave_after_terminate", BOOL(leave_after_terminate, false)},
    {"skip_leave_on_interrupt", SWITCH(skip_leave_on_interrupt_given)},
    {"dead_server_timeout", DURATION(dead_server_ns, MINUTE), RANGE(SECOND, 720 * HOUR)},
    {"reconnect_timeout", DURATION(reconnect_ns, 72 * HOUR), .zero = MEANS_DEFAULT,
     .negative = MEANS_DEFAULT},
    {"advertise_reconnect_timeout", DURATION(advertise_reconnect_ns, 0)},
    {"agent_failure_timeout", DURATION(failure_timeout_ns, CONFIG_DURATION_UNSET),
     RANGE(5 * SECOND, HOUR), .zero = MEANS_ITSELF, .wording = AS_FAILURE_TIMEOUT,
     .change = ON_RELOAD},
    {"gossip_lan.probe_interval", DURATION(gossip_probe_interval_ns, SECOND), .zero = MEANS_DEFAULT,
     .negative = MEANS_DEFAULT, .change = ON_RELOAD},
    {"gossip_lan.probe_timeout", DURATION(gossip_probe_timeout_ns, 500 * MILLISECOND),
     .zero = MEANS_DEFAULT, .negative = MEANS_DEFAULT, .change = ON_RELOAD},
    {"gossip_lan.suspicion_mult", INT(gossip_suspicion_mult, 4), .zero = MEANS_DEFAULT,
     .negative = MEANS_DEFAULT, .change = ON_RELOAD},
    {"read_replica", BOOL(non_voter, false), .deprecated = {"non_voting_server"}},
    {"upgrade.auto_finalize", STRING(auto_finalize, "72h"), .change = ON_RELOAD},
    {"autopilot.cleanup_dead_servers", BOOL(autopilot.cleanup_dead_servers, true)},
    {"autopilot.last_contact_threshold",
     DURATION(autopilot.last_contact_threshold_ns, 200 * MILLISECOND), RANGE(1, HOUR),
     .tolerance = TOLERATE_ANY},
    {"autopilot.max_trailing_logs", INT(autopilot.max_trailing_logs, 250), RANGE(0, UINT32_MAX)},
    {"autopilot.min_quorum", INT(autopilot.min_quorum, 0), RANGE(0, CONFIG_SERVERS_MAX)},
    {"autopilot.server_stabilization_time",
     DURATION(autopilot.server_stabilization_ns, 10 * SECOND), RANGE(0, 24 * HOUR),
     .tolerance = TOLERATE_ANY},
    {"autopilot.redundancy_zone_tag", STRING(autopilot.redundancy_zone_tag, "")},
    {"autopilot.disable_upgrade_migration", BOOL(autopilot.disable_upgrade_migration, false)},
    {"autopilot.upgrade_version_tag", STRING(autopilot.upgrade_version_tag, "")},

    /* Raft and threads. */
    {"raft_snapshot_threshold", INT(raft_snapshot_threshold, 32768), RANGE(0, INT32_MAX),
     .zero = MEANS_DEFAULT, .tolerance = TOLERATE_ANY},
    {"performance.raft_multiplier", INT(raft_multiplier, 1), RANGE(1, 10), .zero = MEANS_DEFAULT,
     .wording = AS_MULTIPLIER, .change = SAME_ON_ALL_SERVERS},
    {"performance.leave_drain_time", DURATION(leave_drain_ns, 0), RANGE(0, HOUR)},
    {"performance.rpc_hold_timeout", DURATION(rpc_hold_ns, 7 * SECOND),
     RANGE(MILLISECOND, 10 * MINUTE), .zero = MEANS_MIN, .negative = MEANS_MIN,
     .tolerance = TOLERATE_ANY},
    {"serving_threads", INT(serving_threads, 0), RANGE(0, 64)},

    /* HTTP. */
    {"http_config.block_endpoints", STRINGS(http_block_endpoints), .change = ON_RELOAD},
    {"http_config.allow_write_http_from", STRINGS(http_allow_write_from), .change = ON_RELOAD,
     .deprecated = {"allow_write_http_from"}},
    {"http_config.allowed_hosts", STRINGS(http_allowed_hosts), .change = ON_RELOAD},
    {"http_config.trusted_proxies", STRINGS(http_trusted_proxies), .change = ON_RELOAD},
    {"http_config.response_headers", MAP(http_response_headers), .change = ON_RELOAD},
    {"http_config.http2", BOOL(http2, true), .change = ON_RELOAD},
    {"http_config.max_header_bytes", INT(http.header_max, MIB), RANGE(KIB, 16 * MIB),
     .zero = MEANS_DEFAULT, .negative = MEANS_DEFAULT, .tolerance = TOLERATE_ANY},
    {"http_config.read_header_timeout", TIMEOUT(http.header_ns, 10 * SECOND)},
    {"http_config.read_timeout", TIMEOUT(http.body_ns, MINUTE)},
    {"http_config.write_timeout", TIMEOUT(http.send_ns, MINUTE)},
    {"http_config.idle_timeout", TIMEOUT(http.idle_ns, 2 * MINUTE)},
    {"default_query_time", DURATION(api.wait_default_ns, 5 * MINUTE), RANGE(1, 24 * HOUR),
     .tolerance = TOLERATE_ANY},
    {"max_query_time", DURATION(api.wait_max_ns, 10 * MINUTE), RANGE(1, 24 * HOUR),
     .tolerance = TOLERATE_ANY},
    {"discovery_max_stale", DURATION(api.discovery_max_stale_ns, CONFIG_DURATION_UNSET),
     RANGE(0, UNLIMITED), .tolerance = TOLERATE_ANY},
    {"disable_coordinates", BOOL(disable_coordinates, false)},

    /* DNS. */
    {"dns_config.allow_stale", BOOL(dns.allow_stale, true), .change = ON_RELOAD},
    /* It has no range, because released versions accept any duration. */
    {"dns_config.max_stale", DURATION(dns.max_stale_ns, 87600 * HOUR), .change = ON_RELOAD},
    {"dns_config.node_ttl", DURATION(dns.node_ttl_ns, 0), RANGE(0, TTL_MAX),
     .tolerance = TOLERATE_ANY, .change = ON_RELOAD},
    {"dns_config.service_ttl", TTLS(dns.service_ttl), .change = ON_RELOAD},
    {"dns_config.enable_truncate", SWITCH(dns.enable_truncate), .change = ON_RELOAD},
    {"dns_config.only_passing", BOOL(dns.only_passing, false), .change = ON_RELOAD},
    {"dns_config.recursor_timeout", DURATION(dns.recursor_timeout_ns, 2 * SECOND),
     RANGE(MILLISECOND, 10 * MINUTE), .zero = MEANS_DEFAULT, .negative = MEANS_DEFAULT,
     .tolerance = TOLERATE_ANY, .change = ON_RELOAD},
    {"dns_config.recursor_strategy", STRING(dns.recursor_strategy, NULL),
     .choices = {"sequential", "random"}, .allows_empty = true, .change = ON_RELOAD},
    {"dns_config.udp_answer_limit", INT(dns.udp_answer_limit, 3), RANGE(1, 65535),
     .tolerance = TOLERATE_NON_NEGATIVE, .change = ON_RELOAD},
    {"dns_config.a_record_limit", INT(dns.a_record_limit, 0), RANGE(0, 65535),
     .tolerance = TOLERATE_NON_NEGATIVE, .change = ON_RELOAD},
    {"dns_config.response_rate_limit", INT(dns.response_rate, 0), RANGE(0, 1000000),
     .change = ON_RELOAD},
    {"dns_config.disable_compression", BOOL(dns.disable_compression, false), .change = ON_RELOAD},
    {"dns_config.soa.refresh", SECONDS(dns.soa_refresh, 3600), RANGE(0, INT32_MAX),
     .change = ON_RELOAD},
    {"dns_config.soa.retry", SECONDS(dns.soa_retry, 600), RANGE(0, INT32_MAX), .change = ON_RELOAD},
    {"dns_config.soa.expire", SECONDS(dns.soa_expire, 86400), RANGE(0, INT32_MAX),
     .change = ON_RELOAD},
    {"dns_config.soa.min_ttl", SECONDS(dns.soa_min_ttl, 0), RANGE(0, INT32_MAX),
     .change = ON_RELOAD},
    {"dns_config.use_cache", BOOL(dns.use_cache, false), .change = ON_RELOAD},
    {"dns_config.enable_additional_node_meta_txt", BOOL(dns.node_meta_txt, true),
     .change = ON_RELOAD},
    {"recursors", STRINGS(dns.recursors), .change = ON_RELOAD},

    /* Registrations, sessions and health checks. */
    {"external_probe", BOOL(checks.external, true), .change = SAME_ON_ALL_SERVERS},
    {"registration_scope", STRING(registration_scope, "cluster"),
     .choices = {"cluster", "host", "node"}, .change = SAME_ON_ALL_SERVERS},
    {"unique_service_ids", BOOL(api.unique_service_ids, false), .change = SAME_ON_ALL_SERVERS},
    {"use_client_address", SWITCH(use_client_address_given), .change = SAME_ON_ALL_SERVERS},
    {"route_fallback.datacenters", STRINGS(fallback_datacenters)},
    {"route_fallback.services", STRINGS(fallback_services)},
    {"route_imports", BOOL(api.route_imports, false), .change = SAME_ON_ALL_SERVERS},
    {"enable_script_checks", BOOL(checks.scripts_remote, false)},
    {"enable_local_script_checks", BOOL(checks.scripts_local, false)},
    {"session_ttl_min", DURATION(api.session_ttl_min_ns, 10 * SECOND), RANGE(1, 24 * HOUR),
     .zero = MEANS_DEFAULT, .negative = MEANS_MIN, .tolerance = TOLERATE_ANY,
     .change = SAME_ON_ALL_SERVERS},
    {"check_early_probes", BOOL(checks.early_probes, true)},
    {"check_connection_watch", SWITCH(connection_watch_given)},
    {"check_host_timeout", DURATION(checks.host_timeout_ns, 0), RANGE(2 * SECOND, 2 * MINUTE),
     .zero = MEANS_ITSELF},
    {"check_update_interval", DURATION(checks.update_interval_ns, 5 * MINUTE), RANGE(0, UNLIMITED),
     .tolerance = TOLERATE_ANY},
    {"check_output_max_size", INT(checks.output_max, 4096), RANGE(1, MIB),
     .tolerance = TOLERATE_POSITIVE},
    {"check_deregister_interval_min", DURATION(checks.deregister_min_ns, MINUTE),
     RANGE(1, UNLIMITED), .zero = MEANS_MIN, .negative = MEANS_MIN},
    {"discard_check_output", BOOL(checks.discard_output, false)},
    {"enable_agent_tls_for_checks", BOOL(agent_tls_for_checks, false)},

    /* Limits. */
    {"limits.http_max_conns_per_client", INT(http_max_conns, 0), RANGE(0, 1 << 20),
     .negative = MEANS_MIN, .tolerance = TOLERATE_ANY, .change = ON_RELOAD},
    {"limits.https_handshake_timeout", DURATION(http.handshake_ns, 5 * SECOND),
     RANGE(100 * MILLISECOND, 10 * MINUTE), .zero = MEANS_MAX, .negative = MEANS_MAX,
     .tolerance = TOLERATE_ANY},
    {"limits.kv_max_value_size", INT(api.kv_value_max, 512 * KIB), RANGE(1, VALUE_SIZE_MAX),
     .tolerance = TOLERATE_NON_NEGATIVE, .change = SAME_ON_ALL_SERVERS},
    {"limits.txn_max_req_len", INT(api.txn_body_max, 512 * KIB), RANGE(1, VALUE_SIZE_MAX),
     .tolerance = TOLERATE_NON_NEGATIVE},
    {"limits.snapshot_max_size", INT(api.snapshot_max, 16 * GIB), RANGE(1, 64 * GIB)},
    {"limits.state_max_size", INT(state_max, 8 * GIB), RANGE(16 * MIB, 12 * GIB),
     .change = ON_RELOAD},
    {"limits.state_max_live", INT(live_max, 1000000), RANGE(1000, INT32_MAX), .change = ON_RELOAD},
    /* These two defaults depend on the machine's memory: see daemon_serve_options(). */
    {"limits.cache_max_size", INT(cache_max, 0), RANGE(1 * MIB, 1024 * GIB)},
    {"limits.http_max_held_size", INT(http.held_max, 0), RANGE(8 * MIB, 1024 * GIB)},
    {"limits.request_limits.mode", STRING(limits_mode, "disabled"),
     .choices = {"disabled", "permissive", "enforcing"}, .change = ON_RELOAD},
    {"limits.request_limits.read_rate", RATE(rate_limits.all.read), .change = ON_RELOAD},
    {"limits.request_limits.write_rate", RATE(rate_limits.all.write), .change = ON_RELOAD},
    {"limits.request_limits.address_read_rate", RATE(rate_limits.address.read),
     .change = ON_RELOAD},
    {"limits.request_limits.address_write_rate", RATE(rate_limits.address.write),
     .change = ON_RELOAD},
    {"limits.request_limits.token_read_rate", RATE(rate_limits.token.read), .change = ON_RELOAD},
    {"limits.request_limits.token_write_rate", RATE(rate_limits.token.write), .change = ON_RELOAD},

    /* History and scheduled snapshots. */
    {"history.max_size", INT(history_max, GIB), RANGE(0, 64 * GIB)},
    {"history.max_age", DURATION(history_ns, 2160 * HOUR), RANGE(MINUTE, UNLIMITED)},
    {"snapshot_agent.local_storage.path", STRING(snapshots.dir, NULL)},
    {"snapshot_agent.snapshot.interval", DURATION(snapshots.interval_ns, HOUR),
     RANGE(SECOND, UNLIMITED)},
    {"snapshot_agent.snapshot.retain", INT(snapshots.retain, 30), RANGE(0, SNAPSHOT_RETAIN_MAX)},
    {"snapshot_agent.snapshot.history", BOOL(snapshots.history, false)},

    /* ACLs. */
    {"acl.enabled", SWITCH(acl_enabled), .change = SAME_ON_ALL_SERVERS},
    {"acl.default_policy", STRING(acl_default_policy, NULL), .choices = {"allow", "deny"},
     .allows_empty = true, .ignores_case = true, .change = SAME_ON_ALL_SERVERS,
     .deprecated = {"acl_default_policy"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"acl.down_policy", STRING(acl_down_policy, NULL), .deprecated = {"acl_down_policy"},
     .alias_rule = ALIAS_UNLESS_WEAKER},
    {"acl.enable_token_persistence", BOOL(acl_persist_tokens, true), .change = ON_RELOAD},
    {"acl.replace_with_primary", BOOL(acl_replace_with_primary, false)},
    {"acl.readable_secrets", BOOL(acl_readable, true)},
    {"acl.enable_key_list_policy", BOOL(acl_key_list, false), .change = SAME_ON_ALL_SERVERS,
     .deprecated = {"acl_enable_key_list_policy"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"acl.tokens.initial_management", SECRET(acl_management),
     .deprecated = {"acl.tokens.master", "acl_master_token"}},
    {"acl.tokens.default", SECRET(acl_token_default), .change = ON_RELOAD,
     .deprecated = {"acl_token"}},
    {"acl.tokens.agent", SECRET(acl_token_agent), .change = ON_RELOAD,
     .deprecated = {"acl_agent_token"}},
    {"acl.tokens.agent_recovery", SECRET(acl_token_recovery), .change = ON_RELOAD,
     .deprecated = {"acl.tokens.agent_master", "acl_agent_master_token"}},
    {"acl.tokens.replication", SECRET(acl_token_replication), .change = ON_RELOAD,
     .deprecated = {"acl_replication_token"}},
    {"acl.tokens.config_file_service_registration", SECRET(acl_token_registration),
     .change = ON_RELOAD},
    {"acl.tokens.dns", SECRET(acl_token_dns), .change = ON_RELOAD},
    {"acl_datacenter", STRING(acl_datacenter, NULL)},

    /* TLS. */
    {"tls.defaults.ca_file", STRING(tls_defaults.ca_file, NULL), .change = ON_RELOAD,
     .deprecated = {"ca_file"}},
    {"tls.defaults.ca_path", STRING(tls_defaults.ca_path, NULL), .change = ON_RELOAD,
     .deprecated = {"ca_path"}},
    {"tls.defaults.cert_file", STRING(tls_defaults.cert_file, NULL), .change = ON_RELOAD,
     .deprecated = {"cert_file"}},
    {"tls.defaults.key_file", STRING(tls_defaults.key_file, NULL), .change = ON_RELOAD,
     .deprecated = {"key_file"}},
    {"tls.defaults.tls_min_version", STRING(tls_defaults.min_version, NULL), .change = ON_RELOAD,
     .deprecated = {"tls_min_version"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"tls.defaults.tls_cipher_suites", STRING(tls_defaults.ciphers, NULL), .change = ON_RELOAD,
     .deprecated = {"tls_cipher_suites"}},
    {"tls.defaults.tls_ecdh_curves", STRING(tls_defaults.curves, NULL), .change = ON_RELOAD},
    {"tls.defaults.verify_incoming", SWITCH(tls_defaults.verify_incoming), .change = ON_RELOAD,
     .deprecated = {"verify_incoming"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"tls.defaults.verify_outgoing", SWITCH(tls_defaults.verify_outgoing), .change = ON_RELOAD,
     .deprecated = {"verify_outgoing"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"tls.defaults.verify_server_hostname", SWITCH(tls_defaults.verify_server_hostname),
     .change = ON_RELOAD},
    {"tls.https.ca_file", STRING(tls_https.ca_file, NULL), .change = ON_RELOAD},
    {"tls.https.ca_path", STRING(tls_https.ca_path, NULL), .change = ON_RELOAD},
    {"tls.https.cert_file", STRING(tls_https.cert_file, NULL), .change = ON_RELOAD},
    {"tls.https.key_file", STRING(tls_https.key_file, NULL), .change = ON_RELOAD},
    {"tls.https.tls_min_version", STRING(tls_https.min_version, NULL), .change = ON_RELOAD},
    {"tls.https.tls_cipher_suites", STRING(tls_https.ciphers, NULL), .change = ON_RELOAD},
    {"tls.https.tls_ecdh_curves", STRING(tls_https.curves, NULL), .change = ON_RELOAD},
    {"tls.https.verify_incoming", SWITCH(tls_https.verify_incoming), .change = ON_RELOAD,
     .deprecated = {"verify_incoming_https"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"tls.https.verify_outgoing", SWITCH(tls_https.verify_outgoing), .change = ON_RELOAD},
    {"tls.internal_rpc.ca_file", STRING(tls_rpc.ca_file, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.ca_path", STRING(tls_rpc.ca_path, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.cert_file", STRING(tls_rpc.cert_file, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.key_file", STRING(tls_rpc.key_file, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.tls_min_version", STRING(tls_rpc.min_version, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.tls_cipher_suites", STRING(tls_rpc.ciphers, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.tls_ecdh_curves", STRING(tls_rpc.curves, NULL), .change = ON_RELOAD},
    {"tls.internal_rpc.verify_incoming", SWITCH(tls_rpc.verify_incoming), .change = ON_RELOAD,
     .deprecated = {"verify_incoming_rpc"}, .alias_rule = ALIAS_UNLESS_WEAKER},
    {"tls.internal_rpc.verify_outgoing", SWITCH(tls_rpc.verify_outgoing), .change = ON_RELOAD},
    {"tls.internal_rpc.verify_server_hostname", SWITCH(tls_rpc.verify_server_hostname),
     .change = ON_RELOAD, .deprecated = {"verify_server_hostname"},
     .alias_rule = ALIAS_UNLESS_WEAKER},
    {"auto_encrypt.allow_tls", BOOL(auto_encrypt_allow, false)},
    {"auto_encrypt.tls", BOOL(auto_encrypt_tls, false)},
    {"auto_encrypt.dns_san", STRINGS(auto_encrypt_dns_san)},
    {"auto_encrypt.ip_san", STRINGS(auto_encrypt_ip_san)},

    /* Logs, the web console and metrics. */
    {"log_level", STRING(log_level, "INFO"), .change = ON_RELOAD},
    {"log_json", BOOL(log_json, false)},
    {"log_file", STRING(log_file, NULL)},
    {"log_rotate_bytes", INT(log_rotate_bytes, 0), RANGE(0, UNLIMITED), .negative = MEANS_MIN,
     .tolerance = TOLERATE_ANY},
    {"log_rotate_duration", DURATION(log_rotate_ns, 0), RANGE(0, UNLIMITED),
     .tolerance = TOLERATE_ANY},
    {"log_rotate_max_files", INT(log_rotate_files, 0), RANGE(-1, 10000), .tolerance = TOLERATE_ANY},
    {"enable_syslog", BOOL(syslog, false)},
    {"syslog_facility", STRING(syslog_facility, "LOCAL0")},
    {"ui_config.enabled", BOOL(ui, false), .deprecated = {"ui"}, .alias_rule = ALIAS_NEVER},
    {"ui_config.content_path", STRING(ui_path, ""), .deprecated = {"ui_content_path"},
     .alias_rule = ALIAS_NEVER},
    {"ui_config.dir", STRING(ui_dir, NULL), .deprecated = {"ui_dir"}, .alias_rule = ALIAS_NEVER},
    {"telemetry.disable_hostname", BOOL(disable_hostname, false)},
    {"telemetry.certificate.enabled", BOOL(certificates.enabled, true)},
    {"telemetry.certificate.critical_threshold_days", INT(certificates.critical_days, 7),
     RANGE(0, 36500)},
    {"telemetry.certificate.warning_threshold_days", INT(certificates.warning_days, 30),
     RANGE(0, 36500)},
    {"telemetry.certificate.info_threshold_days", INT(certificates.info_days, 90), RANGE(0, 36500)},

    /* The audit log. */
    {"audit.enabled", BOOL(audit, false), .change = SAME_ON_ALL_SERVERS},
    {"audit.path", STRING(audit_log.path, NULL)},
    {"audit.rotate_bytes", INT(audit_log.rotate_bytes, 24 * MIB), RANGE(0, UNLIMITED)},
    {"audit.rotate_duration", DURATION(audit_log.rotate_ns, 24 * HOUR), RANGE(0, UNLIMITED)},
    {"audit.rotate_max_files", INT(audit_log.files_max, 15), RANGE(0, 10000)},
    {"audit.mode", STRING(audit_mode, "600")},
    {"audit.type", STRING(audit_type, "file"), .choices = {"file"}, .allows_empty = true},
    {"audit.format", STRING(audit_format, "json"), .choices = {"json"}, .allows_empty = true},
    {"audit.delivery_guarantee", STRING(audit_guarantee, "best-effort"), .choices = {"best-effort"},
     .allows_empty = true},
    {"audit.sink", MEMBER(SINK, audit_sink, const char * : 1)},

    /* Definitions. */
    {"service", MEMBER(SERVICES, definitions, struct definitions : 1), .change = ON_RELOAD},
    {"services", MEMBER(SERVICES, definitions, struct definitions : 1), .change = ON_RELOAD},
    {"check", MEMBER(CHECKS, definitions, struct definitions : 1), .change = ON_RELOAD},
    {"checks", MEMBER(CHECKS, definitions, struct definitions : 1), .change = ON_RELOAD},
    {"watches", MEMBER(WATCHES, watches, struct watch_definitions : 1), .change = ON_RELOAD},

    /* The service mesh. */
    {"connect.enabled", BOOL(connect_enabled, false)},
};

const size_t setting_table_count = sizeof setting_table / sizeof setting_table[0];

/* The objects that contain settings, or the keys of consul_only.c. */
const char *const setting_sections[] = {
    "locality",
    "addresses",
    "ports",
    "unix_sockets",
    "gossip_lan",
    "upgrade",
    "autopilot",
    "performance",
    "http_config",
    "dns_config",
    "dns_config.soa",
    "route_fallback",
    "limits",
    "limits.request_limits",
    "history",
    "snapshot_agent",
    "snapshot_agent.local_storage",
    "snapshot_agent.snapshot",
    "acl",
    "acl.tokens",
    "tls",
    "tls.defaults",
    "tls.https",
    "tls.internal_rpc",
    "auto_encrypt",
    "ui_config",
    "telemetry",
    "telemetry.certificate",
    "audit",
    "connect",
};

const size_t setting_sections_count = sizeof setting_sections / sizeof setting_sections[0];
