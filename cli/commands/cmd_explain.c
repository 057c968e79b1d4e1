/* rollcall explain: lists unhealthy services and nodes, or shows which instances of one service a
 * query returns and why it omits the others. */
#include <string.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/timestamp.h"
#include "cli/table.h"
#include "cli/terminal.h"

enum { DEGRADED_SHOWN = 5 /* services that are named before they need attention */ };

struct explain_values {
    const char *as, *tag, *accessor, *gateway, *auth_by, *zone, *format;
};

#define ROW(flag, member, value, help)                                          \
    {                                                                           \
        flag, FLAG_STRING, offsetof(struct explain_values, member), value, help \
    }

static const struct flag explain_flags[] = {
    ROW("accessor",
        accessor,
        "id",
        "Evaluate the query for the token with this accessor ID. The default is your own token."),
    ROW("as", as, "{http|dns|gateway}", "Type of query to explain. The default is http."),
    ROW("auth-by",
        auth_by,
        "name",
        "With -as=gateway: name of the gateway's authentication mechanism."),
    ROW("format", format, "{pretty|json}", "Output format: pretty (default) or json."),
    ROW("gateway",
        gateway,
        "name",
        "With -as=gateway: name of a gateway, or its configuration format. The default is all "
        "gateways."),
    ROW("tag", tag, "tag", "Explain a query that filters by this tag."),
    ROW("zone",
        zone,
        "name",
        "For a zone-aware service: explain the result for a caller in this zone. The default is the "
        "zone that the server assigns to this host."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the failure text of the stage that omits the instance @i. */
static const char *explain_stage_else(const json_t *root, const json_t *i)
{
    const json_t *stages = json_object_get(root, "Stages");
    if (json_is_true(json_object_get(i, "Pending"))) {
        return "check pending";
    }
    return object_str(json_array_get(stages, (size_t)object_int(i, "Stage")), "Else");
}

static void explain_add_row(struct table *t, const json_t *root, const json_t *i)
{
    const bool in = json_is_true(json_object_get(i, "In"));
    struct buf why = BUF_INIT;
    buf_add_str(&why, in ? "" : explain_stage_else(root, i));
    buf_add_str(&why, !in && *object_str(i, "Why") != '\0' ? ": " : "");
    buf_add_str(&why, object_str(i, "Why"));
    if (*object_str(i, "By") != '\0') {
        buf_printf(&why, " (by %s)", object_str(i, "By"));
    }
    table_add_str(t, object_str(i, "ID"));
    table_add_str(t, object_str(i, "Node"));
    table_add_str(t, object_str(i, "Address"));
    table_add_str(t, in ? "yes" : "no");
    moment_add(t, object_str(i, "Since"));
    table_add(t, buf_slice(&why));
    buf_fini(&why);
}

static void explain_add_table(struct buf *out, const json_t *root)
{
    static const char *const head[] = {"Instance", "Node",  "Address",
                                       "Returned", "Since", "Reason"};
    const json_t *instances = json_object_get(root, "Instances");
    struct table t;
    table_init(&t, 6, 2);
    for (size_t i = 0; i < 6; i++) {
        i == 4 ? moment_add_title(&t, head[i]) : table_add_str(&t, head[i]);
    }
    for (size_t i = 0; i < json_array_size(instances); i++) {
        explain_add_row(&t, root, json_array_get(instances, i));
    }
    table_fit(&t, terminal_width(), 1U << 0 | 1U << 1 | 1U << 5);
    table_print(&t, out);
    table_fini(&t);
}

static bool explain_same_fix(const json_t *a, const json_t *b)
{
    return strcmp(object_str(a, "Fix"), object_str(b, "Fix")) == 0 &&
           strcmp(object_str(a, "Command"), object_str(b, "Command")) == 0;
}

/* Prints the suggested fixes. Adjacent instances with the same fix share one paragraph. */
static void explain_add_fixes(struct buf *out, const json_t *root)
{
    const json_t *instances = json_object_get(root, "Instances");
    const size_t n = json_array_size(instances);
    for (size_t i = 0, end = 0; i < n; i = end) {
        const json_t *first = json_array_get(instances, i);
        while (end < n && explain_same_fix(first, json_array_get(instances, end))) {
            end++;
        }
        if (*object_str(first, "Fix") == '\0') {
            continue;
        }
        buf_add_str(out, "\n");
        escape_add(out, slice_str(object_str(first, "ID")), ESCAPE_FIELD);
        if (end - i > 1) {
            buf_printf(out, " and %zu more", end - i - 1);
        }
        escape_line(out, ": %s", object_str(first, "Fix"));
        if (*object_str(first, "Command") != '\0') {
            escape_line(out, "    %s", object_str(first, "Command"));
        }
    }
}

/* Returns true if the query omits an instance that counts as healthy, because of a warning. */
static bool explain_omits_warnings(const json_t *root)
{
    const json_t *stages = json_object_get(root, "Stages");
    for (size_t i = 0; i < json_array_size(stages); i++) {
        const json_t *stage = json_array_get(stages, i);
        if (strcmp(object_str(stage, "Name"), "checks passing") == 0) {
            return object_int(root, "Healthy") > object_int(stage, "Left");
        }
    }
    return false;
}

static void explain_add_gone(struct buf *out, const json_t *root)
{
    const json_t *gone = json_object_get(root, "Gone");
    const long long more = object_int(root, "GoneTotal") - (long long)json_array_size(gone);
    struct table t;
    if (json_array_size(gone) == 0) {
        return;
    }
    table_init(&t, 5, 2);
    table_add_str(&t, "Deregistered");
    table_add_str(&t, "Node");
    moment_add_title(&t, "Since");
    table_add_str(&t, "Reason");
    table_add_str(&t, "By");
    for (size_t i = 0; i < json_array_size(gone); i++) {
        const json_t *one = json_array_get(gone, i);
        table_add_str(&t, object_str(one, "ID"));
        table_add_str(&t, object_str(one, "Node"));
        moment_add(&t, object_str(one, "Since"));
        table_add_str(&t, object_str(one, "Why"));
        answer_add_by(&t, one);
    }
    buf_add_str(out, "\n");
    table_fit(&t, terminal_width(), 1U << 0 | 1U << 1 | 1U << 3 | 1U << 4);
    table_print(&t, out);
    table_fini(&t);
    if (more > 0) {
        buf_printf(out, "... and %s%lld more\n",
                   json_is_true(json_object_get(root, "GoneTruncated")) ? "at least " : "", more);
    }
    if (*object_str(root, "Undo") != '\0') {
        buf_add_str(out,
                    "\n"
                    "To restore instances that were deregistered by mistake (their checks start as "
                    "critical):\n"
                    "    ");
        escape_line(out, "%s", object_str(root, "Undo"));
    }
}

static void explain_pretty(struct buf *out, const json_t *root)
{
    const long long shown = (long long)json_array_size(json_object_get(root, "Instances"));
    const long long total = object_int(root, "Total");
    const long long returned = object_int(root, "In");
    const char *noun = total == 1 ? "instance" : "instances";
    const char *verb = total == 1 ? "is" : "are";
    if (explain_omits_warnings(root)) { /* start with the count that the overview shows */
        escape_line(out, "%lld of %lld %s of %s %s healthy, with warnings. %lld %s returned by",
                    object_int(root, "Healthy"), total, noun, object_str(root, "Service"), verb,
                    returned, returned == 1 ? "is" : "are");
    } else {
        escape_line(out, "%lld of %lld %s of %s %s returned by", returned, total, noun,
                    object_str(root, "Service"), verb);
    }
    escape_line(out, "    %s", object_str(root, "Ask"));
    buf_add_str(out, "\n");
    explain_add_table(out, root);
    if (shown < total) {
        buf_printf(out, "... and %lld more\n", total - shown);
    }
    if (*object_str(root, "Note") != '\0') {
        buf_add_str(out, "\n");
        escape_line(out, "%s", object_str(root, "Note"));
    }
    explain_add_fixes(out, root);
    explain_add_gone(out, root);
}

/* ---- all services ---- */

static void explain_add_need(struct table *t, const json_t *need)
{
    struct buf text = BUF_INIT;
    const char *cause = object_str(json_object_get(need, "Cause"), "Service");
    buf_printf(&text, "%lld of %lld", object_int(need, "Healthy"), object_int(need, "Total"));
    table_add_str(t, object_str(need, "Service"));
    table_add(t, buf_slice(&text));
    moment_add(t, object_str(need, "Since"));
    buf_reset(&text);
    if (*cause != '\0') {
        buf_printf(&text, "its dependency %s failed first: ", cause);
    }
    buf_add_str(&text, object_str(need, "Why"));
    table_add(t, buf_slice(&text));
    buf_fini(&text);
}

/* A service that has just become degraded may recover, so it does not need attention yet. */
static void explain_add_calm(struct buf *out, const json_t *root)
{
    const json_t *roll = json_object_get(root, "Roll"); /* [name, state, healthy, total], worst first */
    if (json_array_size(roll) == 0) {
        buf_add_str(out, "No services are registered\n");
        return;
    }
    const long long services = object_int(root, "Services");
    buf_printf(out, "No service needs attention (%lld registered)", services);
    for (size_t i = 0; i < json_array_size(roll) && i < DEGRADED_SHOWN; i++) {
        const json_t *one = json_array_get(roll, i);
        if (json_integer_value(json_array_get(one, 1)) == 0) {
            break;
        }
        const char *name = json_string_value(json_array_get(one, 0));
        buf_add_str(out, i == 0 ? ". Degraded: " : ", ");
        escape_add(out, slice_str(name == NULL ? "" : name), ESCAPE_FIELD);
        buf_printf(out, " (%lld of %lld healthy%s)",
                   (long long)json_integer_value(json_array_get(one, 2)),
                   (long long)json_integer_value(json_array_get(one, 3)),
                   json_equal(json_array_get(one, 2), json_array_get(one, 3)) ? ", with warnings" : "");
    }
    buf_add_str(out, "\n");
}

static void explain_add_services(struct buf *out, const json_t *root)
{
    const json_t *needs = json_object_get(root, "Needs");
    const long long total = object_int(root, "NeedsTotal");
    struct table t;
    if (total == 0) {
        explain_add_calm(out, root);
        return;
    }
    table_init(&t, 4, 2);
    table_add_str(&t, "Service");
    table_add_str(&t, "Healthy");
    moment_add_title(&t, "Since");
    table_add_str(&t, "Reason");
    for (size_t i = 0; i < json_array_size(needs); i++) {
        explain_add_need(&t, json_array_get(needs, i));
    }
    table_fit(&t, terminal_width(), 1U << 0 | 1U << 3);
    table_print(&t, out);
    table_fini(&t);
    if (total > (long long)json_array_size(needs)) {
        buf_printf(out, "... and %lld more\n", total - (long long)json_array_size(needs));
    }
}

static void explain_add_nodes(struct buf *out, const json_t *root)
{
    const json_t *nodes = json_object_get(root, "UnhealthyNodes");
    const size_t n = json_array_size(nodes);
    struct table t;
    if (n == 0) {
        return;
    }
    table_init(&t, 4, 2);
    table_add_str(&t, "Node");
    table_add_str(&t, "State");
    moment_add_title(&t, "Since");
    table_add_str(&t, "Reason");
    for (size_t i = 0; i < n; i++) {
        const json_t *node = json_array_get(nodes, i);
        const char *state = object_str(node, "State");
        table_add_str(&t, object_str(node, "Node"));
        table_add_str(&t, strcmp(state, "away") == 0 ? "unreachable" : state);
        moment_add(&t, object_str(node, "Since"));
        table_add_str(&t, object_str(node, "Why"));
    }
    buf_add_str(out, "\n");
    table_fit(&t, terminal_width(), 1U << 0 | 1U << 3);
    table_print(&t, out);
    table_fini(&t);
    if (object_int(root, "UnhealthyNodesTotal") > (long long)n) {
        buf_printf(out, "... and %lld more\n", object_int(root, "UnhealthyNodesTotal") - (long long)n);
    }
}

static void explain_all_pretty(struct buf *out, const json_t *root)
{
    explain_add_services(out, root);
    explain_add_nodes(out, root);
}

static int explain_all(struct cli_call *call)
{
    const struct explain_values *v = call->values;
    if (v->as != NULL || v->tag != NULL || v->accessor != NULL || v->gateway != NULL ||
        v->auth_by != NULL || v->zone != NULL) {
        return cli_usage_error(
            call, "-as, -tag, -zone, -accessor, -gateway and -auth-by require a service name");
    }
    size_t ignored;
    answer_allow_stale_without_leader(&call->client);
    return answer_show_list(&call->client, v->format, "services", "/v1/x/overview?",
                            explain_all_pretty, &ignored);
}

static int explain_run(struct cli_call *call)
{
    const struct explain_values *v = call->values;
    struct buf path = BUF_INIT;
    struct buf here = BUF_INIT;
    if (call->n_args == 0) {
        return explain_all(call);
    }
    if (call->n_args != 1) {
        return cli_usage_error(call, "Expected at most one service name");
    }
    answer_allow_stale_without_leader(&call->client);
    buf_add_str(&path, "/v1/x/explain?");
    query_add(&path, "service", call->args[0]);
    query_add(&path, "as", v->as);
    query_add(&path, "tag", v->tag);
    query_add(&path, "accessor", v->accessor);
    query_add(&path, "gateway", v->gateway);
    query_add(&path, "auth_by", v->auth_by);
    query_add(&path, "zone", v->zone);
    http_client_url(&call->client, &here);
    buf_add_char(&here, '\0');
    query_add(&path, "here", buf_ok(&here) && here.len > 1 ? here.p : NULL);
    buf_fini(&here);
    buf_add_char(&path, '\0');
    const int status = answer_show(&call->client, v->format, "the status of the service",
                                   buf_ok(&path) ? path.p : "/", explain_pretty);
    buf_fini(&path);
    return status;
}

const struct cli_command cli_explain = {
    .name = "explain",
    .args = "[options] [SERVICE]",
    .synopsis = "Explain why a service is unhealthy or an instance is not returned",
    .help =
        "Lists the instances of SERVICE and shows whether each is returned to clients. For an "
        "instance that is not returned, the command shows the reason, the time of the change and a "
        "suggested fix. Without SERVICE, it lists the services that need attention, most severe "
        "first, and the unhealthy nodes. If the cluster has no leader, the command shows the "
        "server's last state with a warning.",
    .example =
        "# Services that need attention\n"
        "rollcall explain\n"
        "# The result of /v1/health/service/web\n"
        "rollcall explain web\n"
        "# The DNS response for v2.web.service.consul\n"
        "rollcall explain -as=dns -tag=v2 web\n"
        "# The instances that gateways use\n"
        "rollcall explain -as=gateway web\n"
        "# The result ten minutes ago\n"
        "rollcall explain -at=-10m web",
    .flags = explain_flags,
    .values_size = sizeof(struct explain_values),
    .http = true,
    .query = true,
    .run = explain_run,
};
