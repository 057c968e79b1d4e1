/* agent, validate: flags to the sources of a configuration (agent/config/config_sources.h). */
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "agent/config/config_addresses.h"
#include "agent/config/config_exposed.h"
#include "agent/config/config_sources.h"
#include "agent/identities.h"
#include "agent/process.h"
#include "cli/command.h"

/* flag, configuration key, kind, name of the value, help. */
#define AGENT_FLAGS(X)                                                                            \
    X("advertise", "advertise_addr", NOTE, "address", "Address that others reach this node at.")  \
    X("advertise-wan", "advertise_addr_wan", NOTE, "address", "The same for other datacenters.")  \
    X("allow-write-http-from", "allow_write_http_from", NOTE, "cidr",                             \
      "Networks from which the HTTP API may be written to.")                                      \
    X("alt-domain", "alt_domain", NOTE, "domain", "Second domain for DNS.")                       \
    X("auto-reload-config", "auto_reload_config", NOTE_BOOL, NULL,                                \
      "Reload the configuration when its files change.")                                          \
    X("bind", "bind_addr", NOTE, "address", "Address for traffic inside the cluster.")            \
    X("bootstrap", "bootstrap", NOTE_BOOL, NULL, "Start a cluster of one server.")                \
    X("bootstrap-expect", "bootstrap_expect", NOTE, "number", "Servers that begin the cluster.")  \
    X("bootstrap-strict", "bootstrap_strict", NOTE_BOOL, NULL,                                    \
      "With -bootstrap-expect=1, bootstrap only after every join address has responded.")         \
    X("check_output_max_size", "check_output_max_size", NOTE, "bytes",                            \
      "How much of a check's output is kept.")                                                    \
    X("client", "client_addr", NOTE, "address",                                                   \
      "Address to serve HTTP and DNS on; the default is 127.0.0.1. May be several, separated by " \
      "spaces.")                                                                                  \
    X("data-dir", "data_dir", NOTE, "path", "Directory for the data; made when missing.")         \
    X("datacenter", "datacenter", NOTE, "name", "Datacenter of this agent; dc1 unless given.")    \
    X("default-query-time", "default_query_time", NOTE, "duration",                               \
      "How long a blocking query waits that does not say.")                                       \
    X("disable-host-node-id", "disable_host_node_id", NOTE_BOOL, NULL,                            \
      "Make a random node id (always so).")                                                       \
    X("disable-keyring-file", "disable_keyring_file", NOTE_BOOL, NULL,                            \
      "Do not keep the keyring in a file.")                                                       \
    X("dns-port", "ports.dns", NOTE, "port", "DNS port; the default is 8600, -1 is off.")         \
    X("domain", "domain", NOTE, "domain", "Domain for DNS; the default is consul.")               \
    X("enable-local-script-checks", "enable_local_script_checks", NOTE_BOOL, NULL,                \
      "Allow script checks from configuration files.")                                            \
    X("enable-script-checks", "enable_script_checks", NOTE_BOOL, NULL, "Allow script checks.")    \
    X("encrypt", "encrypt", NOTE, "key", "Gossip encryption key.")                                \
    X("grpc-port", "ports.grpc", NOTE, "port", "gRPC port.")                                      \
    X("grpc-tls-port", "ports.grpc_tls", NOTE, "port", "gRPC port with TLS.")                     \
    X("http-port", "ports.http", NOTE, "port", "HTTP port; the default is 8500, -1 is off.")      \
    X("https-port", "ports.https", NOTE, "port", "HTTPS port.")                                   \
    X("join", "start_join", NOTE, "address", "Server to join at the start.")                      \
    X("join-wan", "start_join_wan", NOTE, "address", "Server of another datacenter to join.")     \
    X("log-file", "log_file", NOTE, "path", "File for the log, besides standard output.")         \
    X("log-json", "log_json", NOTE_BOOL, NULL, "Log lines as JSON objects.")                      \
    X("log-level", "log_level", NOTE, "level", "trace, debug, info, warn or err.")                \
    X("log-rotate-bytes", "log_rotate_bytes", NOTE, "bytes", "Size at which to rotate the log.")  \
    X("log-rotate-duration", "log_rotate_duration", NOTE, "duration",                             \
      "Age at which to rotate the log.")                                                          \
    X("log-rotate-max-files", "log_rotate_max_files", NOTE, "number", "Old logs to keep.")        \
    X("max-query-time", "max_query_time", NOTE, "duration",                                       \
      "How long a blocking query may wait at most.")                                              \
    X("node", "node_name", NOTE, "name", "Name of this node; the host name unless given.")        \
    X("node-id", "node_id", NOTE, "uuid", "Id of this node; kept in the data directory.")         \
    X("node-meta", "node_meta", NOTE, "key:value", "Metadata of this node; may be repeated.")     \
    X("non-voting-server", "non_voting_server", NOTE_BOOL, NULL, "Never vote in elections.")      \
    X("pid-file", "pid_file", NOTE, "path", "File to write the process id to.")                   \
    X("primary-gateway", "primary_gateways", NOTE, "address", "Gateway of the primary.")          \
    X("protocol", "protocol", NOTE, "number", "Gossip protocol version.")                         \
    X("raft-protocol", "raft_protocol", NOTE, "number", "Raft protocol version.")                 \
    X("read-replica", "read_replica", NOTE_BOOL, NULL, "The same as -non-voting-server.")         \
    X("recursor", "recursors", NOTE, "address", "Upstream DNS server; may be repeated.")          \
    X("rejoin", "rejoin_after_leave", NOTE_BOOL, NULL, "Join again after having left.")           \
    X("retry-interval", "retry_interval", NOTE, "duration", "Time between attempts to join.")     \
    X("retry-interval-wan", "retry_interval_wan", NOTE, "duration",                               \
      "Time between attempts to join other datacenters.")                                         \
    X("retry-join", "retry_join", NOTE, "address", "Server to join, with retries.")               \
    X("retry-join-wan", "retry_join_wan", NOTE, "address",                                        \
      "Server of another datacenter to join, with retries.")                                      \
    X("retry-max", "retry_max", NOTE, "number", "Attempts to join; 0 is without end.")            \
    X("retry-max-wan", "retry_max_wan", NOTE, "number", "Attempts to join other datacenters.")    \
    X("serf-lan-allowed-cidrs", "serf_lan_allowed_cidrs", NOTE, "cidr",                           \
      "Networks whose members may join.")                                                         \
    X("serf-lan-bind", "serf_lan", NOTE, "address", "Address for the LAN pool.")                  \
    X("serf-lan-port", "ports.serf_lan", NOTE, "port", "Port of the LAN pool.")                   \
    X("serf-wan-allowed-cidrs", "serf_wan_allowed_cidrs", NOTE, "cidr",                           \
      "Networks whose servers may join.")                                                         \
    X("serf-wan-bind", "serf_wan", NOTE, "address", "Address for the WAN pool.")                  \
    X("serf-wan-port", "ports.serf_wan", NOTE, "port", "Port of the WAN pool.")                   \
    X("server", "server", NOTE_BOOL, NULL, "Run as a server.")                                    \
    X("server-port", "ports.server", NOTE, "port", "Port for the other servers.")                 \
    X("syslog", "enable_syslog", NOTE_BOOL, NULL, "Log to syslog too.")                           \
    X("ui", "ui", NOTE_BOOL, NULL, "Serve the web console.")                                      \
    X("ui-content-path", "ui_content_path", NOTE, "path", "Path of the web console.")             \
    X("ui-dir", "ui_dir", NOTE, "path", "Directory of the web console's files.")

