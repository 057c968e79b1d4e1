/* maint: enables, disables or lists the maintenance mode of a node or a service.
 *
 * The agent API changes the agent's node and the instances that the agent or the caller has, even
 * without servers. Everything else goes through /v1/x/maintenance, where the period "agent" is the
 * same check. Either path can therefore end what the other has started. */
#include <string.h>

#include "base/escape.h"
#include "base/text/shell.h"
#include "cli/notice.h"
#include "cli/split_notice.h"

enum { INSTANCES_SHOWN = 20 };

struct maint_values {
    bool enable, disable;
    const char *node, *reason, *service;
};

static const struct flag maint_flags[] = {
    {"enable", FLAG_BOOL, offsetof(struct maint_values, enable), NULL, "Enable maintenance mode."},
    {"disable", FLAG_BOOL, offsetof(struct maint_values, disable), NULL,
     "Disable maintenance mode."},
    {"node", FLAG_STRING, offsetof(struct maint_values, node), "name",
     "Node to change or, with -service, the node of the instance."},
    {"reason", FLAG_STRING, offsetof(struct maint_values, reason), "text",
     "Reason for the maintenance, stored in the notes of the maintenance check."},
    {"service", FLAG_STRING, offsetof(struct maint_values, service), "id",
     "ID of the service instance to change. By default, the command changes the node."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *maint_conflict(const struct maint_values *v, bool service)
{
    if (v->enable && v->disable) {
        return "Only one of -enable or -disable may be provided";
    }
    if (!v->enable && v->reason != NULL && v->reason[0] != '\0') {
        return "Reason may only be provided with -enable";
    }
    if (v->node != NULL && !v->enable && !v->disable) {
        return "Node requires either -enable or -disable";
    }
    /* An unset shell variable must not select another target. */
    if (v->node != NULL && (v->node[0] == '\0' || (v->service != NULL && !service))) {
        return "The values of -node and -service must not be empty";
    }
    return !v->enable && !v->disable && service ? "Service requires either -enable or -disable"
                                                : NULL;
}

static void add_maintenance(struct buf *out, const json_t *check)
{
    static const char service[] = "_service_maintenance:";
    static const char host[] = "_node_maintenance:"; /* of a host without an agent */
    const char *id = object_str(check, "CheckID");
    const bool is_of_host = strncmp(id, host, sizeof host - 1) == 0;
    if (strcmp(id, "_node_maintenance") == 0) {
        buf_add_str(out, "Node:\n");
        escape_line(out, "  Name:   %s", object_str(check, "Node"));
        escape_line(out, "  Reason: %s", object_str(check, "Notes"));
    } else if (is_of_host || strncmp(id, service, sizeof service - 1) == 0) {
        buf_add_str(out, "Service:\n");
        escape_line(out, "  ID:     %s", object_str(check, "ServiceID"));
        escape_line(out, "  Reason: %s", object_str(check, "Notes"));
        escape_line(out, "  Node:   %s", object_str(check, "Node"));
        buf_add_str(out, is_of_host ? "  Scope:  all instances of its host\n" : "");
    } else {
        return;
    }
    buf_add_char(out, '\n');
}

static bool list_has_check(const json_t *list, const json_t *check)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *other = json_array_get(list, i);
        if (strcmp(object_str(other, "CheckID"), object_str(check, "CheckID")) == 0 &&
            strcmp(object_str(other, "Node"), object_str(check, "Node")) == 0) {
            return true;
        }
    }
    return false;
}

/* Adds the agent's own maintenance that @listed lacks. That needs no leader and no node:read. */
static void add_agent_maintenance(struct cli_call *call, const json_t *listed)
{
    struct cli_request *q = cli_get(call, "/v1/agent/checks");
    (void)cli_try(q); /* the caller reports that the list is incomplete */
    const char *id;
    json_t *check;
    json_object_foreach(q->json, id, check)
    {
        if (strstr(id, "_maintenance") != NULL && !list_has_check(listed, check)) {
            add_maintenance(&call->out, check);
        }
    }
}

