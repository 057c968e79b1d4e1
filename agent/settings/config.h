/* The values of all settings of an agent.
 *
 * A configuration owns every string and array in it. table.c maps each setting's name to its member
 * here, with the default and the range. agent/config/loader.h reads files and flags into it.
 *
 * config_finish() sets the members that are marked "derived". They have no row. */
#ifndef AGENT_SETTINGS_CONFIG_H_
#define AGENT_SETTINGS_CONFIG_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "api/http/access.h"
#include "api/http/audit/audit_file.h"
#include "api/http/request_limits.h"
#include "api/http/settings.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/net/unix_socket.h"
#include "base/slice.h"
#include "base/text/config_value.h"
#include "base/tls/tls_identity.h"
#include "healthcheck/settings.h"
#include "registry/dns_settings.h"
#include "registry/zones/zone_map.h"

enum { CONFIG_ITEMS_MAX = 4096, CONFIG_FILE_MAX = 16 * 1024 * 1024, CONFIG_SERVERS_MAX = 64 };
enum { CONFIG_SERF_LAN = 8301 }; /* the default of ports.serf_lan */

#define CONFIG_SECOND INT64_C(1000000000)
#define CONFIG_HOUR (3600 * CONFIG_SECOND)
/* The default of a duration that config_finish() derives if no source sets it. */
#define CONFIG_DURATION_UNSET INT64_MIN

/* The services and checks of the files: agent/config/definitions.h. Of two items with one ID, the
 * later one applies. */
struct definitions {
    struct definition *items;
    size_t n; /* at most CONFIG_ITEMS_MAX */
};

/* The watches of the files: agent/config/watch_config.h. */
struct watch_definitions {
    struct watch_definition *items;
    size_t n; /* at most WATCHES_MAX */
};

/* A key that one file or flag contains. */
struct config_given_key {
    const char *path;
    const char *origin; /* the file or flag */
    bool is_on;         /* its value does not disable a feature */
    const char *reason; /* derived: why it has no effect; NULL if it has one */
    bool warn;          /* derived: it has no effect, and the user probably expects one */
};

struct config_given_keys {
    struct config_given_key *items;
    size_t n;
};

/* The initial values of a new cluster: registry/operator/autopilot.h. */
struct config_autopilot {
    bool cleanup_dead_servers;
    bool disable_upgrade_migration;
    int64_t last_contact_threshold_ns;
    int64_t server_stabilization_ns;
    int64_t max_trailing_logs;
    int64_t min_quorum;
    const char *redundancy_zone_tag;
    const char *upgrade_version_tag;
};

/* One section of `tls`, before it is merged with tls.defaults. */
struct config_tls {
    const char *ca_file, *ca_path, *cert_file, *key_file, *min_version, *ciphers, *curves;
    enum config_switch verify_incoming, verify_outgoing, verify_server_hostname;
};

/* How many days before its expiry a certificate is reported at each level. */
struct config_certificates {
    bool enabled;
    int64_t critical_days, warning_days, info_days;
};

/* The schedule of snapshots: agent/backups.h. */
struct config_snapshots {
    const char *dir; /* NULL or "": there is no schedule */
    int64_t interval_ns;
    int64_t retain; /* the number of snapshots to keep; 0: all */
    bool history;   /* they include the history, if this server has one */
};

struct config {
    bool dev;

    /* The node and the process. */
    const char *consul_version; /* the version that clients see */
    const char *node_name;
    const char *node_id;                           /* NULL: it is in the data directory */
    struct config_map node_meta, tagged_addresses; /* config_finish() sorts them by key */
    const char *locality_region, *locality_zone;
    const char *locality_json; /* derived: the node's Locality, or NULL */
    struct config_map zone_subnets;
    struct zone_map zones; /* derived */
    const char *datacenter;
    const char *primary_datacenter; /* config_finish() sets NULL if it is this datacenter */
    const char *data_dir;           /* NULL only with dev */
    const char *domain;
    const char *alt_domain; /* may be NULL */
    const char *pid_file;
    enum config_switch confine; /* CONFIG_UNSET: unless a program may need privileges */
    int64_t serving_threads;    /* 0: machine_threads() */
    bool ui;
    const char *ui_path; /* config_finish() adds a slash at both ends */
    const char *ui_dir;

    /* Addresses and ports. */
    const char *bind_addr;
    const char *advertise_addr;
    const char *advertise_addr_wan; /* config_finish() sets an IP address, or NULL */
    const char *client_addr;        /* IP addresses, separated by spaces */
    const char *addresses_http, *addresses_https, *addresses_dns; /* NULL: client_addr */
    const char *addresses_xds, *addresses_xds_tls;
    struct unix_socket_owner unix_sockets;
    int64_t port_http, port_dns, port_server, port_serf_lan, port_serf_wan; /* -1: disabled */
    int64_t port_https, port_grpc, port_grpc_tls, port_dns_tls, port_xds, port_xds_tls;

    /* Forming and joining a cluster. */
    enum config_switch server_given;
    bool server;    /* derived; before config_finish(), the default of server_given */
    bool bootstrap; /* config_finish() also sets it if bootstrap_expect is 1 */
    bool founds;    /* derived: `bootstrap` was given, so the server looks for no cluster */
    int64_t bootstrap_expect;
    bool bootstrap_strict;
    uint32_t expect; /* derived: the number of servers that form the cluster; 0: join one */
    struct config_list retry_join, start_join, retry_join_wan, start_join_wan;
    struct config_list join, join_wan; /* derived: the valid entries of those lists */
    bool non_voter;
    enum config_switch accept_client_agents;
    bool allow_unauthenticated_peers;
    struct config_list lan_allowed_cidrs, wan_allowed_cidrs;
    const struct access_network *lan_networks, *wan_networks; /* derived from those lists */
    bool disable_coordinates;
    struct config_list fallback_datacenters, fallback_services;

