/* status: lists the unhealthy services, and the present and coming problems of the cluster. */
#include "base/clock.h"
#include "base/date.h"
#include "base/escape.h"
#include "base/log/conditions.h"
#include "cli/service_table.h"
#include "cli/show.h"
#include "cli/terminal.h"

enum { SHOWN_PER_CONDITION = 3, EXIT_PROBLEMS = 1, EXIT_UNKNOWN = 2 };

struct status_values {
    bool all;
    const char *format;
};

static const struct flag status_flags[] = {
    {"all", FLAG_BOOL, offsetof(struct status_values, all), NULL,
     "List every problem, instead of the first three of each condition."},
    {"format", FLAG_STRING, offsetof(struct status_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void status_add_problem(struct buf *out, const json_t *problem)
{
    const char *node = object_str(problem, "Node");
    int64_t since_ns = clock_wall_ns();
    (void)date_parse(slice_str(object_str(problem, "Since")), &since_ns); /* else it is new */
    const long long minutes = (clock_wall_ns() / 1000000000 - since_ns / 1000000000) / 60;
    buf_add_str(out, "  ");
    escape_add(out, slice_str(node), ESCAPE_FIELD);
    buf_add_str(out, node[0] != '\0' ? ": " : "");
    escape_add(out, slice_str(object_str(problem, "Cause")), ESCAPE_FIELD);
    if (minutes >= 48 * 60) {
        buf_printf(out, " (for %lld days)", minutes / 60 / 24);
    } else if (minutes >= 120) {
        buf_printf(out, " (for %lld h)", minutes / 60);
    } else if (minutes > 0) {
        buf_printf(out, " (for %lld min)", minutes);
    }
    buf_add_char(out, '\n');
}

static bool status_is_cut(const json_t *root, const char *condition)
{
    const json_t *cut = json_object_get(root, "CutConditions");
    for (size_t i = 0; i < json_array_size(cut); i++) {
        if (strcmp(array_str(cut, i), condition) == 0) {
            return true;
        }
    }
    return false;
}

/* Appends the problems of one condition, which begin at @first. Returns the next position. */
static size_t status_add_condition(struct buf *out, const json_t *root, size_t first, bool all)
{
    const json_t *problems = json_object_get(root, "Problems");
    const json_t *head = json_array_get(problems, first);
    const char *condition = object_str(head, "Condition");
    bool is_unsafe = false;
    size_t end = first;
    while (strcmp(object_str(json_array_get(problems, end), "Condition"), condition) == 0 &&
           end < json_array_size(problems)) {
        is_unsafe |= object_bool(json_array_get(problems, end++), "UnsafeToRestart");
    }
    escape_line(out, "%s: %s%s", object_str(head, "Severity"), condition,
                is_unsafe ? " (do not restart a server)" : "");
    for (size_t i = first; i < end && (all || i - first < SHOWN_PER_CONDITION); i++) {
        status_add_problem(out, json_array_get(problems, i));
    }
    if (!all && end - first > SHOWN_PER_CONDITION) {
        buf_printf(out, "  and %zu more, which -all lists\n", end - first - SHOWN_PER_CONDITION);
    }
    if (status_is_cut(root, condition)) {
        buf_add_str(out, "  and further ones, which appear when these are fixed\n");
    }
    escape_line(out, "  Next step: %s", object_str(head, "NextStep"));
    return end;
}

/* Adds the unhealthy services to @root, as Services and ServicesTotal. The problems of the cluster
 * need no leader, so this request accepts stale data, and its failure is only a warning. */
static void status_read_services(struct cli_call *call, json_t *root)
{
    call->client.stale = true;
    struct cli_request *q = cli_get(call, "/v1/x/overview?");
    cli_param_if(q, true, "immediate");
    if (cli_send(q, "Warning: unhealthy services are not listed")) {
        /* Without memory, the members are absent. */
        (void)json_object_set(root, "Services", json_object_get(q->json, "Needs"));
        (void)json_object_set(root, "ServicesTotal", json_object_get(q->json, "NeedsTotal"));
    }
}

/* Appends the table of the services that are unavailable, or of the other unhealthy ones. */
static void status_add_services(struct buf *out, const json_t *root, bool unavailable)
{
    const json_t *services = json_object_get(root, "Services");
    json_t *rows = json_array();
    for (size_t i = 0; i < json_array_size(services); i++) {
        json_t *service = json_array_get(services, i);
        const bool has_none = object_bool(service, "Unavailable") ||
                              (object_int(service, "Healthy") == 0 &&
                               strcmp(object_str(service, "State"), "critical") == 0);
        if (has_none == unavailable) {
            (void)json_array_append(rows, service); /* without memory, the table is shorter */
        }
    }
    if (json_array_size(rows) > 0) {
        buf_printf(out, "%s%s:\n", out->len > 0 ? "\n" : "",
                   unavailable ? "Services without a usable instance" : "Degraded services");
        service_table_add(out, rows);
    }
    json_decref(rows);
}

static void status_add_text(struct buf *out, const json_t *root, bool all)
{
    const long long listed = (long long)json_array_size(json_object_get(root, "Services"));
    status_add_services(out, root, true);
    status_add_services(out, root, false);
    if (object_int(root, "ServicesTotal") > listed) {
        buf_printf(out, "... and %lld more, which the console lists\n",
                   object_int(root, "ServicesTotal") - listed);
    }
    buf_add_str(out, listed > 0 ? "Next step: Run `rollcall explain SERVICE`.\n" : "");
    for (size_t at = 0; at < json_array_size(json_object_get(root, "Problems"));) {
        buf_add_str(out, out->len > 0 ? "\n" : "");
        at = status_add_condition(out, root, at, all);
    }
    /* A scheduled job then prints nothing while the cluster is healthy. */
    if (out->len == 0 && !object_bool(root, "FilteredByACLs") &&
        json_object_get(root, "Services") != NULL && terminal_width() > 0) {
        buf_add_str(out, "No problems.\n");
    }
}

/* Prints on standard error why the list may be incomplete. */
static void status_report_gaps(struct cli_call *call, const json_t *root)
{
    const json_t *unchecked = json_object_get(root, "UncheckedServers");
    if (json_array_size(unchecked) > 0) {
        struct buf *names = cli_buf(call);
        array_join(names, unchecked, ", ");
        (void)cli_error(
            "Warning: these servers have not reported their own problems and those of their client "
            "agents: %s. Run this command on each of them.",
            cli_string(names));
    }
    if (object_bool(root, "FilteredByACLs")) {
        (void)cli_error(
            "Some problems are hidden, because the token is not allowed to read them. It needs "
            "operator:read, and read access to all nodes, all services and the keys below "
            "rollcall/kubernetes/.");
    }
}

/* Returns the Reason of the 503 response of @endpoint, which needs no token, or NULL. */
static const char *status_public_reason(struct cli_call *call, const char *endpoint)
{
    struct cli_request *q = cli_request(call, "GET", "/v1/status/%s", endpoint);
    cli_param_if(q, strcmp(endpoint, "ready") == 0, "leader");
    q->any_status = true;
    const char *reason =
        cli_try(q) && q->response.status == 503 ? object_str(cli_json(q), "Reason") : "";
    return reason[0] != '\0' ? reason : NULL;
}

/* Returns a response of /v1/x/status that has only the given problem. */
static json_t *status_of_one_problem(struct cli_call *call,
                                     enum condition condition,
                                     const char *cause,
                                     const char *next_step)
{
    const struct condition_row *row = &conditions[condition];
    struct buf *since = cli_buf(call);
    date_format(since, clock_wall_ns());
    return json_pack("{ss s[{ss ss ss ss ss ss ss sb}] s[] s[] sb}", "Server", "", "Problems",
                     "Condition", row->name, "Severity", severity_names[row->severity], "Node", "",
                     "Subject", "", "Cause", cause, "NextStep", next_step, "Since",
                     cli_string(since), "UnsafeToRestart", (row->flags & UNSAFE_RESTART) != 0,
                     "CutConditions", "UncheckedServers", "FilteredByACLs", false);
}

/* Returns the problem that has made the request @failed fail, or NULL. A server without a leader
 * may be unable to check the token, and a client agent without a server cannot forward the request.
 * Only a server can give the reason why the cluster is not settled. */
static json_t *status_without_access(struct cli_call *call, const struct cli_request *failed)
{
    const unsigned status = (unsigned)failed->response.status;
    if ((status < 500 && status != 403) || failed->client.datacenter != NULL) {
        return NULL;
    }
    struct buf *cause = cli_buf(call);
    const char *reason = status_public_reason(call, "settled");
    if (reason != NULL && slice_starts(slice_str(reason), SLICE_LIT("No cluster leader"))) {
        buf_printf(cause, "%s. %s", reason,
                   status == 403 ? "Details need a token with operator:read. A new cluster has "
                                   "none until it has a leader and `rollcall acl bootstrap` has run"
                                 : "Details need a token, which this server cannot check yet");
        return status_of_one_problem(
            call, CONDITION_NO_LEADER, cli_string(cause),
            "Read the last `No cluster leader` line in this server's log, which says what it is "
            "waiting for. Run `rollcall status` on the other servers too.");
    }
    const bool may_be_agent = reason == NULL && status != 403;
    reason = may_be_agent ? status_public_reason(call, "ready") : NULL;
    if (reason == NULL) {
        return NULL;
    }
    buf_printf(cause, "The agent cannot reach the servers, and its results may be out of date: %s",
               reason);
    return status_of_one_problem(call, CONDITION_AGENT_DISCONNECTED, cli_string(cause),
                                 conditions[CONDITION_AGENT_DISCONNECTED].next_step);
}

/* Returns true if the operator must act or wait. A notice alone needs neither. */
static bool status_needs_attention(const json_t *root)
{
    const json_t *problems = json_object_get(root, "Problems");
    for (size_t i = 0; i < json_array_size(problems); i++) {
        const json_t *problem = json_array_get(problems, i);
        if (strcmp(object_str(problem, "Severity"), severity_names[SEVERITY_NOTICE]) != 0 ||
            object_bool(problem, "UnsafeToRestart")) {
            return true;
        }
    }
    return object_bool(root, "FilteredByACLs");
}

static int status_show(struct cli_call *call, const json_t *root)
{
    const struct status_values *v = call->values;
    int failure;
    if (cli_format_is_json(v->format)) {
        failure = cli_show_json(call, v->format, root, NULL);
    } else {
        status_add_text(&call->out, root, v->all);
        failure = cli_flush(call);
    }
    status_report_gaps(call, root);
    return failure != 0 ? EXIT_UNKNOWN : status_needs_attention(root) ? EXIT_PROBLEMS : 0;
}

static int status_run(struct cli_call *call)
{
    const struct status_values *v = call->values;
    if (!cli_format_is_valid(v->format)) {
        (void)cli_error("-format: must be pretty or json, not \"%s\"", v->format);
        return EXIT_UNKNOWN;
    }
    struct cli_request *q = cli_get(call, "/v1/x/status");
    if (cli_try(q) && json_is_array(json_object_get(q->json, "Problems"))) {
        status_read_services(call, q->json);
        return status_show(call, q->json);
    }
    json_t *root = q->rc != 0 ? status_without_access(call, q) : NULL;
    if (root != NULL) {
        const int status = status_show(call, root);
        json_decref(root);
        return status;
    }
    if (q->rc == 0 || q->response.status == 404) {
        (void)cli_error("No status is available. The agent may be Consul.");
    } else if (cli_send(q, "Error reading the status")) { /* it adds hints to the error */
        return status_show(call, q->json);
    } else if (strstr(q->error.text, "ACL system must be bootstrapped") != NULL) {
        (void)cli_error(
            "This server's cluster has no tokens. If the cluster is new, run `rollcall acl "
            "bootstrap`. Otherwise the server has the data directory of another cluster: read its "
            "log, and run `rollcall status` on the other servers.");
    }
    return EXIT_UNKNOWN;
}

const struct cli_command cli_status = {
    .name = "status",
    .extra_args_advice = "To diagnose one service, run `rollcall explain SERVICE`.",
    .synopsis = "List unhealthy services and the cluster's problems",
    .help =
        "Run this command first in an incident. It lists the services without a usable instance "
        "and the degraded services. It then lists the problems of the servers, client agents, "
        "gateways, routes, tokens and syncs, each with its cause and the next step. It works "
        "without a leader. The exit status is 0 if the cluster has no problem or only a notice, 1 "
        "if it has a problem, and 2 if the status cannot be read. An unhealthy service does not "
        "change the exit status. If there is nothing to list, the command prints nothing unless "
        "its output is a terminal.",
    .example =
        "rollcall status\n"
        "rollcall status -format=json",
    .flags = status_flags,
    .values_size = sizeof(struct status_values),
    .api = CLI_QUERY_API,
    .run = status_run,
};