static int list_maintenance(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/health/state/critical");
    const bool succeeded = cli_try(q);
    const bool filtered =
        q->response.rights.missing[0] != '\0' || q->response.rights.filtered[0] != '\0';
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        add_maintenance(&call->out, json_array_get(q->json, i));
    }
    if (!succeeded || filtered) {
        add_agent_maintenance(call, q->json);
    }
    const int status = cli_flush(call);
    if (!succeeded) {
        return cli_error("Error getting the checks of the cluster: %s", q->error.text);
    }
    if (filtered) {
        call->notices |= NOTICE_FILTERED_PRINTED;
        (void)cli_error(
            "Warning: the list omits nodes and services that the token cannot "
            "read. " NOTICE_TOKEN_HINT);
    }
    return status;
}

/* Returns the start of the command's error messages. */
static const char *maint_failure(struct cli_call *call)
{
    const struct maint_values *v = call->values;
    return cli_sprintf(call, "Error %s %s maintenance", v->enable ? "enabling" : "disabling",
                       v->service != NULL ? "service" : "node");
}

/* Prints the warning of the request @q and the result. @node is NULL for the agent API. */
static int maint_report(const struct cli_request *q, const char *node)
{
    const struct maint_values *v = q->call->values;
    const char *state = v->enable ? "enabled" : "disabled";
    struct buf *out = &q->call->out;
    if (q->response.warnings[0] != '\0') {
        (void)cli_error("Warning: %s", q->response.warnings);
    }
    if (v->service != NULL) {
        escape_line(out, "Service maintenance is now %s for \"%s\"%s%s", state, v->service,
                    node != NULL ? " on node " : "", node != NULL ? node : "");
    } else {
        escape_line(out, "Node maintenance is now %s%s%s", state, node != NULL ? " for " : "",
                    node != NULL ? node : "");
    }
    const int status = cli_flush(q->call);
    if (v->enable) {
        split_notice_outages(q->call);
    }
    return status;
}

/* ---- through the servers ---- */

/* The checks of a node that concern the node's or one instance's maintenance. */
struct maint_state {
    const json_t *own; /* the check with the agent API's ID, or NULL */
    bool has_other_period;
    bool has_host_maintenance; /* of all instances of a host without an agent */
    bool node_has_failed;
};

/* @id is empty for the node. Returns false after printing an error. */
static bool maint_read_state(struct cli_call *call,
                             const char *node,
                             const char *id,
                             struct maint_state *state)
{
    struct cli_request *q = cli_get(call, "/v1/health/node/%s", node);
    q->is_auxiliary = true;
    cli_param(q, "filter", "Status == critical");
    cli_param_if(q, true, "consistent");
    if (!cli_send(q, "Error reading the checks of the node")) {
        return false;
    }
    const char *own_id =
        id[0] != '\0' ? cli_sprintf(call, "_service_maintenance:%s", id) : "_node_maintenance";
    const char *host_id = cli_sprintf(call, "_node_maintenance:%s", id);
    *state = (struct maint_state){.own = NULL};
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *check = json_array_get(q->json, i);
        if (strcmp(object_str(check, "CheckID"), "serfHealth") == 0) {
            state->node_has_failed = true;
        } else if (strcmp(object_str(check, "CheckID"), own_id) == 0) {
            state->own = check;
        } else if (strcmp(object_str(check, "CheckID"), host_id) == 0) {
            state->has_host_maintenance = true;
        } else if (strcmp(object_str(check, "ServiceID"), id) == 0) {
            state->has_other_period |= strcmp(object_str(check, "Type"), "maintenance") == 0;
        }
    }
    return true;
}

