/* operator raft, operator autopilot: the cluster from the operator's side. */
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

#define AUTOPILOT_PATH "/v1/operator/autopilot/configuration"

/* ---- operator raft list-peers ---- */

/* How far @index is behind the leader's; "-" for the leader itself. */
static void add_trail(struct table *t, long long index, long long leader_index, bool leader)
{
    struct buf b = BUF_INIT;
    long long behind = leader_index - index;
    if (leader) {
        buf_add_str(&b, "-");
    } else {
        buf_printf(&b, "%lld commit%s", behind, behind == 1 ? "" : "s");
    }
    table_add(t, buf_slice(&b));
    buf_fini(&b);
}

static void operator_add_peer(struct table *t, const json_t *server, long long leader_index)
{
    struct buf b = BUF_INIT;
    bool leader = json_is_true(json_object_get(server, "Leader"));
    long long index = object_int(server, "LastIndex");
    table_add_str(t, object_str(server, "Node"));
    table_add_str(t, object_str(server, "ID"));
    table_add_str(t, object_str(server, "Address"));
    table_add_str(t, leader ? "leader" : "follower");
    table_add_str(t, json_is_true(json_object_get(server, "Voter")) ? "true" : "false");
    table_add_str(t, object_str(server, "ProtocolVersion"));
    buf_printf(&b, "%lld", index);
    table_add(t, buf_slice(&b));
    buf_fini(&b);
    add_trail(t, index, leader_index, leader);
}