    /* Leaving and failure detection. */
    enum config_switch leave_on_terminate_given, skip_leave_on_interrupt_given;
    enum config_switch use_client_address_given;
    enum config_switch connection_watch_given;
    bool leave_on_terminate, skip_leave_on_interrupt; /* derived: the defaults depend on the role */
    bool leave_after_terminate;
    int64_t leave_drain_ns;
    int64_t reconnect_ns;
    int64_t advertise_reconnect_ns; /* 0: the servers' reconnect_ns applies */
    int64_t failure_timeout_ns;     /* if it is unset, config_finish() derives it from gossip_lan */
    int64_t gossip_probe_interval_ns, gossip_probe_timeout_ns, gossip_suspicion_mult;
    int64_t dead_server_ns;
    struct config_autopilot autopilot;

    /* Replication and storage. */
    int64_t raft_multiplier;
    int64_t raft_snapshot_threshold;
    int64_t rpc_hold_ns;
    const char *auto_finalize;
    uint32_t auto_finalize_s; /* derived: a delay, or REG_FINALIZE_NEVER */
    int64_t state_max, live_max;
    int64_t cache_max;
    int64_t history_max, history_ns;

    /* The structs that components receive as a whole. */
    struct api_settings api;
    struct api_connection_settings http;
    struct request_limits_options rate_limits; /* `enforcing` is not used: see limits_mode */
    struct audit_options audit_log;            /* `mode` and `retry_ms` are derived */
    struct dns_settings dns;
    struct hc_settings checks;
    struct config_snapshots snapshots;

    /* Access to the HTTP API. */
    const char *registration_scope;
    const char *limits_mode;
    int64_t http_max_conns;
    bool http2;
    struct config_list http_block_endpoints, http_allow_write_from, http_allowed_hosts;
    struct config_list http_trusted_proxies;
    struct config_map http_response_headers;
    struct api_access http_access; /* derived from the lists and the headers */

    /* TLS and encryption. */
    struct config_tls tls_defaults, tls_https, tls_rpc;
    struct tls_settings https; /* derived, if a port needs it */
    struct tls_settings rpc;   /* derived */
    struct config_certificates certificates;
    bool agent_tls_for_checks;
    bool auto_encrypt_allow; /* a server issues certificates */
    bool auto_encrypt_tls;   /* a client agent requests one */
    struct config_list auto_encrypt_dns_san, auto_encrypt_ip_san;
    bool connect_enabled;
    const char *encrypt, *encrypt_servers; /* NULL or "": there is no key */
    bool encrypt_verify_incoming, encrypt_verify_outgoing;
    bool disable_keyring_file;

    /* ACLs. */
    enum config_switch acl_enabled; /* CONFIG_UNSET: the cluster's mode applies */
    const char *acl_datacenter;
    const char *acl_default_policy; /* NULL: the cluster's policy applies */
    const char *acl_down_policy;    /* NULL: "extend-cache" */
    bool acl_key_list;
    bool acl_replace_with_primary;
    bool acl_persist_tokens;
    bool acl_readable; /* the secrets of tokens are stored encrypted, not only hashed */
    const char *acl_management;
    const char *acl_token_default, *acl_token_agent, *acl_token_recovery, *acl_token_replication,
        *acl_token_registration, *acl_token_dns;

    /* Logs and metrics. */
    const char *log_level;
    bool log_json;
    const char *log_file;
    int64_t log_rotate_bytes, log_rotate_ns, log_rotate_files;
    bool syslog;
    const char *syslog_facility;
    bool disable_hostname;
    bool audit;
    const char *audit_mode, *audit_type, *audit_format, *audit_guarantee;
    const char *audit_sink; /* the name of the only sink, or NULL */

    struct definitions definitions;
    struct watch_definitions watches;

    /* The findings of loading, for the log and `rollcall validate`. */
    struct config_given_keys given; /* each key, once for each source that contains it */
    struct config_list warnings;
    const char *secret_warning; /* a warning about a secret in a world-readable file, or NULL */

    /* Private: the state of loading. */
    const char *readable_file; /* the current file, if it is world-readable */
    struct config_assignment *assignments;
    unsigned source_count; /* each file and each flag is one source */
    bool reading_flags;

    /* Private: the memory of all strings and arrays. */
    struct config_block *blocks;
};

/* Sets the defaults of the rows, and with @dev those of the flag -dev. */
void config_init(struct config *c, bool dev);
void config_fini(struct config *c);

/* Parses c->log_level. Returns 0 or E_INVAL. */
int config_log_level(const struct config *c, enum log_level *out, struct errmsg *e);

/* The memory from the following functions lives as long as @c. If none is left, the process exits.
 */

/* Returns zeroed memory. */
void *config_alloc(struct config *c, size_t size);
const char *config_strdup(struct config *c, const char *text);
/* Copies @text to memory that core files omit, if enough of that memory is left. */
const char *config_secret(struct config *c, const char *text);
/* Returns @items, or a copy, with space for one more item. Only this function may have allocated
 * @items. */
void *config_grow(struct config *c, void *items, size_t count, size_t item_size);

/* These copy their arguments. They return E_TOOBIG above CONFIG_ITEMS_MAX items. */
int config_list_add(struct config *c, struct config_list *list, const char *value);
int config_map_set(struct config *c, struct config_map *map, const char *key, const char *value);
int config_ttl_set(struct config *c, struct config_ttls *ttls, const char *name, int64_t ns);

/* Adds a message to c->warnings. It must not contain a secret. */
void config_warn(struct config *c, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