/* Changes @instance, which is a row of /v1/x/list/instances, or @node if @instance is NULL. */
static int maint_change_remote(struct cli_call *call, const char *node, const json_t *instance)
{
    const struct maint_values *v = call->values;
    const char *id = object_str(instance, "ID");
    struct maint_state before, after;
    if (!maint_read_state(call, node, id, &before)) {
        return 1;
    }
    /* Like the agent API, -disable ends the console's period if that has the check's ID. */
    const char *period = object_str(json_object_get(before.own, "Definition"), "Period");
    const bool ends_period = v->disable && instance != NULL && period[0] != '\0';
    json_t *body = cli_own(call, json_pack("{s:s,s:b,s:s,s:s}", "Node", node, "Enable", v->enable,
                                           "Period", ends_period ? period : "agent", "Reason",
                                           v->reason != NULL ? v->reason : ""));
    if (body == NULL ||
        (instance != NULL && json_object_update_new(body, json_pack("{s:s,s:[s]}", "Service",
                                                                    object_str(instance, "Service"),
                                                                    "IDs", id)) != 0)) {
        return cli_error("%s: -node and -reason must be valid UTF-8", maint_failure(call));
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/maintenance");
    q->body = slice_str(cli_encode(call, body, 0));
    if (!cli_try(q)) {
        return cli_error("%s: %s", maint_failure(call), q->error.text);
    }
    if (!maint_read_state(call, node, id, &after)) {
        return 1;
    }
    if ((after.own != NULL) != v->enable) {
        return cli_error("%s: another client has reverted the change. Repeat the command.",
                         maint_failure(call));
    }
    if (v->disable && after.has_host_maintenance) {
        (void)cli_error(
            "Warning: the instance stays in maintenance, because its host is: end that in the "
            "console, with /v1/x/maintenance and the Period \"node\", or with `%s maint -disable` "
            "on that host",
            call->program);
    } else if (v->disable && after.has_other_period) {
        (void)cli_error(
            "Warning: the instance stays in maintenance, because it has another period: end that "
            "in the console or with /v1/x/maintenance");
    } else if (ends_period) {
        (void)cli_error(
            "Warning: this ends a maintenance period that was started in the console or with "
            "/v1/x/maintenance");
    } else if (v->disable && before.own == NULL) {
        (void)cli_error("Warning: maintenance mode was not enabled");
    }
    if (after.node_has_failed) {
        (void)cli_error(
            "Warning: the node is unreachable. The change is saved, and its agent receives it when "
            "it reconnects. If the host still runs, repeat the command there without -node to "
            "change its own lookups.");
    }
    return maint_report(q, node);
}

/* Requests the instances whose @parameter, "id" or "service", has the value of -service. */
static struct cli_request *maint_find_instances(struct cli_call *call, const char *parameter)
{
    const struct maint_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/x/list/instances");
    q->is_auxiliary = true;
    cli_param(q, parameter, v->service);
    cli_param(q, "node", v->node);
    cli_param(q, "sort", "ID");
    cli_param_u64(q, "limit", INSTANCES_SHOWN);
    (void)cli_try(q); /* a failure leaves the list empty, and the caller reports it */
    return q;
}

/* Prints @problem, and the flags that select each instance of the list @found. Returns 1. */
static int maint_report_choices(const struct cli_request *found, const char *problem)
{
    const json_t *rows = json_object_get(found->json, "Rows");
    const long long omitted = object_int(found->json, "Total") - (long long)json_array_size(rows);
    struct buf *text = cli_buf(found->call);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        struct buf *flags = cli_buf(found->call);
        buf_add_str(flags, "-service=");
        shell_quote(flags, slice_str(object_str(row, "ID")));
        buf_add_str(flags, " -node=");
        shell_quote(flags, slice_str(object_str(row, "Node")));
        escape_line(text, "    %s  # %s at %s", cli_string(flags), object_str(row, "Service"),
                    object_str(row, "Address"));
    }
    if (omitted > 0) {
        buf_printf(text, "    ... and %lld more, which `%s catalog instances SERVICE` lists\n",
                   omitted, found->call->program);
    }
    return cli_error("%s: %s. Select an instance:\n%.*s", maint_failure(found->call), problem,
                     (int)text->len - 1, cli_string(text));
}

/* Explains why the list @found has no instance with the ID. Returns 1. */
static int maint_report_unknown(const struct cli_request *found)
{
    struct cli_call *call = found->call;
    const struct maint_values *v = call->values;
    const struct cli_request *named = maint_find_instances(call, "service");
    if (found->rc != 0) {
        return cli_error(
            "%s: Unknown service ID \"%s\", and the search on other nodes has failed: %s\nRun the "
            "command on the instance's host, without -node.",
            maint_failure(call), v->service, found->error.text);
    }
    if (object_int(named->json, "Total") > 0) {
        return maint_report_choices(
            named, cli_sprintf(call, "\"%s\" is a service name, not an instance ID", v->service));
    }
    const bool is_partial = strcmp(object_str(found->json, "Access"), "full") != 0;
    return cli_error(
        "%s: Unknown service ID \"%s\"%s%s. %s%s", maint_failure(call), v->service,
        v->node != NULL ? " on node " : "", v->node != NULL ? v->node : "",
        is_partial
            ? "To find an instance on another node, the token needs "
              "service:read and node:read for it."
            : cli_sprintf(call, "`%s catalog instances SERVICE` lists the IDs.", call->program),
        v->disable ? "\nIf its client agent has stopped, the instance returns with its "
                     "maintenance. Repeat this command when the agent runs again."
                   : "");
}

