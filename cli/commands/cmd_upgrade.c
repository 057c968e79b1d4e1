/* operator upgrade status, operator upgrade finalize. */
#include <stdio.h>
#include <string.h>

#include "cli/request.h"
#include "cli/command.h"
#include "cli/input.h"
#include "cli/table.h"

/* Sends a request, and parses the status in its response. The caller releases *@status. */
static int upgrade_request(const struct cli_call *call,
                           const char *method,
                           const char *path,
                           json_t **status,
                           struct errmsg *e)
{
    struct http_answer response = {.status = 0};
    const int rc = http_call_ok(&call->client, method, path, SLICE_LIT(""), &response, e);
    if (rc != 0) {
        return response.status != 404
                   ? rc
                   : err_set(e, rc,
                             "the agent or its server runs Rollcall 0.1.0, which lacks this "
                             "command. Select an upgraded server with -http-addr");
    }
    *status = input_json(buf_slice(&response.body), NULL);
    buf_fini(&response.body);
    return *status != NULL ? 0 : err_set(e, E_PROTO, "the response is not JSON");
}

static void upgrade_add_row(struct table *table, const char *label, const char *value)
{
    table_add_str(table, label);
    table_add_str(table, value);
}

static void upgrade_add_summary(struct buf *out, const json_t *status)
{
    const bool is_finalized = json_is_true(json_object_get(status, "Finalized"));
    const bool can_roll_back = json_is_true(json_object_get(status, "RollbackPossible"));
    const char *release = object_str(status, "RollbackTo");
    const char *blocked_by = object_str(status, "BlockedBy");
    const char *delay = object_str(status, "AutoFinalize");
    char text[128];
    struct table table;
    table_init(&table, 2, 2);
    if (!json_is_true(json_object_get(status, "KnownLeader"))) {
        upgrade_add_row(
            &table, "Warning:", "this server has no leader, so it may have missed a finalization");
    }
    upgrade_add_row(&table, "Finalized:", is_finalized ? "yes" : "no");
    (void)snprintf(text, sizeof text, release[0] != '\0' ? "possible, to %.64s" : "possible",
                   release);
    upgrade_add_row(&table, "Rollback:", can_roll_back ? text : "not possible");
    (void)snprintf(text, sizeof text, "%lld active, %lld supported",
                   object_int(status, "ActiveFeatureVersion"),
                   object_int(status, "SupportedFeatureVersion"));
    upgrade_add_row(&table, "Feature version:", text);
    if (blocked_by[0] != '\0') {
        upgrade_add_row(&table, "Finalization blocked:", blocked_by);
    }
    if (delay[0] != '\0') {
        (void)snprintf(text, sizeof text, blocked_by[0] != '\0' ? "in %.32s or later" : "in %.32s",
                       delay);
        upgrade_add_row(&table,
                        "Automatic finalization:", strcmp(delay, "never") == 0 ? delay : text);
    }
    table_print(&table, out);
    table_fini(&table);
}

static const char *upgrade_or_unknown(const char *text)
{
    return text[0] != '\0' ? text : "unknown";
}

static void upgrade_add_number(struct table *table, long long number)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%lld", number);
    table_add_str(table, number != 0 ? text : "unknown");
}

static void upgrade_add_servers(struct buf *out, const json_t *servers)
{
    static const char *const columns[] = {"Server", "Address", "Release", "Feature version",
                                          "Status"};
    enum { COLUMNS = sizeof columns / sizeof columns[0] };
    struct table table;
    table_init(&table, COLUMNS, 2);
    for (size_t i = 0; i < COLUMNS; i++) {
        table_add_str(&table, columns[i]);
    }
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        table_add_str(&table, upgrade_or_unknown(object_str(server, "Name")));
        table_add_str(&table, object_str(server, "Address"));
        table_add_str(&table, upgrade_or_unknown(object_str(server, "Release")));
        upgrade_add_number(&table, object_int(server, "FeatureVersion"));
        table_add_str(&table, json_is_true(json_object_get(server, "Reachable")) ? "reachable"
                                                                                 : "unreachable");
    }
    buf_add_char(out, '\n');
    table_print(&table, out);
    table_fini(&table);
}

