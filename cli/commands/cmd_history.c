/* history: what happened, and who did it. */
#include <string.h>

#include "base/date.h"
#include "base/duration.h"
#include "cli/absent.h"
#include "cli/api_call.h"
#include "cli/command.h"
#include "cli/moment.h"
#include "cli/table.h"
#include "cli/terminal.h"

#define SECOND_NS INT64_C(1000000000)

enum { HISTORY_USUAL = 40 /* events, without -limit */ };

struct history_values {
    const char *node, *key, *by, *from, *to, *limit, *format;
};

#define ROW(flag, member, value, help)                                          \
    {                                                                           \
        flag, FLAG_STRING, offsetof(struct history_values, member), value, help \
    }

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

/* Whom it is about: "web (web-1)", "3 instances of web", a node. */
static void history_add_subject(struct buf *out, const json_t *e)
{
    const char *service = answer_str(e, "Service");
    const char *instance = answer_str(e, "Instance");
    const long long count = answer_int(e, "Count");
    if (*service == '\0') {
        buf_printf(out, "node %s", answer_str(e, "Node"));
    } else if (count > 1 && strcmp(answer_str(e, "Kind"), "flaps") != 0) {
        buf_printf(out, "%lld instances of %s", count, service);
    } else {
        buf_printf(out, strcmp(service, instance) == 0 ? "%s" : "%s (%s)", service, instance);
    }
}

/* It is well again; an odd number of changes begins within a failure. */
static void history_add_flaps(struct buf *out, const json_t *e)
{
    const long long count = answer_int(e, "Count");
    int64_t from_ns = 0;
    int64_t to_ns = 0;
    (void)date_parse(slice_str(answer_str(e, "First")), &from_ns); /* they are the server's */
    (void)date_parse(slice_str(answer_str(e, "Time")), &to_ns);
    if (count > 2) {
        buf_printf(out, " failed %lld times within ", (count + 1) / 2);
    } else {
        buf_add_str(out, " failed for ");
    }
    duration_format(out, (to_ns - from_ns) / SECOND_NS * SECOND_NS);
}

/* The API reports both a deregistered instance and an unreachable node as "away". */
static const char *history_new_status(const json_t *e)
{
    const char *to = answer_str(e, "To");
    if (strcmp(to, "away") != 0) {
        return to;
    }
    return slice_starts(slice_str(answer_str(e, "Why")), SLICE_LIT("deregistered")) ? "deregistered"
                                                                                    : "unreachable";
}

static void history_add_what(struct buf *out, const json_t *e)
{
    const char *kind = answer_str(e, "Kind");
    if (strcmp(kind, "note") == 0) {
        buf_add_str(out, answer_str(e, "Text"));
        return;
    }
    history_add_subject(out, e);
    if (strcmp(kind, "flaps") == 0) {
        history_add_flaps(out, e);
    } else if (strcmp(kind, "version") != 0) {
        const char *from = answer_str(e, "From");
        const bool plural = *answer_str(e, "Service") != '\0' && answer_int(e, "Count") > 1;
        if (*from != '\0') {
            buf_printf(out, " %s ->", strcmp(from, "away") == 0 ? "unavailable" : from);
        } else {
            buf_add_str(out, plural ? " are" : " is");
        }
        buf_printf(out, " %s", history_new_status(e));
    }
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
        struct buf what = BUF_INIT;
        history_add_what(&what, e);
        moment_add(&t, answer_str(e, "Time"));
        table_add(&t, buf_slice(&what));
        table_add_str(&t, answer_str(e, "Why"));
        answer_add_by(&t, e);
        buf_fini(&what);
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
        return cli_misuse(call, "Expected at most one service name");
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
        "registrations, deregistrations, maintenance, and KV changes that have a note. If your "
        "token can read ACLs, the list includes ACL changes. With SERVICE, it is limited to that "
        "service.",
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
