/* operator upgrade status, operator upgrade finalize. */
#include <string.h>

#include "cli/columns.h"
#include "cli/show.h"

/* Sends @q, and returns the status in its response. Returns NULL after it has printed @message. */
static const json_t *upgrade_send(struct cli_request *q, const char *message)
{
    if (cli_try(q) && cli_json(q) != NULL) {
        return q->json;
    }
    (void)cli_error("%s: %s", message, q->rc == 0 ? "the response is not JSON" : q->error.text);
    return NULL;
}

static void upgrade_add_summary(struct buf *out, const json_t *status)
{
    const bool is_finalized = object_bool(status, "Finalized");
    const bool can_roll_back = object_bool(status, "RollbackPossible");
    const char *release = object_str(status, "RollbackTo");
    const char *obstacle = object_str(status, "RollbackBlockedBy");
    const char *blocked_by = object_str(status, "BlockedBy");
    const char *delay = object_str(status, "AutoFinalize");
    struct table table;
    table_init(&table, 2, 2);
    if (!object_bool(status, "KnownLeader")) {
        table_add_all(
            &table, "Warning:", "this server has no leader, so it may have missed a finalization");
    }
    table_add_all(&table, "Finalized:", is_finalized ? "yes" : "no");
    table_add_str(&table, "Rollback:");
    if (obstacle[0] != '\0') {
        table_printf(&table, "blocked: %.240s", obstacle);
    } else if (can_roll_back && release[0] != '\0') {
        table_printf(&table, "possible, to %.64s", release);
    } else {
        table_add_str(&table, can_roll_back ? "possible" : "not possible");
    }
    table_add_str(&table, "Feature version:");
    table_printf(&table, "%lld active, %lld supported", object_int(status, "ActiveFeatureVersion"),
                 object_int(status, "SupportedFeatureVersion"));
    if (blocked_by[0] != '\0') {
        table_add_all(&table, "Finalization blocked:", blocked_by);
    }
    if (delay[0] != '\0') {
        table_add_str(&table, "Automatic finalization:");
        table_printf(&table,
                     strcmp(delay, "never") == 0 ? "%s"
                     : blocked_by[0] != '\0'     ? "in %.32s or later"
                                                 : "in %.32s",
                     delay);
    }
    table_print(&table, out);
}

/* Adds "unknown" for a value that is absent, empty or 0. */
static void cell_or_unknown(struct table *t, const json_t *value)
{
    if (json_string_length(value) > 0 || json_integer_value(value) != 0) {
        cell_value(t, value);
    } else {
        table_add_str(t, "unknown");
    }
}

static void cell_reachable(struct table *t, const json_t *value)
{
    table_add_str(t, json_is_true(value) ? "reachable" : "unreachable");
}

static void upgrade_add_servers(struct buf *out, const json_t *servers)
{
    static const struct column columns[] = {
        {"Server", "Name", cell_or_unknown, NO_WRAP},
        {"Address", "Address", cell_value, NO_WRAP},
        {"Release", "Release", cell_or_unknown, NO_WRAP},
        {"Feature version", "FeatureVersion", cell_or_unknown, NO_WRAP},
        {"Status", "Reachable", cell_reachable, NO_WRAP},
    };
    buf_add_char(out, '\n');
    columns_print(out, COLUMNS(columns), servers);
}

static void upgrade_add_status(struct buf *out, const json_t *status)
{
    static const struct column agent_columns[] = {
        {"Release", "Release", cell_or_unknown, NO_WRAP},
        {"Client agents", "Count", cell_or_unknown, NO_WRAP},
    };
    const json_t *agents = json_object_get(status, "ClientAgents");
    const json_t *features = json_object_get(status, "WaitingFeatures");
    upgrade_add_summary(out, status);
    upgrade_add_servers(out, json_object_get(status, "Servers"));
    if (json_array_size(agents) > 0) {
        buf_add_char(out, '\n');
        columns_print(out, COLUMNS(agent_columns), agents);
    }
    if (json_array_size(features) > 0) {
        buf_add_str(out, "\nFeatures that wait for `rollcall operator upgrade finalize`:\n");
    }
    struct table table;
    table_init(&table, 2, 1);
    for (size_t i = 0; i < json_array_size(features); i++) {
        table_add_all(&table, "-", array_str(features, i));
    }
    table_print(&table, out);
}

struct upgrade_values {
    const char *format;
};

static const struct flag upgrade_status_flags[] = {
    {"format", FLAG_STRING, offsetof(struct upgrade_values, format), "pretty|json",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int upgrade_status_run(struct cli_call *call)
{
    const struct upgrade_values *v = call->values;
    if (!cli_format_is_valid(v->format)) {
        return cli_error("-format: must be pretty or json, not \"%s\"", v->format);
    }
    const json_t *status = upgrade_send(cli_request(call, "GET", "/v1/operator/upgrade"),
                                        "Error reading the upgrade status");
    return status != NULL ? cli_show_json(call, v->format, status, upgrade_add_status) : 1;
}

const struct cli_command cli_operator_upgrade_status = {
    .name = "operator upgrade status",
    .synopsis = "Show the releases in the cluster, and whether a rollback is possible",
    .help =
        "Shows the release of each server, the number of client agents of each release, and "
        "whether the last upgrade is finalized. Until it is, the output also lists the features "
        "that are still off, and the time until the automatic finalization. Requires "
        "operator:read.",
    .example = "rollcall operator upgrade status",
    .flags = upgrade_status_flags,
    .values_size = sizeof(struct upgrade_values),
    .api = CLI_QUERY_API,
    .run = upgrade_status_run,
};

static int upgrade_finalize_run(struct cli_call *call)
{
    const json_t *status = upgrade_send(cli_request(call, "POST", "/v1/operator/upgrade/finalize"),
                                        "Error finalizing the upgrade");
    if (status == NULL) {
        return 1;
    }
    buf_printf(&call->out, "The upgrade is finalized. The cluster has feature version %lld.\n",
               object_int(status, "SupportedFeatureVersion"));
    const json_t *servers = json_object_get(status, "Servers");
    for (size_t i = 0; i < json_array_size(servers); i++) {
        if (!object_bool(json_array_get(servers, i), "Reachable")) {
            buf_add_str(&call->out,
                        "A server is unreachable, and must not return to the previous release:\n");
            upgrade_add_servers(&call->out, servers);
            break;
        }
    }
    return cli_flush(call);
}

const struct cli_command cli_operator_upgrade_finalize = {
    .name = "operator upgrade finalize",
    .synopsis = "Enable the features of this release, and end the rollback period",
    .help =
        "Finalizes an upgrade in one datacenter. This cannot be undone: afterwards, the previous "
        "release refuses the data directories of the servers and of the upgraded client agents. "
        "The command fails if a server is unreachable, runs an earlier release or has a nearly "
        "full disk. It succeeds if "
        "the upgrade is already finalized. Requires operator:write.",
    .example = "rollcall operator upgrade finalize",
    .api = CLI_QUERY_API,
    .run = upgrade_finalize_run,
};
