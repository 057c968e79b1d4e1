/* The agent's configuration: defaults, then files in the order given, then flags.
 *
 * Owns every string in it. Loading checks names and types against the table in config_keys.c (an
 * unknown key or a wrong type stops the start and is named together with its file); config_finish()
 * then fills in what depends on other keys and checks that the whole makes sense. What a user asks
 * for and this version cannot do is refused when ignoring it would change what is safe or who is a
 * member; other such keys get a reason in `given`. Reads files; opens no socket.
 *
 * Keys and texts: docs/internals/consul.md 7. */
#ifndef AGENT_CONFIG_CONFIG_H_
#define AGENT_CONFIG_CONFIG_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "agent/config/definitions.h"
#include "agent/config/watch_config.h"
#include "api/http/access.h"
#include "api/http/request_limits.h"
#include "base/err.h"
#include "base/log/log.h"
#include "base/net/unix_socket.h"
#include "base/slice.h"
#include "base/tls/tls_identity.h"
#include "registry/zones/zone_map.h"

struct config_pair {
    const char *key;
    const char *value;
};

struct config_map {
    struct config_pair *items; /* sorted by key in config_finish() */
    size_t n;
};

struct config_list {
    const char **items;
    size_t n;
};

struct config_ttl {
    const char *name;
    int64_t ns;
};

struct config_ttls {
    struct config_ttl *items;
    size_t n;
};

/* A setting as one file or flag gives it. */
struct config_setting {
    const char *path;
    const char *origin; /* the file or flag */
    bool is_on;         /* its value does not switch a feature off */
    /* After config_finish(): */
    const char *reason; /* why it has no effect; NULL: it has one */
    bool warn;          /* it has no effect, and the user probably expects one */
};

struct config_settings {
    struct config_setting *items;
    size_t n;
};

enum { CONFIG_ITEMS_MAX = 4096, CONFIG_FILE_MAX = 16 * 1024 * 1024, CONFIG_SERVERS_MAX = 64 };
enum { CONFIG_SERF_LAN = 8301 }; /* ports.serf_lan unless it is set */
#define CONFIG_DURATION_UNSET INT64_MIN

/* Initial values of what is stored in the cluster: registry/operator/autopilot.h. */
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

/* A truth value that may be left to another key. */
enum config_switch { CONFIG_UNSET, CONFIG_OFF, CONFIG_ON };

/* A part of the stanza `tls`, as it was given. */
struct config_tls {
    const char *ca_file, *ca_path, *cert_file, *key_file, *min_version, *ciphers, *curves;
    enum config_switch verify_incoming, verify_outgoing, verify_server_hostname;
};

/* When the ends of certificates are told of, in days before them. */
struct config_certificates {
    bool enabled; /* also as a metric */
    int64_t critical_days, warning_days, info_days;
};

struct config {
    bool dev;

    const char *consul_version; /* what clients are told that they meet */
    const char *node_name;
    const char *node_id; /* NULL: from the data directory */
    struct config_map node_meta;
    const char *locality_region, *locality_zone;
    const char *locality_json; /* after config_finish(): the node's Locality, or NULL */
    struct config_map zone_subnets;
    struct zone_map zones; /* after config_finish() */
    struct config_map tagged_addresses;
    const char *datacenter;
    const char *data_dir; /* NULL: only with dev */
    const char *domain;
    const char *alt_domain; /* NULL = none */
    bool ui;
    const char *ui_path; /* after config_finish() with a slash at both ends */
    const char *ui_dir;
    enum config_switch server_said;
    bool server;    /* before config_finish(): what counts where nobody says */
    bool bootstrap; /* after config_finish() also when bootstrap_expect is 1 */
    bool founds;    /* after config_finish(): it was so before, so this server asks nobody */
    int64_t bootstrap_expect;
    bool bootstrap_strict; /* with bootstrap_expect 1, every join address must respond */
    uint32_t expect; /* after config_finish(): servers that begin a cluster; 0: join one */
    struct config_list retry_join;
    struct config_list start_join;
    struct config_list retry_join_wan, start_join_wan;
    struct config_list join_wan; /* both, after config_finish() */
    struct config_list join; /* both, after config_finish(), but for what is no address */
    bool non_voter;
    /* The next two as they were given. Their defaults depend on the role. */
    enum config_switch leave_on_terminate_given, skip_leave_on_interrupt_given;
    bool leave_on_terminate; /* after config_finish() */
    bool leave_after_terminate;
    int64_t leave_drain_ns;
    bool skip_leave_on_interrupt; /* after config_finish() */
    int64_t reconnect_ns;         /* after which servers remove a failed client agent */
    int64_t advertise_reconnect_ns; /* a client agent's own value; 0: that of the servers */
    /* The least time until a silent agent fails; 0: none. Before config_finish() it may be
     * CONFIG_DURATION_UNSET. */
    int64_t failure_timeout_ns;
    int64_t gossip_probe_interval_ns, gossip_probe_timeout_ns, gossip_suspicion_mult; /* 0: unset */
    bool disable_coordinates;
    int64_t rpc_hold_ns;
    int64_t dead_server_ns;
    struct config_autopilot autopilot;
    const char *auto_finalize;
    uint32_t auto_finalize_s; /* the same in seconds, or REG_FINALIZE_NEVER */

