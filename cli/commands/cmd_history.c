/* rollcall history: lists the events of /v1/x/events. */
#include <string.h>

#include "base/date.h"
#include "base/duration.h"
#include "cli/columns.h"
#include "cli/history_hint.h"
#include "cli/show.h"
#include "cli/timestamp.h"

enum { HISTORY_DEFAULT_LIMIT = 40 /* events, without -limit */ };

struct history_values {
    const char *node, *key, *by, *from, *to, *limit, *format;
};

#define ROW(flag, member, value, help) \
    {flag, FLAG_STRING, offsetof(struct history_values, member), value, help}

static const struct flag history_flags[] = {
    ROW("by",
        by,
        "author",
        "Show only changes made by this token (name or accessor ID) or client address."),
    ROW("format", format, "{pretty|json}", "Output format: pretty (default) or json."),
    ROW("from",
        from,
        "time",
        "Start of the time range: a time such as 14:03, or an offset such as -2h."),
    ROW("key", key, "prefix", "Show changes to KV keys with this prefix."),
    ROW("limit", limit, "number", "Maximum number of events. The default is 40."),
    ROW("node", node, "name", "Show only events on this node."),
    ROW("to", to, "time", "End of the time range, in the same format as -from."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Appends the time span of merged changes, from one second. A flapping event already has it. */
static void add_time_span(struct buf *out, const json_t *e)
{
    const int64_t second_ns = 1000000000;
    int64_t first_ns;
    int64_t last_ns;
    if (strcmp(object_str(e, "Kind"), "flaps") != 0 &&
        date_parse(slice_str(object_str(e, "First")), &first_ns) == 0 &&
        date_parse(slice_str(object_str(e, "Time")), &last_ns) == 0 &&
        last_ns - first_ns >= second_ns) {
        buf_add_str(out, out->len > 0 ? " (over " : "(over ");
        duration_format(out, (last_ns - first_ns) / second_ns * second_ns);
        buf_add_str(out, ")");
    }
}

/* Adds the reason. For a loss of quorum it starts with the time at which the outage began. */
static void cell_event_reason(struct table *t, const json_t *e)
{
    const char *why = object_str(e, "Why");
    struct buf text = BUF_INIT;
    char start[TIMESTAMP_SIZE];
    if (object_bool(e, "Undo")) {
        buf_add_str(&text, *why == '\0' ? "undo" : "undo: ");
    } else if (json_array_size(json_object_get(e, "Missing")) > 0) {
        buf_printf(&text, "from %s, ", timestamp_format(object_str(e, "Start"), start));
    }
    buf_add_str(&text, why);
    add_time_span(&text, e);
    table_take(t, &text);
}

static void history_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Time", "Time", cell_time, NO_WRAP},
        {"Event", "Summary", cell_value, WRAP},
        {"Reason", NULL, cell_event_reason, WRAP},
        {"By", NULL, cell_author, WRAP},
    };
    columns_print(out, COLUMNS(columns), root);
}

static int history_run(struct cli_call *call)
{
    struct history_values *v = call->values;
    if (!timestamp_convert_flag(call, "from", &v->from) ||
        !timestamp_convert_flag(call, "to", &v->to)) {
        return 1;
    }
    struct cli_request *q = cli_get(call, "/v1/x/events?");
    cli_param(q, "service", cli_arg(call, 0));
    cli_param(q, "node", v->node);
    cli_param(q, "key", v->key);
    cli_param(q, "by", v->by);
    cli_param(q, "from", v->from);
    cli_param(q, "to", v->to);
    cli_param(q, "limit", v->limit);
    if (cli_show_list(q, v->format, "changes", history_pretty) != 0) {
        return 1;
    }
    history_hint_limit(q, v->limit, HISTORY_DEFAULT_LIMIT);
    history_hint_name(q, "service", cli_arg(call, 0));
    history_hint_name(q, "node", v->node);
    history_hint_name(q, "key", v->key);
    return 0;
}

const struct cli_command cli_history = {
    .name = "history",
    .args = "[options] [SERVICE]",
    .max_args = 1,
    .args_error = "Expected at most one service name",
    .synopsis = "List recent changes with their causes and authors",
    .help =
        "Lists events from the history, newest first: health changes and their causes, "
        "registrations, deregistrations, maintenance, KV changes, leader changes, losses of "
        "quorum and snapshot restores. Related changes, such as the keys of a recursive delete, "
        "are one entry. If your token can read ACLs, the list includes ACL changes. With SERVICE, "
        "it is limited to that service.",
    .example =
        "rollcall history\n"
        "# One service in the last two hours\n"
        "rollcall history -from=-2h web\n"
        "# KV changes by the token named alice\n"
        "rollcall history -key=app/ -by=alice",
    .flags = history_flags,
    .values_size = sizeof(struct history_values),
    .api = CLI_QUERY_API,
    .run = history_run,
};
