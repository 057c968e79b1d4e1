/* rollcall history: lists the events of /v1/x/events. */
#include <string.h>

#include "cli/history_hint.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/timestamp.h"
#include "cli/table.h"
#include "cli/terminal.h"

enum { HISTORY_USUAL = 40 /* events, without -limit */ };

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

/* Describes an event of an older server, which sends no Summary. */
static void add_legacy_summary(struct buf *out, const json_t *e)
{
    const char *service = object_str(e, "Service");
    const char *to = object_str(e, "To");
    const bool is_flapping = strcmp(object_str(e, "Kind"), "flaps") == 0;
    if (*object_str(e, "Text") != '\0') {
        buf_add_str(out, object_str(e, "Text"));
    } else if (*service == '\0') {
        buf_printf(out, "node %s", object_str(e, "Node"));
    } else if (object_int(e, "Count") > 1 && !is_flapping) {
        buf_printf(out, "%lld instances of %s", object_int(e, "Count"), service);
    } else {
        buf_printf(out, "%s (%s)", service, object_str(e, "Instance"));
    }
    if (is_flapping) {
        buf_printf(out, " changed its status %lld times", object_int(e, "Count"));
    } else if (strcmp(object_str(e, "Kind"), "health") == 0) {
        if (strcmp(to, "away") == 0) {
            const struct slice reason = slice_str(object_str(e, "Why"));
            to = slice_starts(reason, SLICE_LIT("deregistered")) ? "deregistered" : "unreachable";
        }
        buf_printf(out, " -> %s", to);
    }
}

/* Adds the reason. For a loss of quorum it starts with the time at which the outage began. */
static void history_add_reason(struct table *t, const json_t *e)
{
    const char *why = object_str(e, "Why");
    struct buf text = BUF_INIT;
    char start[MOMENT_TYPED_MAX];
    if (json_is_true(json_object_get(e, "Undo"))) {
        buf_add_str(&text, *why == '\0' ? "undo" : "undo: ");
    } else if (json_array_size(json_object_get(e, "Missing")) > 0) {
        buf_printf(&text, "from %s, ", moment_text(object_str(e, "Start"), start));
    }
    buf_add_str(&text, why);
    table_add(t, buf_slice(&text));
    buf_fini(&text);
}

static void history_pretty(struct buf *out, const json_t *root)
{
    struct table t;
    table_init(&t, 4, 2);
    moment_add_title(&t, "Time");
    table_add_str(&t, "Event");
    table_add_str(&t, "Reason");
    table_add_str(&t, "By");
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *e = json_array_get(root, i);
        struct buf summary = BUF_INIT;
        buf_add_str(&summary, object_str(e, "Summary"));
        if (summary.len == 0) {
            add_legacy_summary(&summary, e);
        }
        moment_add(&t, object_str(e, "Time"));
        table_add(&t, buf_slice(&summary));
        history_add_reason(&t, e);
        answer_add_by(&t, e);
        buf_fini(&summary);
    }
    table_fit(&t, terminal_width(), 1U << 1 | 1U << 2 | 1U << 3);
    table_print(&t, out);
    table_fini(&t);
}

static int history_run(struct cli_call *call)
{
    const struct history_values *v = call->values;
    struct buf path = BUF_INIT;
    size_t n;
    const char *from = v->from;
    const char *to = v->to;
    char room[2][MOMENT_TYPED_MAX];
    if (call->n_args > 1) {
        return cli_usage_error(call, "Expected at most one service name");
    }
    if (!moment_typed("from", &from, room[0]) || !moment_typed("to", &to, room[1])) {
        return 1;
    }
    buf_add_str(&path, "/v1/x/events?");
    query_add(&path, "service", call->n_args == 1 ? call->args[0] : NULL);
    query_add(&path, "node", v->node);
    query_add(&path, "key", v->key);
    query_add(&path, "by", v->by);
    query_add(&path, "from", from);
    query_add(&path, "to", to);
    query_add(&path, "limit", v->limit);
    buf_add_char(&path, '\0');
    const int status = answer_show_list(&call->client, v->format, "changes",
                                        buf_ok(&path) ? path.p : "/", history_pretty, &n);
    answer_tell_more(n, v->limit, HISTORY_USUAL);
    if (n == 0) {
        absent_tell(&call->client, "service", call->n_args == 1 ? call->args[0] : NULL);
        absent_tell(&call->client, "node", v->node);
        absent_tell(&call->client, "key", v->key);
    }
    buf_fini(&path);
    return status;
}

const struct cli_command cli_history = {
    .name = "history",
    .args = "[options] [SERVICE]",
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
    .http = true,
    .query = true,
    .run = history_run,
};
