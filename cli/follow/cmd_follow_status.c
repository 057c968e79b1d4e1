/* follow status. */
#include <stdlib.h>
#include <string.h>

#include "cli/follow/follow.h"

enum { HOSTS_SHOWN_MAX = 10 };

static void status_add_row(struct table *table, const char *label, struct buf *value)
{
    if (value->len > 0) {
        table_add_str(table, label);
        table_add(table, buf_slice(value));
    }
    buf_reset(value);
}

static void status_add_text(struct table *table, const char *label, const char *text)
{
    if (text[0] != '\0') {
        table_add_str(table, label);
        table_add_str(table, text);
    }
}

static void status_add_names(struct buf *out, const json_t *names, long long total)
{
    size_t shown = 0;
    for (; shown < json_array_size(names) && shown < HOSTS_SHOWN_MAX; shown++) {
        const char *name = json_string_value(json_array_get(names, shown));
        buf_printf(out, "%s%s", shown > 0 ? ", " : "", name != NULL ? name : "");
    }
    if (total > (long long)shown) {
        buf_printf(out, " and %lld more", total - (long long)shown);
    }
}

static void status_add_progress(struct table *table, const json_t *status)
{
    const json_t *mirror = json_object_get(status, "Mirror");
    const json_t *hosts = json_object_get(status, "Hosts");
    const json_t *moving = json_object_get(hosts, "Moving");
    const long long moved = object_int(hosts, "Moved");
    const long long remaining = object_int(hosts, "Remaining");
    struct buf value = BUF_INIT;
    if (json_is_object(mirror)) {
        buf_printf(&value, "%.1f s", (double)object_int(mirror, "LagMs") / 1000);
        status_add_row(table, "Lag:", &value);
        buf_printf(&value, "%lld", object_int(mirror, "Differences"));
        status_add_row(table, "Differences:", &value);
        status_add_text(
            table, "Higher index:",
            json_is_true(json_object_get(mirror, "ConsulIndexAhead")) ? "Consul" : "Rollcall");
    }
    buf_printf(&value, "%lld of %lld", moved, moved + remaining);
    status_add_row(table, "Hosts moved:", &value);
    status_add_names(&value, moving, (long long)json_array_size(moving));
    status_add_row(table, "Being moved:", &value);
    status_add_names(&value, json_object_get(hosts, "RemainingNames"), remaining);
    status_add_row(table, "Still on Consul:", &value);
    buf_fini(&value);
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
static const char *status_next_step(const struct http_client *client,
                                    const json_t *status,
                                    struct errmsg *other)
{
    const char *phase = object_str(status, "Phase");
    const json_t *hosts = json_object_get(status, "Hosts");
    if (strcmp(phase, "taken-over") == 0) {
        return follow_check_step(client, status, FOLLOW_STOP, other) != 0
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
    return follow_check_step(client, status, FOLLOW_TAKE_OVER, other) != 0
               ? other->text
               : "rollcall follow take-over -exec=COMMAND";
}

static void status_write_text(struct buf *out,
                              const struct http_client *client,
                              const json_t *status)
{
    struct buf datacenters = BUF_INIT;
    struct errmsg other = {""};
    struct table table;
    table_init(&table, 2, 2);
    status_add_text(&table, "Phase:", object_str(status, "Phase"));
    if (strcmp(object_str(status, "Phase"), "off") != 0) {
        status_add_text(&table, "Since:", object_str(status, "Since"));
        status_add_text(&table, "Consul:", object_str(status, "Consul"));
        status_add_text(&table, "Writes:", status_writer(status));
        status_add_progress(&table, status);
        follow_list_datacenters(client, status, false, &datacenters);
        status_add_row(&table, "Other datacenters:", &datacenters);
    }
    status_add_text(&table, "Last failure:", object_str(status, "Failure"));
    status_add_text(&table, "Error:", object_str(status, "Error"));
    status_add_text(&table, "Next step:", status_next_step(client, status, &other));
    table_print(&table, out);
    table_fini(&table);
    buf_fini(&datacenters);
}

static int follow_status_run(struct cli_call *call)
{
    const char *format = ((const struct follow_values *)call->values)->format;
    const bool as_json = format != NULL && strcmp(format, "json") == 0;
    struct errmsg e = {""};
    json_t *status = NULL;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (!as_json && format != NULL && strcmp(format, "pretty") != 0) {
        return cli_error("Unknown format: %s (use pretty or json)", format);
    }
    answer_allow_stale_without_leader(&call->client);
    if (answer_get(&call->client, FOLLOW_PATH, &status, &e) != 0) {
        return cli_error("Error reading the status of the migration: %s", e.text);
    }
    if (object_str(status, "Error")[0] == '\0' &&
        follow_check_primary(&call->client, status, &e) != 0) {
        (void)json_object_set_new(status, "Error", json_string(e.text)); /* it is valid UTF-8 */
    }
    struct buf out = BUF_INIT;
    if (as_json) {
        char *text = json_dumps(status, JSON_INDENT(4));
        out.failed = text == NULL;
        buf_printf(&out, "%s\n", text != NULL ? text : "");
        free(text);
    } else {
        status_write_text(&out, &call->client, status);
    }
    const bool needs_attention = object_str(status, "Error")[0] != '\0';
    const int exit_status = cli_print(&out);
    buf_fini(&out);
    json_decref(status);
    return exit_status == 0 && needs_attention ? FOLLOW_EXIT_NEEDS_ATTENTION : exit_status;
}

static const struct flag status_flags[] = {
    {"format", FLAG_STRING, FOLLOW_AT(format), "pretty|json",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

const struct cli_command cli_follow_status = {
    .name = "follow status",
    .args = "[options]",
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
    .http = true,
    .run = follow_status_run,
};
