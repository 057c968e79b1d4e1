/* operator raft and operator autopilot. */
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "cli/impact.h"
#include "cli/show.h"
#include "cli/table.h"

#define AUTOPILOT_PATH "/v1/operator/autopilot/configuration"

/* ---- operator raft list-peers ---- */

static const char *bool_text(const json_t *object, const char *key)
{
    return object_bool(object, key) ? "true" : "false";
}

static void operator_add_peer(struct table *t, const json_t *server, long long leader_index)
{
    const bool leader = object_bool(server, "Leader");
    const long long lag = leader_index - object_int(server, "LastIndex");
    table_add_all(t, object_str(server, "Node"), object_str(server, "ID"),
                  object_str(server, "Address"), leader ? "leader" : "follower",
                  bool_text(server, "Voter"), object_str(server, "ProtocolVersion"));
    table_printf(t, "%lld", leader ? leader_index : leader_index - lag);
    if (leader) {
        table_add_str(t, "-");
    } else {
        table_printf(t, "%lld commit%s", lag, lag == 1 ? "" : "s");
    }
}

static int list_peers_run(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/operator/raft/configuration");
    if (!cli_send(q, "Error getting peers: Failed to retrieve raft configuration")) {
        return 1;
    }
    const json_t *servers = json_object_get(q->json, "Servers");
    /* The leader has the highest index, but a follower may report an outdated value for it. */
    long long leader_index = 0;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        leader_index = MAX(leader_index, object_int(json_array_get(servers, i), "LastIndex"));
    }
    struct table t;
    table_init(&t, 8, 2);
    table_add_all(&t, "Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index",
                  "Trails Leader By");
    for (size_t i = 0; i < json_array_size(servers); i++) {
        operator_add_peer(&t, json_array_get(servers, i), leader_index);
    }
    table_print(&t, &call->out);
    return cli_flush(call);
}

const struct cli_command cli_operator_raft_list_peers = {
    .name = "operator raft list-peers",
    .synopsis = "List the Raft peers",
    .help =
        "Lists the servers in the Raft configuration with their role, voting status and "
        "replication progress.",
    .example = "rollcall operator raft list-peers",
    .api = CLI_QUERY_API,
    .run = list_peers_run,
};

/* ---- operator raft remove-peer, transfer-leader ---- */

struct remove_values {
    const char *address;
    const char *id;
    bool force;
};