#define NOTE_ROW(name, key, kind, value, help) \
    {name, FLAG_##kind, offsetof(struct config_sources, flags), value, help},
#define KEY_ROW(name, key, kind, value, help) {name, key},

/* All flags that fill a struct config_sources. */
#define SOURCE_ROWS                                                                           \
    {"dev", FLAG_BOOL, offsetof(struct config_sources, dev), NULL,                            \
     "Try-out mode: one server, data in a temporary directory that is removed at the end, "   \
     "nothing synced to disk, every setting with a default."},                                \
        {"config-file", FLAG_LIST, offsetof(struct config_sources, files), "path",            \
         "JSON or HCL file to read; may be repeated, later ones win."},                       \
        {"config-dir", FLAG_LIST, offsetof(struct config_sources, files), "path",             \
         "Directory whose .json and .hcl files are read in the order of their names; may be " \
         "repeated."},                                                                        \
        {"config-format", FLAG_STRING, offsetof(struct config_sources, format), "format",     \
         "Read every file as this, hcl or json, whatever its name."},                         \
        {"hcl", FLAG_LIST, offsetof(struct config_sources, hcl), "text",                      \
         "A piece of HCL configuration; may be repeated, wins over everything else."},        \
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

/* Faults that can pass without anybody's help: an address or a port that is not there yet, a disk
 * or memory that is full. Service managers may start the agent again after them; after all others,
 * whose status is 1, that would not help. */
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
        return cli_error("Unexpected extra arguments: %s", call->args[0]);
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
    .args = "[options]",
    .synopsis = "Runs a Rollcall agent",
    .help =
        "Runs the agent until it is interrupted. The quickest start is `agent -dev`; a server "
        "that keeps its data runs with `agent -server -bootstrap-expect=1 -data-dir=<path>`.",
    .flags = agent_flags,
    .values_size = sizeof(struct config_sources),
    .run = agent_run,
};

