/* rollcall explain: lists unhealthy services and nodes, or shows which instances of one service a
 * query returns and why it omits the others. */
#include <string.h>

#include "base/escape.h"
#include "cli/columns.h"
#include "cli/notice.h"
#include "cli/service_table.h"
#include "cli/show.h"

enum {
    DEGRADED_SHOWN = 5, /* services that are named before they need attention */
    LIMIT_MAX = 10000   /* instances that the server returns */
};

struct explain_values {
    const char *as, *tag, *accessor, *gateway, *auth_by, *zone, *format, *limit;
};

#define ROW(flag, member, value, help) \
    {flag, FLAG_STRING, offsetof(struct explain_values, member), value, help}

static const struct flag explain_flags[] = {
    ROW("accessor",
        accessor,
        "id",
        "Evaluate the query for the token with this accessor ID. The default is your own token."),
    ROW("as",
        as,
        "{http|dns|gateway|xds}",
        "Type of query to explain. The default is http. xds is the same as http, because gRPC "
        "clients get the passing instances of a health query."),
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
    ROW("limit", limit, "number", "Maximum number of instances to list. The default is 200."),
    ROW("tag", tag, "tag", "Explain a query that filters by this tag."),
    ROW("zone",
        zone,
        "name",
        "For a zone-aware service: explain the result for a caller in this zone. The default is "
        "the "
        "zone that the server assigns to this host."),
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void explain_add_omitted(struct buf *out, const json_t *rows, long long total)
{
    const long long omitted = total - (long long)json_array_size(rows);
    if (omitted > 0) {
        buf_printf(out, "... and %lld more\n", omitted);
    }
}

/* Adds the table of @rows, and the number of rows that the server has omitted from @total. */
static void explain_add_page(struct buf *out,
                             const struct column *columns,
                             size_t n_columns,
                             const json_t *rows,
                             long long total)
{
    columns_print(out, columns, n_columns, rows);
    explain_add_omitted(out, rows, total);
}

/* Adds the failure text of the stage that omits @instance, and the server's explanation. */
static void cell_instance_reason(struct table *t, const json_t *instance)
{
    const char *why = object_str(instance, "Why");
    struct buf text = BUF_INIT;
    if (!object_bool(instance, "In")) {
        buf_add_str(&text, object_bool(instance, "Pending") ? "check pending"
                                                            : object_str(instance, "StageElse"));
        buf_add_str(&text, why[0] != '\0' ? ": " : "");
    }
    buf_add_str(&text, why);
    if (*object_str(instance, "By") != '\0') {
        buf_printf(&text, " (by %s)", object_str(instance, "By"));
    }
    table_take(t, &text);
}

static void cell_yes_no(struct table *t, const json_t *value)
{
    table_add_str(t, json_is_true(value) ? "yes" : "no");
}

static void explain_add_table(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Instance", "ID", cell_value, WRAP},        {"Node", "Node", cell_value, WRAP},
        {"Address", "Address", cell_value, NO_WRAP}, {"Returned", "In", cell_yes_no, NO_WRAP},
        {"Since", "Since", cell_time, NO_WRAP},      {"Reason", NULL, cell_instance_reason, WRAP},
    };
    const json_t *instances = json_object_get(root, "Instances");
    const json_t *stages = json_object_get(root, "Stages");
    for (size_t i = 0; i < json_array_size(instances); i++) { /* a cell sees only its row */
        json_t *instance = json_array_get(instances, i);
        const json_t *stage = json_array_get(stages, (size_t)object_int(instance, "Stage"));
        object_set_str(instance, "StageElse", object_str(stage, "Else"));
    }
    explain_add_page(out, COLUMNS(columns), instances, object_int(root, "Total"));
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

/* Returns the number of deregistrations to report. A healthy service omits replaced instances. */
static long long explain_count_deregistered(const json_t *root)
{
    const bool is_healthy = object_int(root, "Healthy") == object_int(root, "Total");
    return object_int(root, "GoneTotal") - (is_healthy ? object_int(root, "GoneReplaced") : 0);
}

static void explain_add_deregistered(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Deregistered", "ID", cell_value, WRAP}, {"Node", "Node", cell_value, WRAP},
        {"Since", "Since", cell_time, NO_WRAP},   {"Reason", "Why", cell_value, WRAP},
        {"By", NULL, cell_author, WRAP},
    };
    json_t *gone = json_object_get(root, "Gone");
    const long long total = explain_count_deregistered(root);
    while (json_array_size(gone) > (size_t)total) { /* the replaced instances are last */
        (void)json_array_remove(gone, json_array_size(gone) - 1); /* the position is valid */
    }
    const long long more = total - (long long)json_array_size(gone);
    if (json_array_size(gone) == 0) {
        return;
    }
    buf_add_str(out, "\n");
    columns_print(out, COLUMNS(columns), gone);
    if (more > 0) {
        buf_printf(out, "... and %s%lld more\n",
                   object_bool(root, "GoneTruncated") ? "at least " : "", more);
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
    if (*object_str(root, "Note") != '\0') {
        buf_add_str(out, "\n");
        escape_line(out, "%s", object_str(root, "Note"));
    }
    explain_add_fixes(out, root);
    explain_add_deregistered(out, root);
}

/* ---- all services ---- */

static void cell_node_state(struct table *t, const json_t *node)
{
    const char *state = object_str(node, "State");
    table_add_str(t, strcmp(state, "away") == 0 ? "unreachable" : state);
}

/* A service that has just become degraded may recover, so it does not need attention yet. */
static void explain_add_no_problems(struct buf *out, const json_t *root)
{
    const json_t *roll =
        json_object_get(root, "Roll"); /* [name, state, healthy, total], worst first */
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
        buf_add_str(out, i == 0 ? ". Degraded: " : ", ");
        escape_add(out, slice_str(array_str(one, 0)), ESCAPE_FIELD);
        buf_printf(
            out, " (%lld of %lld healthy%s)", (long long)json_integer_value(json_array_get(one, 2)),
            (long long)json_integer_value(json_array_get(one, 3)),
            json_equal(json_array_get(one, 2), json_array_get(one, 3)) ? ", with warnings" : "");
    }
    buf_add_str(out, "\n");
}

