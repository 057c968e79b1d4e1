#include "cli/main/command_table.h"

/* One row for each command, in alphabetical order. */
#define CLI_COMMANDS(X)                  \
    X(cli_acl_auth_method_create)        \
    X(cli_acl_auth_method_delete)        \
    X(cli_acl_auth_method_list)          \
    X(cli_acl_auth_method_read)          \
    X(cli_acl_auth_method_update)        \
    X(cli_acl_binding_rule_create)       \
    X(cli_acl_binding_rule_delete)       \
    X(cli_acl_binding_rule_list)         \
    X(cli_acl_binding_rule_read)         \
    X(cli_acl_binding_rule_update)       \
    X(cli_acl_bootstrap)                 \
    X(cli_acl_policy_create)             \
    X(cli_acl_policy_delete)             \
    X(cli_acl_policy_list)               \
    X(cli_acl_policy_read)               \
    X(cli_acl_policy_update)             \
    X(cli_acl_role_create)               \
    X(cli_acl_role_delete)               \
    X(cli_acl_role_list)                 \
    X(cli_acl_role_read)                 \
    X(cli_acl_role_update)               \
    X(cli_acl_set_agent_token)           \
    X(cli_acl_templated_policy_list)     \
    X(cli_acl_templated_policy_preview)  \
    X(cli_acl_templated_policy_read)     \
    X(cli_acl_token_clone)               \
    X(cli_acl_token_create)              \
    X(cli_acl_token_delete)              \
    X(cli_acl_token_list)                \
    X(cli_acl_token_read)                \
    X(cli_acl_token_update)              \
    X(cli_agent)                         \
    X(cli_catalog_datacenters)           \
    X(cli_catalog_instances)             \
    X(cli_catalog_nodes)                 \
    X(cli_catalog_services)              \
    X(cli_catalog_wait)                  \
    X(cli_completion_bash)               \
    X(cli_completion_zsh)                \
    X(cli_debug)                         \
    X(cli_dig)                           \
    X(cli_event)                         \
    X(cli_explain)                       \
    X(cli_feed)                          \
    X(cli_follow)                        \
    X(cli_follow_hand_back)              \
    X(cli_follow_move_host)              \
    X(cli_follow_status)                 \
    X(cli_follow_stop)                   \
    X(cli_follow_take_over)              \
    X(cli_force_leave)                   \
    X(cli_history)                       \
    X(cli_info)                          \
    X(cli_join)                          \
    X(cli_keygen)                        \
    X(cli_keyring)                       \
    X(cli_kubernetes_status)             \
    X(cli_kubernetes_sync)               \
    X(cli_kv_delete)                     \
    X(cli_kv_export)                     \
    X(cli_kv_get)                        \
    X(cli_kv_history)                    \
    X(cli_kv_import)                     \
    X(cli_kv_purge)                      \
    X(cli_kv_put)                        \
    X(cli_kv_undo)                       \
    X(cli_leave)                         \
    X(cli_lock)                          \
    X(cli_login)                         \
    X(cli_logout)                        \
    X(cli_maint)                         \
    X(cli_members)                       \
    X(cli_monitor)                       \
    X(cli_operator_autopilot_get_config) \
    X(cli_operator_autopilot_set_config) \
    X(cli_operator_autopilot_state)      \
    X(cli_operator_convert)              \
    X(cli_operator_feature_get)          \
    X(cli_operator_feature_list)         \
    X(cli_operator_raft_list_peers)      \
    X(cli_operator_raft_remove_peer)     \
    X(cli_operator_raft_transfer_leader) \
    X(cli_operator_recover)              \
    X(cli_operator_upgrade_finalize)     \
    X(cli_operator_upgrade_status)       \
    X(cli_operator_usage_instances)      \
    X(cli_ready)                         \
    X(cli_reload)                        \
    X(cli_routes_conflicts)              \
    X(cli_routes_gateways)               \
    X(cli_routes_list)                   \
    X(cli_routes_match)                  \
    X(cli_routes_policy_delete)          \
    X(cli_routes_policy_read)            \
    X(cli_routes_policy_write)           \
    X(cli_routes_preview)                \
    X(cli_routes_release)                \
    X(cli_routes_render)                 \
    X(cli_routes_split)                  \
    X(cli_routes_sync_apisix)            \
    X(cli_routes_sync_kong)              \
    X(cli_routes_unclaim)                \
    X(cli_rtt)                           \
    X(cli_run_program)                   \
    X(cli_services_deregister)           \
    X(cli_services_import)               \
    X(cli_services_register)             \
    X(cli_services_undo)                 \
    X(cli_setup_agent)                   \
    X(cli_setup_app)                     \
    X(cli_setup_finish)                  \
    X(cli_setup_gateway)                 \
    X(cli_setup_init)                    \
    X(cli_setup_invite)                  \
    X(cli_setup_server)                  \
    X(cli_snapshot_agent)                \
    X(cli_snapshot_decode)               \
    X(cli_snapshot_inspect)              \
    X(cli_snapshot_restore)              \
    X(cli_snapshot_save)                 \
    X(cli_status)                        \
    X(cli_tls_ca_create)                 \
    X(cli_tls_cert_create)               \
    X(cli_tls_cert_renew)                \
    X(cli_troubleshoot_ports)            \
    X(cli_validate)                      \
    X(cli_version)                       \
    X(cli_watch)                         \
    X(cli_xds_bootstrap)                 \
    X(cli_xds_clients)