/* ---- validate: the same loading, nothing is started ---- */

struct validate_values {
    struct config_sources from; /* first, as the agent's flags count from there */
    bool quiet;
};

static const struct flag validate_flags[] = {
    {"quiet", FLAG_BOOL, offsetof(struct validate_values, quiet), NULL,
     "Print nothing when the configuration is valid."},
    SOURCE_ROWS{NULL, FLAG_BOOL, 0, NULL, NULL}};

/* Files, and flags between and behind them: the agent's follow as people remember them. */
static int validate_arguments(const struct cli_call *call, struct errmsg *e)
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

/* Those that are not here may lie on the machine that the configuration is for. */
static int validate_certificates(struct identities *files,
                                 const struct config *c,
                                 bool quiet,
                                 struct errmsg *e)
{
    int rc = identities_open(files, c, e);
    if (rc != E_NOTFOUND && rc != E_DENIED) {
        return rc;
    }
    if (!quiet) {
        (void)cli_error("Warning: not looked at: %s", e->text);
    }
    return 0;
}

/* Files alone may leave it to a flag where others reach the agent, as images do. Where this machine
 * has no such address either, that is a warning. */
static int validate_addresses(struct config *c, bool alone, bool quiet, struct errmsg *e)
{
    struct config_addresses at;
    int rc = config_find_addresses(&at, c, e);
    if (!alone || (rc != E_NOADDR && rc != E_EXISTS) || at.bind[0] == '\0') {
        return rc;
    }
    if (!quiet) {
        (void)cli_error("Warning: %s", e->text);
    }
    c->advertise_addr = "127.0.0.1"; /* the other addresses are still to be looked at */
    return config_find_addresses(&at, c, e);
}

/* Load and look at everything that an agent looks at before it starts. */
static int validate_whole(const struct config_sources *from,
                          struct config *c,
                          bool quiet,
                          struct errmsg *e)
{
    int rc = config_sources_load(c, from, e);
    rc = rc == 0 ? validate_addresses(c, from->data_dir != NULL, quiet, e) : rc;
    struct identities files = {.rpc = NULL};
    rc = rc == 0 ? validate_certificates(&files, c, quiet, e) : rc;
    if (rc == 0) {
        identities_close(&files);
    }
    return rc;
}

static void validate_warn(const struct config *c, const struct config_sources *from)
{
    const char *exposed[EXPOSED_MAX];
    unsigned n = config_exposed(c, exposed);
    for (unsigned i = 0; i < n; i++) {
        (void)cli_error("Warning: %s", exposed[i]);
    }
    for (size_t i = 0; i < c->warnings.n; i++) {
        (void)cli_error("Warning: %s", c->warnings.items[i]);
    }
    if (from->data_dir != NULL && c->data_dir == from->data_dir) {
        (void)cli_error("Warning: data_dir is not in these files, so the agent needs -data-dir");
    }
    if (from->server && c->server_said == CONFIG_UNSET) {
        (void)cli_error(
            "Warning: server is not in these files, so the agent needs -server. Its flags may "
            "follow the files here, too");
    }
}

static int validate_run(struct cli_call *call)
{
    struct validate_values *v = call->values;
    struct config_sources *from = &v->from;
    struct errmsg e = {""};
    int rc = validate_arguments(call, &e);
    if (rc == FLAGS_HELP) {
        struct buf usage = BUF_INIT;
        cli_command_usage(&usage, call->program, call->command);
        int status = cli_print(&usage);
        buf_fini(&usage);
        return status;
    }
    if (rc != 0) {
        return cli_error("%s", e.text);
    }
    bool flags = from->flags.n > 0 || from->hcl.n > 0 || from->dev;
    if (from->files.n == 0 && !flags) {
        return cli_error("Must specify at least one config file or directory");
    }
    from->key_of_flag = key_of_flag;
    if (!flags) { /* units, images and charts say these on a command line that is not seen here */
        from->data_dir = "/nowhere";
        from->server = true;
    }
    struct config c;
    rc = validate_whole(from, &c, v->quiet, &e);
    if (rc == 0 && !v->quiet) {
        validate_warn(&c, from);
    }
    config_fini(&c);
    if (rc != 0) {
        return cli_error("Config validation failed: %s", e.text);
    }
    return v->quiet ? 0 : cli_print_text("Configuration is valid!\n");
}

const struct cli_command cli_validate = {
    .name = "validate",
    .args = "[options] FILE_OR_DIRECTORY... [options]",
    .synopsis = "Validate config files/directories",
    .help =
        "Reads configuration files as the agent would and tells whether it could start with "
        "them. Give the flags of the agent, too, if it has some: then both are judged together.",
    .flags = validate_flags,
    .values_size = sizeof(struct validate_values),
    .run = validate_run,
};