/* ---- through the agent ---- */

/* Sends the request of the agent API. With @only_local, another host's instance is not found. */
static struct cli_request *maint_try_agent(struct cli_call *call, bool only_local)
{
    const struct maint_values *v = call->values;
    struct cli_request *q =
        v->service != NULL
            ? cli_request(call, "PUT", "/v1/agent/service/maintenance/%s", v->service)
            : cli_request(call, "PUT", "/v1/agent/maintenance");
    cli_param(q, "enable", v->enable ? "true" : "false");
    cli_param(q, "reason", v->reason != NULL ? v->reason : "");
    cli_param_if(q, only_local, "local");
    (void)cli_try(q); /* maint_report_agent() prints the error */
    return q;
}

static int maint_report_agent(const struct cli_request *q)
{
    return q->rc == 0 ? maint_report(q, NULL)
                      : cli_error("%s: %s", maint_failure(q->call), q->error.text);
}

static int maint_change_instance(struct cli_call *call)
{
    const struct maint_values *v = call->values;
    const struct cli_request *local = v->node == NULL ? maint_try_agent(call, true) : NULL;
    if (local != NULL && local->response.status != 404) {
        return maint_report_agent(local);
    }
    const struct cli_request *found = maint_find_instances(call, "id");
    const json_t *first = json_array_get(json_object_get(found->json, "Rows"), 0);
    if (first != NULL) {
        /* On one node, "web" is sorted before "web@10.0.0.8", and only one instance has that ID. */
        const bool is_exact = v->node != NULL && strcmp(object_str(first, "ID"), v->service) == 0;
        return is_exact || object_int(found->json, "Total") == 1
                   ? maint_change_remote(call, object_str(first, "Node"), first)
                   : maint_report_choices(
                         found,
                         cli_sprintf(call, "several instances have the ID \"%s\"", v->service));
    }
    /* A server finds a cluster-owned instance even for a token that cannot read its node. */
    const struct cli_request *owned = v->node == NULL ? maint_try_agent(call, false) : NULL;
    return owned != NULL && owned->response.status != 404 ? maint_report_agent(owned)
                                                          : maint_report_unknown(found);
}

static int maint_run(struct cli_call *call)
{
    struct maint_values *v = call->values;
    const bool service = v->service != NULL && v->service[0] != '\0';
    const char *conflict = maint_conflict(v, service);
    if (conflict != NULL) {
        return cli_error("%s", conflict);
    }
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    if (!v->enable && !v->disable) {
        return list_maintenance(call);
    }
    if (service) {
        return maint_change_instance(call);
    }
    v->service = NULL;
    return v->node != NULL ? maint_change_remote(call, v->node, NULL)
                           : maint_report_agent(maint_try_agent(call, false));
}

const struct cli_command cli_maint = {
    .name = "maint",
    .max_args = CLI_UNLIMITED, /* conflicting flags are reported first */
    .synopsis = "Enable or disable maintenance mode",
    .help =
        "Enables or disables maintenance mode for a node or, with -service, for one "
        "service instance. The node is the agent's own, unless -node names another. Maintenance "
        "mode adds a critical check, so queries for healthy "
        "instances no longer return the affected instances. Without flags, the command lists the "
        "nodes and instances in the cluster that are in maintenance mode.\n\n"
        "The instance can be on any node. If several instances have the ID, the command changes "
        "the instance on the agent's node or at this host's address. Without such an instance, it "
        "lists the candidates and fails; select one with -node. -disable also works "
        "from any host.\n\n"
        "The token needs node:write for a node, and service:write for an instance. To find an "
        "instance on another node, it also needs node:read.\n\n"
        "An instance returns when its last maintenance period ends. -disable prints a warning if "
        "a period from the console remains, or if maintenance mode was not enabled.\n\n"
        "The maintenance of a server's node does not affect instances that have their own address, "
        "because the "
        "cluster owns them. To drain such an instance, use -service.",
    .example =
        "rollcall maint -enable -service=web-1 -reason=\"Kernel upgrade\"\n"
        "rollcall maint -disable -service=web-1",
    .flags = maint_flags,
    .values_size = sizeof(struct maint_values),
    .api = CLI_AGENT_API,
    .run = maint_run,
};