#define X(command) extern const struct cli_command command;
CLI_COMMANDS(X)
#undef X

#define X(command) &(command),
const struct cli_command *const cli_commands[] = {CLI_COMMANDS(X)};
#undef X
const size_t cli_commands_count = sizeof cli_commands / sizeof cli_commands[0];

const struct cli_group cli_groups[] = {
    {"acl", "Manage ACL tokens, policies, roles and auth methods"},
    {"catalog", "List datacenters, nodes, services and instances"},
    {"completion", "Print a shell completion script"},
    {"follow", "Migrate from or to a running Consul cluster"},
    {"kubernetes", "Register Kubernetes Services in the catalog"},
    {"kv", "Read and write the KV store"},
    {"operator", "Inspect and repair the server cluster"},
    {"routes", "Inspect routes and generate gateway configurations"},
    {"services", "Register, deregister, import and restore service instances"},
    {"setup", "Set up a secure cluster, its agents and its applications"},
    {"snapshot", "Back up and restore the cluster state"},
    {"tls", "Create a CA, and create and renew TLS certificates"},
    {"troubleshoot", "Diagnose connection problems"},
    {"xds", "Configure and inspect gRPC clients that use xDS"},
};
const size_t cli_groups_count = sizeof cli_groups / sizeof cli_groups[0];

const struct cli_section cli_sections[] = {
    {"Start Rollcall", {"agent", "setup", "validate", "ready", "reload"}},
    {"Register and find services", {"run", "services", "catalog", "dig", "maint", "kubernetes"}},
    {"Route traffic", {"routes", "xds"}},
    {"Store data and react to changes", {"kv", "lock", "watch", "feed", "event"}},
    {"Investigate problems",
     {"status", "explain", "history", "monitor", "info", "rtt", "troubleshoot", "debug"}},
    {"Operate the cluster",
     {"members", "join", "leave", "force-leave", "operator", "snapshot", "follow"}},
    {"Secure the cluster", {"acl", "login", "logout", "tls", "keygen", "keyring"}},
    {"Other commands", {"completion", "version"}},
};
const size_t cli_sections_count = sizeof cli_sections / sizeof cli_sections[0];

bool cli_is_consul_command(const struct cli_command *command)
{
    /* The beginnings of the names of Consul's commands that send requests. */
    static const char *const prefixes[] = {"acl ",
                                           "catalog datacenters",
                                           "catalog nodes",
                                           "catalog services",
                                           "debug",
                                           "event",
                                           "force-leave",
                                           "info",
                                           "join",
                                           "keyring",
                                           "kv delete",
                                           "kv export",
                                           "kv get",
                                           "kv import",
                                           "kv put",
                                           "leave",
                                           "lock",
                                           "login",
                                           "logout",
                                           "maint",
                                           "members",
                                           "monitor",
                                           "operator autopilot ",
                                           "operator raft ",
                                           "operator usage ",
                                           "reload",
                                           "rtt",
                                           "services deregister",
                                           "services register",
                                           "snapshot ",
                                           "watch"};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (slice_starts(slice_str(command->name), slice_str(prefixes[i]))) {
            return true;
        }
    }
    return false;
}
