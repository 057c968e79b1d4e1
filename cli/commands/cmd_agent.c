/* agent and validate, which pass their flags to agent/config/config_sources.h. */
#include <string.h>
#include <sysexits.h>

#include "agent/config/config_sources.h"
#include "agent/daemon/process.h"
#include "cli/command.h"
#include "cli/help.h"
#include "cli/validate/installation.h"

/* flag, configuration key, kind, name of the value, help. */
#define AGENT_FLAGS(X)                                                                             \
    X("advertise", "advertise_addr", NOTE, "address",                                              \
      "Address at which other servers and clients reach this node.")                               \
    X("advertise-wan", "advertise_addr_wan", NOTE, "address",                                      \
      "Address at which other datacenters reach this node.")                                       \
    X("allow-write-http-from", "allow_write_http_from", NOTE, "cidr",                              \
      "Network from which the HTTP API accepts writes; may be repeated.")                          \
    X("alt-domain", "alt_domain", NOTE, "domain", "Additional DNS domain.")                        \
    X("auto-reload-config", "auto_reload_config", NOTE_BOOL, NULL,                                 \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("bind", "bind_addr", NOTE, "address", "Address to listen on for traffic between servers.")   \
    X("bootstrap", "bootstrap", NOTE_BOOL, NULL,                                                   \
      "Bootstrap a cluster with this server as its only member.")                                  \
    X("bootstrap-expect", "bootstrap_expect", NOTE, "number",                                      \
      "Number of servers to wait for before bootstrapping the cluster.")                           \
    X("bootstrap-strict", "bootstrap_strict", NOTE_BOOL, NULL,                                     \
      "Accepted for compatibility; has no effect.")                                                \
    X("check_output_max_size", "check_output_max_size", NOTE, "bytes",                             \
      "Maximum size of the stored output of a check.")                                             \
    X("client", "client_addr", NOTE, "address",                                                    \
      "Addresses to serve HTTP and DNS on, separated by spaces. The default is 127.0.0.1.")        \
    X("data-dir", "data_dir", NOTE, "path", "Data directory. It is created if it does not exist.") \
    X("datacenter", "datacenter", NOTE, "name", "Name of the datacenter. The default is dc1.")     \
    X("default-query-time", "default_query_time", NOTE, "duration",                                \
      "Wait time of a blocking query that does not specify one.")                                  \
    X("disable-host-node-id", "disable_host_node_id", NOTE_BOOL, NULL,                             \
      "Accepted for Consul compatibility; generated node IDs are always random.")                  \
    X("disable-keyring-file", "disable_keyring_file", NOTE_BOOL, NULL,                             \
      "Keep the cluster encryption keys in memory only.")                                          \
    X("dns-port", "ports.dns", NOTE, "port", "DNS port. The default is 8600; -1 disables DNS.")    \
    X("domain", "domain", NOTE, "domain", "DNS domain. The default is `consul`.")                  \
    X("enable-local-script-checks", "enable_local_script_checks", NOTE_BOOL, NULL,                 \
      "Allow script checks from configuration files.")                                             \
    X("enable-script-checks", "enable_script_checks", NOTE_BOOL, NULL,                             \
      "Allow script checks from configuration files and from the HTTP API.")                       \
    X("encrypt", "encrypt", NOTE, "key",                                                           \
      "Cluster encryption key, as printed by `rollcall keygen`.")                                  \
    X("grpc-port", "ports.grpc", NOTE, "port",                                                     \
      "Accepted for Consul compatibility; nothing listens on this port.")                          \
    X("grpc-tls-port", "ports.grpc_tls", NOTE, "port",                                             \
      "Accepted for Consul compatibility; nothing listens on this port.")                          \
    X("http-port", "ports.http", NOTE, "port",                                                     \
      "HTTP port. The default is 8500; -1 disables HTTP.")                                         \
    X("https-port", "ports.https", NOTE, "port", "HTTPS port. HTTPS is disabled by default.")      \
    X("join", "start_join", NOTE, "address", "Same as -retry-join.")                               \
    X("join-wan", "start_join_wan", NOTE, "address", "Same as -retry-join-wan.")                   \
    X("log-file", "log_file", NOTE, "path",                                                        \
      "Write the log to this file as well as to standard output.")                                 \
    X("log-json", "log_json", NOTE_BOOL, NULL, "Write log lines as JSON objects.")                 \
    X("log-level", "log_level", NOTE, "level", "Log level: trace, debug, info, warn or err.")      \
    X("log-rotate-bytes", "log_rotate_bytes", NOTE, "bytes",                                       \
      "Size at which the log file is rotated.")                                                    \
    X("log-rotate-duration", "log_rotate_duration", NOTE, "duration",                              \
      "Age at which the log file is rotated.")                                                     \
    X("log-rotate-max-files", "log_rotate_max_files", NOTE, "number",                              \
      "Number of rotated log files to keep.")                                                      \
    X("max-query-time", "max_query_time", NOTE, "duration",                                        \
      "Maximum wait time of a blocking query.")                                                    \
    X("node", "node_name", NOTE, "name", "Name of this node. The default is the host name.")       \
    X("node-id", "node_id", NOTE, "uuid",                                                          \
      "ID of this node. By default, an ID is generated and stored in the data directory.")         \
    X("node-meta", "node_meta", NOTE, "key:value", "Metadata of this node; may be repeated.")      \
    X("non-voting-server", "non_voting_server", NOTE_BOOL, NULL,                                   \
      "Run as a non-voter, which replicates all data but never votes.")                            \
    X("pid-file", "pid_file", NOTE, "path", "File to write the process ID to.")                    \
    X("primary-gateway", "primary_gateways", NOTE, "address",                                      \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("protocol", "protocol", NOTE, "number", "Accepted for Consul compatibility; has no effect.") \
    X("raft-protocol", "raft_protocol", NOTE, "number",                                            \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("read-replica", "read_replica", NOTE_BOOL, NULL, "Same as -non-voting-server.")              \
    X("recursor", "recursors", NOTE, "address", "Upstream DNS server; may be repeated.")           \
    X("rejoin", "rejoin_after_leave", NOTE_BOOL, NULL,                                             \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("retry-interval", "retry_interval", NOTE, "duration",                                        \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("retry-interval-wan", "retry_interval_wan", NOTE, "duration",                                \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("retry-join", "retry_join", NOTE, "address",                                                 \
      "Address of a server to join, \"provider=srv service=NAME domain=DOMAIN\" or "               \
      "\"exec=COMMAND\"; may be repeated. The agent retries until it succeeds.")                   \
    X("retry-join-wan", "retry_join_wan", NOTE, "address",                                         \
      "Address of a server in another datacenter, as in -retry-join; may be repeated.")            \
    X("retry-max", "retry_max", NOTE, "number",                                                    \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("retry-max-wan", "retry_max_wan", NOTE, "number",                                            \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("serf-lan-allowed-cidrs", "serf_lan_allowed_cidrs", NOTE, "cidr",                            \
      "Network from which a server admits servers and client agents; may be repeated.")            \
    X("serf-lan-bind", "serf_lan", NOTE, "address",                                                \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("serf-lan-port", "ports.serf_lan", NOTE, "port",                                             \
      "Port that `members` shows, for Consul compatibility. In a join address, this port stands "  \
      "for the server port.")                                                                      \
    X("serf-wan-allowed-cidrs", "serf_wan_allowed_cidrs", NOTE, "cidr",                            \
      "Network from which a server admits other datacenters; may be repeated.")                    \
    X("serf-wan-bind", "serf_wan", NOTE, "address",                                                \
      "Accepted for Consul compatibility; has no effect.")                                         \
    X("serf-wan-port", "ports.serf_wan", NOTE, "port",                                             \
      "Port at which other datacenters can join this server. -1 disables WAN federation.")         \
    X("server", "server", NOTE_BOOL, NULL, "Run as a server. The default is a client agent.")      \
    X("server-port", "ports.server", NOTE, "port",                                                 \
      "Port on which servers accept other servers and client agents. The default is 8300.")        \
    X("syslog", "enable_syslog", NOTE_BOOL, NULL, "Also write the log to syslog.")                 \
    X("ui", "ui_config.enabled", NOTE_BOOL, NULL, "Serve the web console.")                        \
    X("ui-content-path", "ui_config.content_path", NOTE, "path",                                   \
      "URL path of the web console. The default is /ui/.")                                         \
    X("ui-dir", "ui_config.dir", NOTE, "path", "Accepted for Consul compatibility; has no effect.")

#define NOTE_ROW(name, key, kind, value, help) \
    {name, FLAG_##kind, offsetof(struct config_sources, flags), value, help},
#define KEY_ROW(name, key, kind, value, help) {name, key},

/* All flags that fill a struct config_sources. */
#define SOURCE_ROWS                                                                            \
    {"dev", FLAG_BOOL, offsetof(struct config_sources, dev), NULL,                             \
     "Development mode: run a single server that needs no configuration. Data is not synced "  \
     "to disk. Without -data-dir, it is kept in a temporary directory, and deleted on exit."}, \
        {"config-file", FLAG_LIST, offsetof(struct config_sources, files), "path",             \
         "Configuration file in JSON or HCL; may be repeated. Later files take precedence."},  \
        {"config-dir", FLAG_LIST, offsetof(struct config_sources, files), "path",              \
         "Directory of .json and .hcl files, which are read in name order; may be repeated."}, \
        {"config-format", FLAG_STRING, offsetof(struct config_sources, format), "format",      \
         "Parse all configuration files as hcl or json, regardless of their extension."},      \
        {"default", FLAG_LIST, offsetof(struct config_sources, defaults), "key=value",         \
         "Default for a setting, which files and other flags override; may be repeated. The "  \
         "value `@PATH` is read from a file."},                                                \
        {"from-consul", FLAG_STRING, offsetof(struct config_sources, from_consul), "path",     \
         "Import the node ID, tokens and registrations from the data directory of a stopped "  \
         "Consul agent, once. It can be the same as -data-dir."},                              \
        {"hcl", FLAG_LIST, offsetof(struct config_sources, hcl), "text",                       \
         "Inline HCL configuration; may be repeated. Takes precedence over files and other "   \
         "flags."},                                                                            \
        AGENT_FLAGS(NOTE_ROW)

static const struct flag agent_flags[] = {SOURCE_ROWS{NULL, FLAG_BOOL, 0, NULL, NULL}};

static const struct {
    const char *flag;
    const char *key;
} agent_keys[] = {AGENT_FLAGS(KEY_ROW)};

static const char *key_of_flag(const char *flag)
{
    for (size_t i = 0; i < sizeof agent_keys / sizeof agent_keys[0]; i++) {
        if (strcmp(agent_keys[i].flag, flag) == 0) {
            return agent_keys[i].key;
        }
    }
    return flag; /* unreachable: both tables come from one list */
}

/* Returns true for a temporary error, such as a missing address or a full disk. Service managers
 * may restart the agent after these errors. After others, the exit status is 1. */
static bool agent_may_try_again(int rc)
{
    return rc == E_NOADDR || rc == E_ADDRINUSE || rc == E_BUSY || rc == E_NOSPACE ||
           rc == E_NOMEM || rc == E_FULL || rc == E_TIMEOUT;
}

static int agent_run(struct cli_call *call)
{
    struct config_sources *from = call->values;
    struct errmsg e = {""};
    if (call->n_args > 0) {
        (void)cli_error("Unexpected extra arguments: %s", call->args[0]);
        for (const struct flag *flag = agent_flags; flag->name != NULL; flag++) {
            if (strcmp(flag->name, call->args[0]) == 0) {
                (void)cli_error("Did you mean `%s agent -%s`?", call->program, flag->name);
            }
        }
        return 1;
    }
    from->key_of_flag = key_of_flag;
    int rc = process_run(from, &e);
    if (rc == 0) {
        return 0;
    }
    (void)cli_error("==> %s", e.text);
    return agent_may_try_again(rc) ? EX_TEMPFAIL : 1;
}

const struct cli_command cli_agent = {
    .name = "agent",
    .max_args = CLI_UNLIMITED, /* agent_run() rejects them with Consul's message */
    .synopsis = "Run a server or a client agent",
    .help =
        "Runs an agent until it receives SIGINT or SIGTERM. With -server, the agent is a server. "
        "Without it, the agent is a client agent, which registers and checks the services of its "
        "host and serves the HTTP API and DNS there. Use -dev for a temporary server that needs "
        "no configuration. SIGHUP reloads the configuration.\n\n"
        "Settings are read in this order, and later values take precedence: -default, "
        "configuration files, JSON in the environment variable ROLLCALL_LOCAL_CONFIG, other flags, "
        "-hcl.",
    .example =
        "# A temporary server for development\n"
        "rollcall agent -dev\n"
        "# A single server that keeps its data\n"
        "rollcall agent -server -bootstrap-expect=1 -data-dir=/var/lib/rollcall\n"
        "# A client agent\n"
        "rollcall agent -retry-join=10.0.0.1 -data-dir=/var/lib/rollcall",
    .flags = agent_flags,
    .values_size = sizeof(struct config_sources),
    .run = agent_run,
};

/* ---- validate, which loads the configuration without starting an agent ---- */

struct validate_values {
    struct config_sources from; /* first, because the agent's flags are offsets into it */
    bool quiet;
};

static const struct flag validate_flags[] = {
    {"quiet", FLAG_BOOL, offsetof(struct validate_values, quiet), NULL,
     "Print nothing when the configuration is valid."},
    SOURCE_ROWS{NULL, FLAG_BOOL, 0, NULL, NULL}};

/* Parses the files, and the flags between and after them. */
static int validate_arguments(struct cli_call *call, struct errmsg *e)
{
    struct validate_values *v = call->values;
    const struct flag_group own = {NULL, validate_flags, v};
    for (int at = 0; at < call->n_args;) {
        int used = 0;
        int rc = flag_list_add(&v->from.files, call->args[at++]);
        if (rc != 0) {
            return err_set(e, rc, "too many files");
        }
        rc = flags_parse(&own, 1, call->n_args - at, call->args + at, &used, e);
        if (rc != 0) {
            return rc;
        }
        at += used;
    }
    return 0;
}

static void validate_installation(void *arg, const struct validation_result *result)
{
    *(enum installation_start *)arg = installation_check(result);
}

static int validate_run(struct cli_call *call)
{
    struct validate_values *v = call->values;
    struct config_sources *from = &v->from;
    struct errmsg e = {""};
    int rc = validate_arguments(call, &e);
    if (rc == FLAGS_HELP) {
        help_command(&call->out, call->program, call->command);
        return cli_flush(call);
    }
    if (rc != 0) {
        return cli_error("%s", e.text);
    }
    bool flags = from->flags.n > 0 || from->hcl.n > 0 || from->defaults.n > 0 || from->dev;
    if (from->files.n == 0 && !flags) {
        return cli_error("Must specify at least one config file or directory");
    }
    from->key_of_flag = key_of_flag;
    if (!flags) { /* units, images and charts set these with flags */
        from->data_dir = "/nowhere";
        from->server = true;
    }
    enum installation_start start = START_POSSIBLE;
    const struct validation_options options = {
        .quiet = v->quiet, .check = validate_installation, .arg = &start};
    if (validation_run(from, options, &e) != 0) {
        return cli_error("Config validation failed: %s", e.text);
    }
    if (start == START_FAILS) {
        return cli_error(
            "Config validation failed: the service cannot start, because its user cannot use a "
            "file. %s",
            v->quiet ? "Run this command without -quiet for the path" : "See the warnings above");
    }
    if (v->quiet) {
        return 0;
    }
    return start == START_POSSIBLE
               ? cli_println("Configuration is valid!")
               : cli_println(
                     "The settings are valid, but the service may not start. See the warnings.");
}

const struct cli_command cli_validate = {
    .name = "validate",
    .args = "[options] FILE_OR_DIRECTORY... [options]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Check configuration files",
    .help =
        "Loads configuration files in the same way as the agent and reports whether the agent "
        "could start with them. If you start the agent with flags, pass the same flags here, so "
        "that files and flags are checked together. It also names each setting that has no effect, "
        "which does not change the exit status.\n\n"
        "Run it as root on the agent's host to check the installation too. It then warns about "
        "files that the service's user cannot use, another server's certificate, a missing "
        "encryption key, and a CA that cannot renew the certificate. It exits with 1 if the "
        "service cannot start because of such a file.",
    .example = "rollcall validate -data-dir=/var/lib/rollcall server.json",
    .flags = validate_flags,
    .values_size = sizeof(struct validate_values),
    .run = validate_run,
};