static void explain_all_pretty(struct buf *out, const json_t *root)
{
    static const struct column node_columns[] = {
        {"Node", "Node", cell_value, WRAP},
        {"State", NULL, cell_node_state, NO_WRAP},
        {"Since", "Since", cell_time, NO_WRAP},
        {"Reason", "Why", cell_value, WRAP},
    };
    static const struct column sync_columns[] = {
        {"Outdated Kubernetes sync", "Cluster", cell_value, WRAP},
        {"Instances", "Instances", cell_value, NO_WRAP},
        {"Last heartbeat", "LastHeartbeat", cell_time, NO_WRAP},
        {"Reason", "Reason", cell_value, WRAP},
    };
    if (object_int(root, "NeedsTotal") == 0) {
        explain_add_no_problems(out, root);
    } else {
        const json_t *services = json_object_get(root, "Needs");
        service_table_add(out, services);
        explain_add_omitted(out, services, object_int(root, "NeedsTotal"));
    }
    const json_t *nodes = json_object_get(root, "UnhealthyNodes");
    if (json_array_size(nodes) > 0) {
        buf_add_str(out, "\n");
        explain_add_page(out, COLUMNS(node_columns), nodes,
                         object_int(root, "UnhealthyNodesTotal"));
    }
    const json_t *syncs = json_object_get(root, "OutdatedSyncs");
    if (json_array_size(syncs) > 0) {
        buf_add_str(out, "\n");
        columns_print(out, COLUMNS(sync_columns), syncs);
    }
}

/* Returns true if the array @list of @root is shorter than the number @total. */
static bool explain_is_cut(const json_t *root, const char *list, const char *total)
{
    return (long long)json_array_size(json_object_get(root, list)) < object_int(root, total);
}

/* Warns if a failed dependency of a listed service may be unknown. */
static void explain_warn_of_dependencies(struct cli_call *call, const json_t *root)
{
    const json_t *services = json_object_get(root, "Needs");
    const json_t *lookups = json_object_get(root, "Lookups");
    struct buf *names = cli_buf(call);
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i);
        if (object_bool(service, "CauseUnknown") && n++ < DEGRADED_SHOWN) {
            buf_add_str(names, n > 1 ? ", " : "");
            escape_add(names, slice_str(object_str(service, "Service")), ESCAPE_FIELD);
        }
    }
    if (n > 0) {
        (void)cli_error(
            "Warning: the dependencies of %s%s may be incomplete, because lookups from a shared "
            "host or through a proxy could not be attributed. Give each service a token with its "
            "service identity, and add load balancers to http_config.trusted_proxies.",
            cli_string(names), n > DEGRADED_SHOWN ? " and others" : "");
    }
    if (json_array_size(services) > 0 && object_bool(lookups, "Available") &&
        !object_bool(lookups, "Complete")) {
        (void)cli_error(
            "Warning: dependencies may be incomplete, because the lookups of some servers or "
            "client agents are missing");
    }
}