static const struct flag remove_flags[] = {
    {"address", FLAG_STRING, offsetof(struct remove_values, address), "ip:port",
     "Address of the server to remove."},
    {"force", FLAG_BOOL, offsetof(struct remove_values, force), NULL,
     "Remove the server even if the remaining servers would have no quorum."},
    {"id", FLAG_STRING, offsetof(struct remove_values, id), "id", "ID of the server to remove."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int remove_peer_run(struct cli_call *call)
{
    const struct remove_values *v = call->values;
    const char *address = v->address != NULL && *v->address != '\0' ? v->address : NULL;
    const char *id = v->id != NULL && *v->id != '\0' ? v->id : NULL;
    if (address == NULL && id == NULL) {
        return cli_error(
            "Error removing peer: an address or id is required for the peer to remove");
    }
    if (address != NULL && id != NULL) {
        return cli_error("Error removing peer: cannot give both an address and id");
    }
    const char *key = address != NULL ? "address" : "id";
    const char *value = address != NULL ? address : id;
    impact_show_removal(call, value);
    struct cli_request *q = cli_request(call, "DELETE", "/v1/operator/raft/peer");
    cli_param_if(q, v->force, "force");
    cli_param(q, key, value);
    if (!cli_send(q, "Error removing peer")) {
        return 1;
    }
    return cli_println("Removed peer with %s \"%s\"", key, value);
}

const struct cli_command cli_operator_raft_remove_peer = {
    .name = "operator raft remove-peer",
    .synopsis = "Remove a Raft peer",
    .help =
        "Removes a permanently lost server from the Raft configuration. Do not use it for a server "
        "that is only temporarily down. The command first names the backups on the server's host. "
        "The removal is refused if it would end the quorum.",
    .example = "rollcall operator raft remove-peer -address=10.0.0.3:8300",
    .flags = remove_flags,
    .values_size = sizeof(struct remove_values),
    .api = CLI_QUERY_API,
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
    struct cli_request *q = cli_request(call, "POST", "/v1/operator/raft/transfer-leader");
    cli_param(q, "id", v->id);
    return cli_send(q, "Error transferring leadership") ? cli_println("Success") : 1;
}

const struct cli_command cli_operator_raft_transfer_leader = {
    .name = "operator raft transfer-leader",
    .synopsis = "Transfer leadership to another voter",
    .help = "Makes another voter the leader of the cluster.",
    .example = "rollcall operator raft transfer-leader",
    .flags = transfer_flags,
    .values_size = sizeof(struct transfer_values),
    .api = CLI_QUERY_API,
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
    struct cli_request *q = cli_get(call, AUTOPILOT_PATH);
    if (!cli_send(q, "Error querying Autopilot configuration")) {
        return 1;
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        const char *key = settings[i].key;
        switch (settings[i].kind) {
            case SETTING_BOOL:
                buf_printf(&call->out, "%s = %s\n", key, bool_text(q->json, key));
                break;
            case SETTING_NUMBER:
                buf_printf(&call->out, "%s = %lld\n", key, object_int(q->json, key));
                break;
            case SETTING_WORD:
                buf_printf(&call->out, "%s = %s\n", key, object_str(q->json, key));
                break;
            case SETTING_TEXT:
                buf_printf(&call->out, "%s = \"%s\"\n", key, object_str(q->json, key));
                break;
        }
    }
    return cli_flush(call);
}

const struct cli_command cli_operator_autopilot_get_config = {
    .name = "operator autopilot get-config",
    .synopsis = "Show the Autopilot settings",
    .help = "Prints the Autopilot settings, which apply to all servers of the cluster.",
    .example = "rollcall operator autopilot get-config",
    .api = CLI_QUERY_API,
    .run = get_config_run,
};

/* ---- operator autopilot set-config ---- */

struct set_values {
    const char *given[SETTINGS]; /* in the order of the settings; NULL keeps the value */
};

#define SET_FLAG(name, i, value, help) \
    {name, FLAG_STRING, offsetof(struct set_values, given) + (i) * sizeof(char *), value, help}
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

/* Converts @text to the JSON value of @setting. Returns NULL if it is invalid. */
static json_t *autopilot_value(size_t setting, const char *text)
{
    uint64_t n;
    bool truth;
    switch (settings[setting].kind) {
        case SETTING_BOOL:
            return flags_parse_bool(text, &truth) == 0 ? json_boolean(truth) : NULL;
        case SETTING_NUMBER:
            return slice_to_u64(slice_str(text), UINT32_MAX, &n) ? json_integer((json_int_t)n)
                                                                 : NULL;
        case SETTING_TEXT:
        case SETTING_WORD:
            break;
    }
    return json_string(text);
}

static int set_config_run(struct cli_call *call)
{
    const struct set_values *v = call->values;
    struct cli_request *current = cli_get(call, AUTOPILOT_PATH);
    call->write_rules = "operator = \"write\"";
    if (!cli_send(current, "Error querying Autopilot configuration")) {
        return 1;
    }
    for (size_t i = 0; i < SETTINGS; i++) {
        if (v->given[i] != NULL && json_object_set_new(current->json, settings[i].key,
                                                       autopilot_value(i, v->given[i])) != 0) {
            return cli_error("Invalid value '%s' for flag -%s", v->given[i],
                             set_config_flags[i].name);
        }
    }
    struct cli_request *q = cli_request(call, "PUT", AUTOPILOT_PATH);
    cli_param_u64(q, "cas", (uint64_t)object_int(current->json, "ModifyIndex"));
    q->body = slice_str(cli_encode(call, current->json, JSON_COMPACT));
    if (!cli_send(q, "Error setting Autopilot configuration")) {
        return 1;
    }
    return cli_response_is_true(q)
               ? cli_println("Configuration updated!")
               : cli_error("Configuration could not be atomically updated, please try again");
}

const struct cli_command cli_operator_autopilot_set_config = {
    .name = "operator autopilot set-config",
    .synopsis = "Change the Autopilot settings",
    .help = "Changes the given Autopilot settings. Other settings keep their values.",
    .example = "rollcall operator autopilot set-config -min-quorum=3",
    .flags = set_config_flags,
    .values_size = sizeof(struct set_values),
    .api = CLI_AGENT_API,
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
    json_t *meta = json_object_get(s, "Meta");
    buf_add_str(out, json_object_size(meta) > 0 ? "      Meta\n" : "");
    const char *key;
    json_t *value;
    json_object_foreach(meta, key, value)
    {
        escape_line(out, "         \"%s\": \"%s\"", key, object_str(meta, key));
    }
}

static void add_state(struct buf *out, const json_t *root)
{
    const json_t *servers = json_object_get(root, "Servers");
    size_t n;
    buf_printf(out, "Healthy:                      %s\n", bool_text(root, "Healthy"));
    buf_printf(out, "Failure Tolerance:            %lld\n", object_int(root, "FailureTolerance"));
    buf_printf(out, "Optimistic Failure Tolerance: %lld\n",
               object_int(root, "OptimisticFailureTolerance"));
    buf_printf(out, "Leader:                       %s\nVoters:\n", object_str(root, "Leader"));
    const json_t *voters = json_object_get(root, "Voters");
    for (size_t i = 0; i < json_array_size(voters); i++) {
        buf_printf(out, "   %s\n", array_str(voters, i));
    }
    const char **ids = sorted_names(servers, &n);
    buf_add_str(out, "Servers:\n");
    for (size_t i = 0; i < n; i++) {
        operator_add_server(out, ids[i], json_object_get(servers, ids[i]));
    }
    free(ids);
}

static int state_run(struct cli_call *call)
{
    const struct state_values *v = call->values;
    if (!cli_format_is_valid(v->format)) {
        return cli_error("Unknown format: %s (use pretty or json)", v->format);
    }
    struct cli_request *q = cli_get(call, "/v1/operator/autopilot/state");
    if (!cli_send(q, "Error retrieving Autopilot state")) {
        return 1;
    }
    return cli_show_json(call, v->format, q->json, add_state);
}

const struct cli_command cli_operator_autopilot_state = {
    .name = "operator autopilot state",
    .synopsis = "Show the health of the servers",
    .help =
        "Prints the health and failure tolerance of the cluster, its leader and voters, and the "
        "state of each server.",
    .example = "rollcall operator autopilot state",
    .flags = state_flags,
    .values_size = sizeof(struct state_values),
    .api = CLI_QUERY_API,
    .run = state_run,
};