    const char *bind_addr;
    const char *advertise_addr;
    const char *advertise_addr_wan; /* after config_finish(): an IP address, or NULL */
    const char *primary_datacenter; /* after config_finish(): NULL if it is this one */
    const char *client_addr;    /* one or several IP literals, separated by spaces */
    const char *addresses_http; /* NULL: client_addr */
    const char *addresses_https;
    const char *addresses_dns;
    struct unix_socket_owner unix_sockets;
    int64_t port_http, port_dns, port_server, port_serf_lan, port_serf_wan; /* <= 0: off */
    int64_t port_https, port_grpc, port_grpc_tls, port_dns_tls;

    struct config_tls tls_defaults, tls_https, tls_rpc;
    struct tls_settings https; /* after config_finish(), where a port is on that needs it */
    struct tls_settings rpc;   /* after config_finish() */
    int64_t https_handshake_ns;
    struct config_certificates certificates;

    /* Give up privileges and system calls; CONFIG_UNSET: unless a program may need them. */
    enum config_switch confine;
    /* The file being read, if others may read it, too; and a sentence about one that holds a
     * secret. NULL: none. */
    const char *readable_file, *secret_shown;
    const char *log_level;
    bool log_json;
    const char *log_file;
    int64_t log_rotate_bytes, log_rotate_ns, log_rotate_files; /* base/log/log_copy.h */
    bool syslog;
    const char *syslog_facility;
    bool auto_encrypt_allow, auto_encrypt_ask; /* certificates for clients: give them, get one */
    struct config_list auto_encrypt_dns_san, auto_encrypt_ip_san;
    const char *pid_file;

    int64_t raft_multiplier;         /* 1 to 10, after config_finish() */
    int64_t raft_snapshot_threshold; /* log entries between checkpoints; 0: the default */
    int64_t serving_threads;         /* 0: one for each core */

    int64_t default_query_time_ns;
    int64_t max_query_time_ns;
    int64_t discovery_max_stale_ns; /* after config_finish(), 0: off */
    bool never_stale;               /* after config_finish(): it was set to 0 explicitly */
    int64_t kv_value_max;
    int64_t txn_body_max;
    int64_t snapshot_max;
    const char *backup_path; /* NULL or "": there is no schedule */
    int64_t backup_interval_ns, backup_retain;
    bool backup_history;
    int64_t http_max_conns; /* for each client address; 0: not limited */
    int64_t http_held_max;  /* 0: what the machine has room for */
    int64_t state_max;
    int64_t history_max; /* bytes that the past may take; 0: none is kept */
    int64_t history_ns;  /* for how long it is */
    int64_t live_max;
    const char *limits_mode; /* "disabled", "permissive" or "enforcing", after config_finish() */
    struct request_rates limits_all, limits_address, limits_token;
    int64_t http_header_max;
    int64_t http_read_header_ns, http_read_ns, http_write_ns, http_idle_ns; /* 0: the default */
    bool http2; /* over HTTPS, for clients that offer it */
    struct config_list http_block_endpoints;
    struct config_list http_allow_write_from;
    struct config_list http_allowed_hosts;
    struct config_map http_response_headers;
    struct api_access http_access; /* the four above, after config_finish() */
    bool translate_wan_addrs;

    bool external_probe; /* catalog checks of external nodes */
    bool route_imports;
    struct config_list fallback_datacenters, fallback_services; /* route_fallback */
    const char *registration_scope; /* "cluster", "host" or "node", after config_finish() */
    bool unique_service_ids;
    bool use_client_address;
    bool enable_script_checks;
    bool enable_local_script_checks;
    bool agent_tls_for_checks;
    int64_t session_ttl_min_ns;
    int64_t check_update_interval_ns;
    int64_t check_output_max;
    bool discard_check_output;
    int64_t check_deregister_min_ns;