static int list_peers_run(struct cli_call *call)
{
    static const char *const columns[] = {
        "Node",  "ID",           "Address",      "State",
        "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"};
    enum { COLUMNS = sizeof columns / sizeof columns[0] };
    struct errmsg e;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (answer_get(&call->client, "/v1/operator/raft/configuration", &root, &e) != 0) {
        return cli_error("Error getting peers: Failed to retrieve raft configuration: %s", e.text);
    }
    const json_t *servers = json_object_get(root, "Servers");
    const json_t *server;
    size_t i;
    long long leader_index = 0;
    struct table t;
    struct buf out = BUF_INIT;
    table_init(&t, COLUMNS, 2);
    for (i = 0; i < COLUMNS; i++) {
        table_add_str(&t, columns[i]);
    }
    json_array_foreach(servers, i, server)
    {
        /* What a server has the leader had before; a follower that is asked may hear of it late. */
        long long index = object_int(server, "LastIndex");
        leader_index = index > leader_index ? index : leader_index;
    }
    json_array_foreach(servers, i, server)
    {
        operator_add_peer(&t, server, leader_index);
    }
    table_print(&t, &out);
    int status = cli_print(&out);
    buf_fini(&out);
    table_fini(&t);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_raft_list_peers = {
    .name = "operator raft list-peers",
    .args = "[options]",
    .synopsis = "List the Raft peers",
    .help =
        "Lists the servers in the Raft configuration with their role, voting status and "
        "replication progress.",
    .example = "rollcall operator raft list-peers",
    .http = true,
    .query = true,
    .run = list_peers_run,
};

/* ---- operator raft remove-peer, transfer-leader ---- */

/* Ask with @method at @path, to which "?@key=@value" is added unless @value is NULL. */
static int operator_ask(const struct cli_call *call,
                        const char *method,
                        const char *path,
                        const char *key,
                        const char *value,
                        struct errmsg *e)
{
    struct http_answer a;
    struct buf target = BUF_INIT;
    buf_add_str(&target, path);
    if (value != NULL) {
        buf_printf(&target, "?%s=", key);
        http_escape_query(&target, slice_str(value));
    }
    buf_add_char(&target, '\0');
    int rc = !buf_ok(&target) ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
                              : http_call_ok(&call->client, method, target.p, slice_str(""), &a, e);
    buf_fini(&target);
    if (rc == 0) {
        buf_fini(&a.body);
    }
    return rc;
}

struct remove_values {
    const char *address;
    const char *id;
};

static const struct flag remove_flags[] = {
    {"address", FLAG_STRING, offsetof(struct remove_values, address), "ip:port",
     "Address of the server to remove."},
    {"id", FLAG_STRING, offsetof(struct remove_values, id), "id", "ID of the server to remove."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int remove_peer_run(struct cli_call *call)
{
    const struct remove_values *v = call->values;
    const char *address = v->address != NULL && *v->address != '\0' ? v->address : NULL;
    const char *id = v->id != NULL && *v->id != '\0' ? v->id : NULL;
    struct errmsg e;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (address == NULL && id == NULL) {
        return cli_error(
            "Error removing peer: an address or id is required for the peer to remove");
    }
    if (address != NULL && id != NULL) {
        return cli_error("Error removing peer: cannot give both an address and id");
    }
    const char *key = address != NULL ? "address" : "id";
    const char *value = address != NULL ? address : id;
    if (operator_ask(call, "DELETE", "/v1/operator/raft/peer", key, value, &e) != 0) {
        return cli_error("Error removing peer: %s", e.text);
    }
    struct buf out = BUF_INIT;
    buf_printf(&out, "Removed peer with %s \"%s\"\n", key, value);
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

const struct cli_command cli_operator_raft_remove_peer = {
    .name = "operator raft remove-peer",
    .args = "[options]",
    .synopsis = "Remove a Raft peer",
    .help =
        "Removes a permanently lost server from the Raft configuration. Do not use it for a server "
        "that is only temporarily down.",
    .example = "rollcall operator raft remove-peer -address=10.0.0.3:8300",
    .flags = remove_flags,
    .values_size = sizeof(struct remove_values),
    .http = true,
    .query = true,
    .run = remove_peer_run,
};

struct transfer_values {
    const char *id;
};

static const struct flag transfer_flags[] = {
    {"id", FLAG_STRING, offsetof(struct transfer_values, id), "id",
     "ID of the server that should become leader. By default, the leader chooses a voter."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int transfer_run(struct cli_call *call)
{
    const struct transfer_values *v = call->values;
    struct errmsg e;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (operator_ask(call, "POST", "/v1/operator/raft/transfer-leader", "id", v->id, &e) != 0) {
        return cli_error("Error transferring leadership: %s", e.text);
    }
    return cli_print_text("Success\n");
}

const struct cli_command cli_operator_raft_transfer_leader = {
    .name = "operator raft transfer-leader",
    .args = "[options]",
    .synopsis = "Transfer leadership to another voter",
    .help = "Makes another voter the leader of the cluster.",
    .example = "rollcall operator raft transfer-leader",
    .flags = transfer_flags,
    .values_size = sizeof(struct transfer_values),
    .http = true,
    .query = true,
    .run = transfer_run,
};

/* ---- operator autopilot get-config ---- */

static const struct {
    const char *key;
    enum { SETTING_BOOL, SETTING_NUMBER, SETTING_TEXT, SETTING_WORD } kind;
} settings[] = {
    {"CleanupDeadServers", SETTING_BOOL},      {"LastContactThreshold", SETTING_WORD},
    {"MaxTrailingLogs", SETTING_NUMBER},       {"MinQuorum", SETTING_NUMBER},
    {"ServerStabilizationTime", SETTING_WORD}, {"RedundancyZoneTag", SETTING_TEXT},
    {"DisableUpgradeMigration", SETTING_BOOL}, {"UpgradeVersionTag", SETTING_TEXT},
};
enum { SETTINGS = sizeof settings / sizeof settings[0] };

static int get_config_run(struct cli_call *call)
{
    struct errmsg e;
    struct buf out = BUF_INIT;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (answer_get(&call->client, AUTOPILOT_PATH, &root, &e) != 0) {
        return cli_error("Error querying Autopilot configuration: %s", e.text);
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        const char *key = settings[i].key;
        buf_printf(&out, "%s = ", key);
        switch (settings[i].kind) {
            case SETTING_BOOL:
                buf_add_str(&out, json_is_true(json_object_get(root, key)) ? "true" : "false");
                break;
            case SETTING_NUMBER:
                buf_printf(&out, "%lld", object_int(root, key));
                break;
            case SETTING_WORD:
                buf_add_str(&out, object_str(root, key));
                break;
            case SETTING_TEXT:
                buf_printf(&out, "\"%s\"", object_str(root, key));
                break;
        }
        buf_add_char(&out, '\n');
    }
    int status = cli_print(&out);
    buf_fini(&out);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_autopilot_get_config = {
    .name = "operator autopilot get-config",
    .args = "[options]",
    .synopsis = "Show the Autopilot settings",
    .help = "Prints the Autopilot settings, which apply to all servers of the cluster.",
    .example = "rollcall operator autopilot get-config",
    .http = true,
    .query = true,
    .run = get_config_run,
};

/* ---- operator autopilot set-config ---- */

struct set_values {
    const char *given[SETTINGS]; /* in the order of the settings; NULL: leave it */
};

#define SET_FLAG(name, i, value, help)                                                            \
    {                                                                                             \
        name, FLAG_STRING, offsetof(struct set_values, given) + (i) * sizeof(char *), value, help \
    }
static const struct flag set_config_flags[] = {
    {"cleanup-dead-servers", FLAG_BOOL_TEXT, offsetof(struct set_values, given[0]), NULL,
     "Remove failed servers automatically. Use -cleanup-dead-servers=false to keep them."},
    SET_FLAG("last-contact-threshold",
             1,
             "duration",
             "Maximum time without contact with the leader before a server is unhealthy."),
    SET_FLAG("max-trailing-logs",
             2,
             "number",
             "Maximum number of log entries that a server can lag before it is unhealthy."),
    SET_FLAG("min-quorum",
             3,
             "number",
             "Minimum number of voters to keep when failed servers are removed."),
    SET_FLAG("server-stabilization-time",
             4,
             "duration",
             "Time for which a new server must be healthy before it becomes a voter."),
    SET_FLAG("redundancy-zone-tag", 5, "key", "Stored for Consul compatibility; has no effect."),
    {"disable-upgrade-migration", FLAG_BOOL_TEXT, offsetof(struct set_values, given[6]), NULL,
     "Stored for Consul compatibility; has no effect."},
    SET_FLAG("upgrade-version-tag", 7, "key", "Stored for Consul compatibility; has no effect."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* The JSON value that @text stands for; NULL when it is none. */
static json_t *autopilot_value(size_t setting, const char *text)
{
    char *end;
    bool truth;
    switch (settings[setting].kind) {
        case SETTING_BOOL:
            return flags_parse_bool(text, &truth) == 0 ? json_boolean(truth) : NULL;
        case SETTING_NUMBER: {
            unsigned long long n = strtoull(text, &end, 10);
            bool good = *text >= '0' && *text <= '9' && *end == '\0' && n <= UINT32_MAX;
            return good ? json_integer((json_int_t)n) : NULL;
        }
        case SETTING_TEXT:
        case SETTING_WORD:
            break;
    }
    return json_string(text);
}

/* Write @root back, if nobody has changed it meanwhile. Returns the exit status. */
static int put_config(const struct cli_call *call, const json_t *root)
{
    struct errmsg e;
    struct buf path = BUF_INIT;
    struct http_answer a;
    char *body = json_dumps(root, JSON_COMPACT);
    buf_printf(&path, AUTOPILOT_PATH "?cas=%lld", object_int(root, "ModifyIndex"));
    buf_add_char(&path, '\0');
    int rc = body == NULL || !buf_ok(&path)
                 ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                 : http_call_ok(&call->client, "PUT", path.p, slice_str(body), &a, &e);
    free(body);
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Error setting Autopilot configuration: %s", e.text);
    }
    bool written = a.body.len >= 4 && memcmp(a.body.p, "true", 4) == 0;
    buf_fini(&a.body);
    return written ? cli_print_text("Configuration updated!\n")
                   : cli_error("Configuration could not be atomically updated, please try again");
}

static int set_config_run(struct cli_call *call)
{
    const struct set_values *v = call->values;
    struct errmsg e;
    json_t *root = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (answer_get(&call->client, AUTOPILOT_PATH, &root, &e) != 0) {
        return cli_error("Error querying Autopilot configuration: %s", e.text);
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        json_t *value = v->given[i] == NULL ? NULL : autopilot_value(i, v->given[i]);
        if (v->given[i] != NULL && json_object_set_new(root, settings[i].key, value) != 0) {
            json_decref(root);
            return cli_error("Invalid value '%s' for flag -%s", v->given[i],
                             set_config_flags[i].name);
        }
    }
    int status = put_config(call, root);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_autopilot_set_config = {
    .name = "operator autopilot set-config",
    .args = "[options]",
    .synopsis = "Change the Autopilot settings",
    .help = "Changes the given Autopilot settings. Other settings keep their values.",
    .example = "rollcall operator autopilot set-config -min-quorum=3",
    .flags = set_config_flags,
    .values_size = sizeof(struct set_values),
    .http = true,
    .run = set_config_run,
};

/* ---- operator autopilot state ---- */

struct state_values {
    const char *format;
};

static const struct flag state_flags[] = {
    {"format", FLAG_STRING, offsetof(struct state_values, format), "pretty|json",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *bool_text(const json_t *o, const char *key)
{
    return json_is_true(json_object_get(o, key)) ? "true" : "false";
}

static void operator_add_server(struct buf *out, const char *id, const json_t *s)
{
    buf_printf(out, "   %s\n", id);
    escape_line(out, "      Name:            %s", object_str(s, "Name"));
    buf_printf(out, "      Address:         %s\n", object_str(s, "Address"));
    buf_printf(out, "      Version:         %s\n", object_str(s, "Version"));
    buf_printf(out, "      Status:          %s\n", object_str(s, "Status"));
    buf_printf(out, "      Node Type:       %s\n", object_str(s, "NodeType"));
    buf_printf(out, "      Node Status:     %s\n", object_str(s, "NodeStatus"));
    buf_printf(out, "      Healthy:         %s\n", bool_text(s, "Healthy"));
    buf_printf(out, "      Last Contact:    %s\n", object_str(s, "LastContact"));
    buf_printf(out, "      Last Term:       %lld\n", object_int(s, "LastTerm"));
    buf_printf(out, "      Last Index:      %lld\n", object_int(s, "LastIndex"));
    const json_t *meta = json_object_get(s, "Meta");
    buf_add_str(out, json_object_size(meta) > 0 ? "      Meta\n" : "");
    const char *key;
    json_t *value;
    json_object_foreach((json_t *)(uintptr_t)meta, key, value)
    {
        escape_line(out, "         \"%s\": \"%s\"", key, object_str(meta, key));
    }
}

static void add_state(struct buf *out, const json_t *root)
{
    const json_t *servers = json_object_get(root, "Servers");
    const json_t *voter;
    size_t i;
    size_t n;
    buf_printf(out, "Healthy:                      %s\n", bool_text(root, "Healthy"));
    buf_printf(out, "Failure Tolerance:            %lld\n", object_int(root, "FailureTolerance"));
    buf_printf(out, "Optimistic Failure Tolerance: %lld\n",
               object_int(root, "OptimisticFailureTolerance"));
    buf_printf(out, "Leader:                       %s\nVoters:\n", object_str(root, "Leader"));
    json_array_foreach(json_object_get(root, "Voters"), i, voter)
    {
        buf_printf(out, "   %s\n", json_is_string(voter) ? json_string_value(voter) : "");
    }
    const char **ids = sorted_names(servers, &n);
    buf_add_str(out, "Servers:\n");
    for (i = 0; i < n; i++) {
        operator_add_server(out, ids[i], json_object_get(servers, ids[i]));
    }
    free(ids);
}

static int state_run(struct cli_call *call)
{
    const struct state_values *v = call->values;
    const char *format = v->format == NULL ? "pretty" : v->format;
    struct errmsg e;
    struct buf out = BUF_INIT;
    json_t *root = NULL;
    bool json = strcmp(format, "json") == 0;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (!json && strcmp(format, "pretty") != 0) {
        return cli_error("Unknown format: %s (use pretty or json)", format);
    }
    if (answer_get(&call->client, "/v1/operator/autopilot/state", &root, &e) != 0) {
        return cli_error("Error retrieving Autopilot state: %s", e.text);
    }
    if (json) {
        char *text = json_dumps(root, JSON_INDENT(4));
        buf_printf(&out, "%s\n", text == NULL ? "null" : text);
        free(text);
    } else {
        add_state(&out, root);
    }
    int status = cli_print(&out);
    buf_fini(&out);
    json_decref(root);
    return status;
}

const struct cli_command cli_operator_autopilot_state = {
    .name = "operator autopilot state",
    .args = "[options]",
    .synopsis = "Show the health of the servers",
    .help =
        "Prints the health and failure tolerance of the cluster, its leader and voters, and the "
        "state of each server.",
    .example = "rollcall operator autopilot state",
    .flags = state_flags,
    .values_size = sizeof(struct state_values),
    .http = true,
    .query = true,
    .run = state_run,
};
