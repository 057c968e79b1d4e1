/* follow status. */
#include <string.h>

#include "cli/follow/follow.h"
#include "cli/show.h"
#include "cli/table.h"

enum { HOSTS_SHOWN_MAX = 10 };

static void status_add_text(struct table *table, const char *label, const char *text)
{
    if (text[0] != '\0') {
        table_add_all(table, label, text);
    }
}

/* Returns the first @names, and how many of the @total it omits. */
static const char *status_names(struct cli_call *call, const json_t *names, long long total)
{
    struct buf *out = cli_buf(call);
    size_t shown = 0;
    for (; shown < json_array_size(names) && shown < HOSTS_SHOWN_MAX; shown++) {
        buf_printf(out, "%s%s", shown > 0 ? ", " : "", array_str(names, shown));
    }
    if (total > (long long)shown) {
        buf_printf(out, " and %lld more", total - (long long)shown);
    }
    return cli_string(out);
}

static void status_add_progress(struct cli_call *call, struct table *table, const json_t *status)
{
    const json_t *mirror = json_object_get(status, "Mirror");
    const json_t *hosts = json_object_get(status, "Hosts");
    const json_t *moving = json_object_get(hosts, "Moving");
    const long long moved = object_int(hosts, "Moved");
    const long long remaining = object_int(hosts, "Remaining");
    if (json_is_object(mirror)) {
        table_add_all(
            table, "Lag:", cli_sprintf(call, "%.1f s", (double)object_int(mirror, "LagMs") / 1000));
        table_add_all(table,
                      "Differences:", cli_sprintf(call, "%lld", object_int(mirror, "Differences")));
        table_add_all(table, "Higher index:",
                      object_bool(mirror, "ConsulIndexAhead") ? "Consul" : "Rollcall");
    }
    table_add_all(table,
                  "Hosts moved:", cli_sprintf(call, "%lld of %lld", moved, moved + remaining));
    status_add_text(table,
                    "Being moved:", status_names(call, moving, (long long)json_array_size(moving)));
    status_add_text(table, "Still on Consul:",
                    status_names(call, json_object_get(hosts, "RemainingNames"), remaining));
    status_add_text(table, "Consul agents without services:",
                    status_names(call, json_object_get(hosts, "WithoutServicesNames"),
                                 object_int(hosts, "WithoutServices")));
}

static const char *status_writer(const json_t *status)
{
    const char *writer = object_str(status, "Writer");
    if (strcmp(writer, "paused") == 0) {
        return "paused";
    }
    return strcmp(writer, "consul") == 0 ? "go to Consul" : "go to Rollcall";
}

/* The result may point into @other, which receives the step that another datacenter needs first. */
static const char *status_next_step(struct cli_call *call,
                                    const json_t *status,
                                    struct errmsg *other)
{
    const char *phase = object_str(status, "Phase");
    const json_t *hosts = json_object_get(status, "Hosts");
    if (strcmp(phase, "taken-over") == 0) {
        return follow_check_step(call, status, FOLLOW_STOP, other) != 0
                   ? other->text
                   : "rollcall follow stop, when you no longer need Consul";
    }
    if (strcmp(phase, "following") != 0) {
        return "";
    }
    if (object_str(hosts, "RemainingServer")[0] != '\0') {
        return "move the services of Consul's servers to Rollcall, and keep the servers running";
    }
    if (object_int(hosts, "Remaining") > 0) {
        return "rollcall follow move-host NODE";
    }
    if (follow_check_step(call, status, FOLLOW_TAKE_OVER, other) != 0) {
        return other->text;
    }
    return object_int(hosts, "WithoutServices") > 0
               ? "replace or stop the Consul agents without services, whose lookups would return "
                 "outdated data; then rollcall follow take-over -exec=COMMAND"
               : "rollcall follow take-over -exec=COMMAND";
}

static void status_write_text(struct cli_call *call, const json_t *status)
{
    struct buf *datacenters = cli_buf(call);
    struct errmsg other = {""};
    struct table table;
    table_init(&table, 2, 2);
    status_add_text(&table, "Phase:", object_str(status, "Phase"));
    if (strcmp(object_str(status, "Phase"), "off") != 0) {
        status_add_text(&table, "Since:", object_str(status, "Since"));
        status_add_text(&table, "Consul:", object_str(status, "Consul"));
        status_add_text(&table, "Writes:", status_writer(status));
        status_add_progress(call, &table, status);
        follow_list_datacenters(call, status, false, datacenters);
        status_add_text(&table, "Other datacenters:", cli_string(datacenters));
    }
    status_add_text(&table, "Last failure:", object_str(status, "Failure"));
    status_add_text(&table, "Error:", object_str(status, "Error"));
    status_add_text(&table, "Next step:", status_next_step(call, status, &other));
    table_print(&table, &call->out);
}

static int follow_status_run(struct cli_call *call)
{
    const struct follow_values *values = call->values;
    if (!cli_format_is_valid(values->format)) {
        return cli_error("Unknown format: %s (use pretty or json)", values->format);
    }
    cli_allow_stale_without_leader(call);
    struct cli_request *q = cli_get(call, FOLLOW_PATH);
    if (!cli_send(q, "Error reading the status of the migration")) {
        return 1;
    }
    struct errmsg e = {""};
    if (object_str(q->json, "Error")[0] == '\0' && follow_check_primary(call, q->json, &e) != 0) {
        object_set_str(q->json, "Error", e.text);
    }
    if (cli_format_is_json(values->format)) {
        buf_printf(&call->out, "%s\n", cli_encode(call, q->json, JSON_INDENT(4)));
    } else {
        status_write_text(call, q->json);
    }
    if (cli_flush(call) != 0) {
        return 1;
    }
    return object_str(q->json, "Error")[0] != '\0' ? FOLLOW_EXIT_NEEDS_ATTENTION : 0;
}

static const struct flag status_flags[] = {
    {"format", FLAG_STRING, FOLLOW_AT(format), "pretty|json",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

const struct cli_command cli_follow_status = {
    .name = "follow status",
    .synopsis = "Show the phase, lag and progress of the migration",
    .help =
        "Shows which cluster accepts writes, and which hosts have moved. Lag is the longest time "
        "that a recent change can have waited before both clusters had it. Differences counts the "
        "nodes and objects that the last comparison could not make equal.\n"
        "\n"
        "Exits with 2 if the lag exceeds 10 s or the leader reports an error, for example that it "
        "cannot reach Consul, or "
        "that Consul accepts writes after the take-over.",
    .example = "rollcall follow status",
    .flags = status_flags,
    .values_size = sizeof(struct follow_values),
    .api = CLI_AGENT_API,
    .run = follow_status_run,
};