static void upgrade_add_agents(struct buf *out, const json_t *agents)
{
    struct table table;
    table_init(&table, 2, 2);
    upgrade_add_row(&table, "Release", "Client agents");
    for (size_t i = 0; i < json_array_size(agents); i++) {
        table_add_str(&table, upgrade_or_unknown(object_str(json_array_get(agents, i), "Release")));
        upgrade_add_number(&table, object_int(json_array_get(agents, i), "Count"));
    }
    if (json_array_size(agents) > 0) {
        buf_add_char(out, '\n');
        table_print(&table, out);
    }
    table_fini(&table);
}

static void upgrade_add_features(struct buf *out, const json_t *features)
{
    struct table table;
    table_init(&table, 2, 1);
    for (size_t i = 0; i < json_array_size(features); i++) {
        const char *text = json_string_value(json_array_get(features, i));
        upgrade_add_row(&table, "-", text != NULL ? text : "");
    }
    if (json_array_size(features) > 0) {
        buf_add_str(out, "\nFeatures that wait for `rollcall operator upgrade finalize`:\n");
        table_print(&table, out);
    }
    table_fini(&table);
}

static void upgrade_add_status(struct buf *out, const json_t *status)
{
    upgrade_add_summary(out, status);
    upgrade_add_servers(out, json_object_get(status, "Servers"));
    upgrade_add_agents(out, json_object_get(status, "ClientAgents"));
    upgrade_add_features(out, json_object_get(status, "WaitingFeatures"));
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
    const char *format = ((const struct upgrade_values *)call->values)->format;
    struct errmsg e;
    json_t *status = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (format != NULL && strcmp(format, "json") != 0 && strcmp(format, "pretty") != 0) {
        return cli_error("-format: must be pretty or json, not \"%s\"", format);
    }
    if (upgrade_request(call, "GET", "/v1/operator/upgrade", &status, &e) != 0) {
        return cli_error("Error reading the upgrade status: %s", e.text);
    }
    const int exit_status = answer_print(format, status, upgrade_add_status);
    json_decref(status);
    return exit_status;
}

const struct cli_command cli_operator_upgrade_status = {
    .name = "operator upgrade status",
    .args = "[options]",
    .synopsis = "Show the releases in the cluster, and whether a rollback is possible",
    .help =
        "Shows the release of each server, the number of client agents of each release, and "
        "whether the last upgrade is finalized. Until it is, the output also lists the features "
        "that are still off, and the time until the automatic finalization. Requires "
        "operator:read.",
    .example = "rollcall operator upgrade status",
    .flags = upgrade_status_flags,
    .values_size = sizeof(struct upgrade_values),
    .http = true,
    .query = true,
    .run = upgrade_status_run,
};

static int upgrade_finalize_run(struct cli_call *call)
{
    struct errmsg e;
    json_t *status = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (upgrade_request(call, "POST", "/v1/operator/upgrade/finalize", &status, &e) != 0) {
        return cli_error("Error finalizing the upgrade: %s", e.text);
    }
    struct buf out = BUF_INIT;
    buf_printf(&out, "The upgrade is finalized. The cluster has feature version %lld.\n",
               object_int(status, "SupportedFeatureVersion"));
    const json_t *servers = json_object_get(status, "Servers");
    for (size_t i = 0; i < json_array_size(servers); i++) {
        if (!json_is_true(json_object_get(json_array_get(servers, i), "Reachable"))) {
            buf_add_str(&out,
                        "A server is unreachable, and must not return to the previous release:\n");
            upgrade_add_servers(&out, servers);
            break;
        }
    }
    const int exit_status = cli_print(&out);
    buf_fini(&out);
    json_decref(status);
    return exit_status;
}

const struct cli_command cli_operator_upgrade_finalize = {
    .name = "operator upgrade finalize",
    .args = "[options]",
    .synopsis = "Enable the features of this release, and end the rollback period",
    .help =
        "Finalizes an upgrade in one datacenter. This cannot be undone: afterwards, the previous "
        "release refuses the data directories of the servers and of the upgraded client agents. "
        "The command fails if a server is unreachable, runs an earlier release or has a nearly "
        "full disk. It succeeds if "
        "the upgrade is already finalized. Requires operator:write.",
    .example = "rollcall operator upgrade finalize",
    .http = true,
    .query = true,
    .run = upgrade_finalize_run,
};