    bool dns_allow_stale;
    int64_t dns_max_stale_ns; /* not validated: releases accepted any duration */
    int64_t dns_node_ttl_ns;
    struct config_ttls dns_service_ttl;
    bool dns_only_passing;
    bool dns_use_cache;
    enum config_switch dns_enable_truncate; /* CONFIG_UNSET: for SRV over UDP */
    int64_t dns_udp_answer_limit;
    int64_t dns_a_record_limit;
    int64_t dns_response_rate; /* a second, for each network; 0: not limited */
    bool dns_disable_compression;
    bool dns_node_meta_txt;
    int64_t dns_soa_refresh, dns_soa_retry, dns_soa_expire, dns_soa_min_ttl; /* seconds */
    struct config_list recursors;
    int64_t dns_recursor_timeout_ns;
    const char *dns_recursor_strategy; /* "sequential", "random", NULL or "" */

    enum config_switch acl_enabled; /* CONFIG_UNSET: as the cluster has it (registry/acl/acl_mode.h) */
    bool audit;
    const char *audit_path;                                               /* NULL or "": the log */
    const char *audit_mode, *audit_type, *audit_format, *audit_guarantee; /* as Consul's */
    unsigned audit_mode_bits; /* after config_finish() */
    int64_t audit_rotate_bytes, audit_rotate_ns, audit_files_max;
    const char *audit_sink;         /* the name of the one there is; NULL: it has none */
    const char *acl_datacenter;     /* of old files: set, it switches ACLs on */
    const char *acl_default_policy; /* after config_finish() "allow", "deny" or NULL: the same */
    const char *acl_down_policy;    /* NULL: "extend-cache" */
    bool acl_down_deny;             /* after config_finish() */
    bool acl_key_list;
    bool acl_replace_with_primary;
    bool acl_keep_tokens;
    bool acl_readable;                       /* secrets of tokens are sealed, else only hashed */
    const char *acl_management;
    const char *acl_token_default, *acl_token_agent, *acl_token_recovery, *acl_token_replication,
        *acl_token_registration, *acl_token_dns;
    bool disable_hostname; /* gauges are not named by the machine */
    bool connect_enabled;  /* the mesh's authority has roots: agent/authority.h */
    const char *encrypt;   /* the join secret; NULL or "": none */
    const char *encrypt_servers; /* the key that only servers have; NULL or "": none */
    enum config_switch accept_client_agents;
    bool encrypt_verify_incoming;
    bool encrypt_verify_outgoing;
    bool disable_keyring_file;

    struct definitions definitions; /* services and checks */
    struct watch_definitions watches;

    struct config_settings given; /* each setting once for each of its sources */
    /* What works, but hardly as meant: one sentence each, for the log. */
    struct config_list warnings;

    /* Private: the state of loading, for config_precedence.c. */
    struct config_assignment *assignments;
    unsigned source_count; /* each file and each flag is one source */
    bool reading_flags;

    /* Private: every string and array above lives here. */
    struct config_block *blocks;
};

/* Consul's defaults, or those of -dev. */
void config_init(struct config *c, bool dev);
void config_fini(struct config *c);

/* Read one file. @format is "" (go by the suffix), "json" or "hcl".
 * E_INVAL, E_UNSUPPORTED, E_NOTFOUND and the like: @e names file, line and key. */
int config_load_file(struct config *c, const char *path, const char *format, struct errmsg *e);
/* Appends the .json and .hcl files of the directory @path to @files in name order. @c owns the
 * paths and gets warnings about skipped entries. Fails if one of the files is unreachable or is not
 * a regular file. */
int config_list_directory(struct config *c,
                          const char *path,
                          struct config_list *files,
                          struct errmsg *e);
/* Fails if a reload cannot read @path. A pipe would block, or appear to be an empty file. */
int config_check_rereadable(const char *path, struct errmsg *e);
/* Reads one file, or the files of config_list_directory(). */
int config_load_path(struct config *c, const char *path, const char *format, struct errmsg *e);
/* Take JSON text; @origin names it in messages. */
int config_load_text(struct config *c,
                     const char *text,
                     size_t len,
                     const char *origin,
                     struct errmsg *e);
/* Take HCL text, likewise. */
int config_load_hcl(struct config *c, struct slice text, const char *origin, struct errmsg *e);
/* Set the scalar, list or map item @key from a flag's text; @origin names the flag in messages. */
int config_set_text(struct config *c,
                    const char *key,
                    const char *text,
                    const char *origin,
                    struct errmsg *e);

/* Fill in what follows from other keys and check the whole. Call once, after all loads.
 * E_INVAL: the message is what to show; E_UNSUPPORTED: asked for and not built. */
int config_finish(struct config *c, struct errmsg *e);

/* The log level in c->log_level; E_INVAL. */
int config_log_level(const struct config *c, enum log_level *out, struct errmsg *e);

/* A copy of @s that lives as long as @c. Never NULL: without memory the process ends. */
const char *config_strdup(struct config *c, const char *s);

#endif