static int explain_all(struct cli_call *call)
{
    const struct explain_values *v = call->values;
    if (v->as != NULL || v->tag != NULL || v->accessor != NULL || v->gateway != NULL ||
        v->auth_by != NULL || v->zone != NULL || v->limit != NULL) {
        return cli_usage_error(
            call,
            "-as, -tag, -zone, -limit, -accessor, -gateway and -auth-by require a service name");
    }
    cli_allow_stale_without_leader(call);
    struct cli_request *q = cli_get(call, "/v1/x/overview?");
    const int status = cli_show_list(q, v->format, "services", explain_all_pretty);
    if (explain_is_cut(q->json, "Needs", "NeedsTotal") ||
        explain_is_cut(q->json, "UnhealthyNodes", "UnhealthyNodesTotal")) {
        (void)cli_error(
            "Warning: only the most severe problems are listed. GET /v1/x/list/services?state=bad "
            "and /v1/x/list/nodes return the others, as does the web console.");
    }
    /* The overview reports the token's limits in its body. */
    if (status == 0 && json_array_size(json_object_get(q->json, "MissingPermissions")) > 0 &&
        q->response.rights.filtered[0] == '\0') {
        (void)cli_error(
            "Warning: services and nodes that the token cannot read are "
            "hidden. " NOTICE_TOKEN_HINT);
    }
    explain_warn_of_dependencies(call, q->json);
    return status;
}

static int explain_run(struct cli_call *call)
{
    const struct explain_values *v = call->values;
    if (call->n_args == 0) {
        return explain_all(call);
    }
    cli_allow_stale_without_leader(call);
    struct buf *agent_url = cli_buf(call);
    http_client_url(&call->client, agent_url);
    struct cli_request *q = cli_get(call, "/v1/x/explain?");
    cli_param(q, "service", call->args[0]);
    cli_param(q, "as", v->as != NULL && strcmp(v->as, "xds") == 0 ? "http" : v->as);
    cli_param(q, "tag", v->tag);
    cli_param(q, "accessor", v->accessor);
    cli_param(q, "gateway", v->gateway);
    cli_param(q, "auth_by", v->auth_by);
    cli_param(q, "zone", v->zone);
    cli_param(q, "here", agent_url->len > 0 ? cli_string(agent_url) : NULL);
    cli_param(q, "limit", v->limit);
    const int status = cli_show(q, v->format, "the status of the service", explain_pretty);
    if (explain_is_cut(q->json, "Instances", "Total")) {
        const long long total = object_int(q->json, "Total");
        (void)cli_error("Warning: some instances are not listed: use -limit=%lld",
                        total < LIMIT_MAX ? total : LIMIT_MAX);
    }
    const long long n_deregistered = cli_format_is_json(v->format)
                                         ? object_int(q->json, "GoneTotal")
                                         : explain_count_deregistered(q->json);
    if ((long long)json_array_size(json_object_get(q->json, "Gone")) < n_deregistered) {
        (void)cli_error(
            "Warning: some deregistrations are not listed: use `%s history` with the service",
            call->program);
    }
    return status;
}

const struct cli_command cli_explain = {
    .name = "explain",
    .args = "[options] [SERVICE]",
    .max_args = 1,
    .args_error = "Expected at most one service name",
    .synopsis = "Explain why a service is unhealthy or an instance is not returned",
    .help =
        "Lists the instances of SERVICE and shows whether each is returned to clients. For an "
        "instance that is not returned, the command shows the reason, the time of the change and a "
        "suggested fix. Without SERVICE, it lists the services that need attention, most severe "
        "first, the unhealthy nodes and the outdated Kubernetes syncs. If the cluster has no "
        "leader, the command shows the server's last state with a warning.",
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
    .api = CLI_QUERY_API,
    .run = explain_run,
};
