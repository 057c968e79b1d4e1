/* The commands: one static description each, from which dispatch, usage, completion come.
 *
 * A new command needs a description in a cmd_*.c file and a row in CLI_COMMANDS: cli/README.md. */
#ifndef CLI_COMMAND_H_
#define CLI_COMMAND_H_

#include <stdbool.h>
#include <stddef.h>

#include "cli/http_options.h"

struct cli_call;

struct cli_command {
    const char *name;         /* "kv get" */
    const char *args;         /* what follows the name in the usage line: "[options] KEY" */
    const char *synopsis;     /* one line for lists */
    const char *help;         /* paragraphs for its own page */
    const char *example;      /* shell lines, printed without wrapping; tests run them */
    const struct flag *flags; /* its own; NULL = none */
    size_t values_size;       /* of the struct that they fill */
    bool http;                /* takes the flags of the HTTP client; call->client is ready */
    bool query;               /* takes -datacenter, -stale and -at too */
    bool long_running;        /* see struct http_client */
    int (*run)(struct cli_call *call); /* returns the exit status */
    /* Optional. Runs before call->client is created from @http, which it can change. Returns false
     * after it has printed an error. */
    bool (*prepare)(struct cli_call *call, struct http_flag_values *http);
};

/* One run of a command. */
struct cli_call {
    const struct cli_command *command;
    const char *program; /* as it was invoked: "rollcall" or "consul" */
    void *values;        /* the flags' struct, zeroed before parsing */
    struct http_client client;
    char **args; /* what follows the flags */
    int n_args;
};

/* All commands, in the order of their names; a group such as "kv" is the words before the last. */
extern const struct cli_command *const cli_commands[];
extern const size_t cli_commands_count;

struct cli_group {
    const char *name;
    const char *synopsis;
};
extern const struct cli_group cli_groups[];
extern const size_t cli_groups_count;

/* Run the program: find the command, parse its flags, run it. Returns the exit status. */
int cli_run(int argc, char **argv);

/* ---- output.c ---- */

/* Writes text or JSON to standard output, escaped as ESCAPE_LINES (base/escape.h). Returns 0, or 1
 * when it cannot be written. Line feeds are kept, so add the server's text to @out with
 * escape_line() or a table. */
int cli_print(const struct buf *out);
int cli_print_text(const char *text);
/* As cli_print(), but writes @out unchanged. Only for data that programs need byte for byte. */
int cli_print_raw(const struct buf *out);
/* Writes complete lines of a stream, escaped as by cli_print(). Does not flush standard output and
 * reports nothing. Returns false when they cannot be written. */
bool cli_write_lines(struct slice lines);
/* Writes a message and a line feed to standard error, escaped as by cli_print(). Returns 1, the
 * exit status of a failed command. */
int cli_error(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* The same for wrong arguments, with the line that shows the right ones. */
int cli_misuse(const struct cli_call *call, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));
/* A switch that is on unless it was given as =false. */
bool cli_unless_no(const struct flag_notes *given);
/* For a command that takes none: 0, or 1 after the same complaint. */
int cli_no_arguments(const struct cli_call *call);

/* ---- the table ---- */

/* Every command, in the order of its name. */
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
    X(cli_catalog_nodes)                 \
    X(cli_catalog_services)              \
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
    X(cli_routes_release)                \
    X(cli_routes_render)                 \
    X(cli_routes_sync_apisix)            \
    X(cli_routes_sync_kong)              \
    X(cli_rtt)                           \
    X(cli_services_deregister)           \
    X(cli_services_import)               \
    X(cli_services_register)             \
    X(cli_services_undo)                 \
    X(cli_snapshot_agent)                \
    X(cli_snapshot_decode)               \
    X(cli_snapshot_inspect)              \
    X(cli_snapshot_restore)              \
    X(cli_snapshot_save)                 \
    X(cli_tls_ca_create)                 \
    X(cli_tls_cert_create)               \
    X(cli_troubleshoot_ports)            \
    X(cli_validate)                      \
    X(cli_version)                       \
    X(cli_watch)

#define X(command) extern const struct cli_command command;
CLI_COMMANDS(X)
#undef X

#endif
