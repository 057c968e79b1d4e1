/* maint: enables, disables or lists the maintenance mode of a node or a service. */
#include <string.h>

#include "base/escape.h"
#include "cli/notice.h"

struct maint_values {
    bool enable, disable;
    const char *reason, *service;
};

static const struct flag maint_flags[] = {
    {"enable", FLAG_BOOL, offsetof(struct maint_values, enable), NULL, "Enable maintenance mode."},
    {"disable", FLAG_BOOL, offsetof(struct maint_values, disable), NULL,
     "Disable maintenance mode."},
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
    return !v->enable && !v->disable && service ? "Service requires either -enable or -disable"
                                                : NULL;
}

static void add_maintenance(struct buf *out, const json_t *check)
{
    static const char service[] = "_service_maintenance:";
    const char *id = object_str(check, "CheckID");
    if (strcmp(id, "_node_maintenance") == 0) {
        buf_add_str(out, "Node:\n");
        escape_line(out, "  Name:   %s", object_str(check, "Node"));
        escape_line(out, "  Reason: %s", object_str(check, "Notes"));
    } else if (strncmp(id, service, sizeof service - 1) == 0) {
        buf_add_str(out, "Service:\n");
        escape_line(out, "  ID:     %s", object_str(check, "ServiceID"));
        escape_line(out, "  Reason: %s", object_str(check, "Notes"));
        escape_line(out, "  Node:   %s", object_str(check, "Node"));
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

static int maint_run(struct cli_call *call)
{
    const struct maint_values *v = call->values;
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
    struct cli_request *q =
        service ? cli_request(call, "PUT", "/v1/agent/service/maintenance/%s", v->service)
                : cli_request(call, "PUT", "/v1/agent/maintenance");
    cli_param(q, "enable", v->enable ? "true" : "false");
    cli_param(q, "reason", v->reason != NULL ? v->reason : "");
    if (!cli_send(q, "Error %s %s maintenance", v->enable ? "enabling" : "disabling",
                  service ? "service" : "node")) {
        return 1;
    }
    if (q->response.warnings[0] != '\0') {
        (void)cli_error("Warning: %s", q->response.warnings);
    }
    const char *state = v->enable ? "enabled" : "disabled";
    return service ? cli_println("Service maintenance is now %s for \"%s\"", state, v->service)
                   : cli_println("Node maintenance is now %s", state);
}

const struct cli_command cli_maint = {
    .name = "maint",
    .max_args = CLI_UNLIMITED, /* conflicting flags are reported first */
    .synopsis = "Enable or disable maintenance mode",
    .help =
        "Enables or disables maintenance mode for the agent's node or, with -service, for one "
        "service instance. Maintenance mode adds a critical check, so queries for healthy "
        "instances no longer return the affected instances. Without flags, the command lists the "
        "nodes and instances in the cluster that are in maintenance mode.\n\n"
        "An instance returns when its last maintenance period ends. -disable prints a warning if "
        "a period from the console remains.\n\n"
        "Node maintenance does not affect instances that have their own address, because the "
        "cluster owns them. To drain such an instance, use -service.",
    .example =
        "rollcall maint -enable -service=web-1 -reason=\"Kernel upgrade\"\n"
        "rollcall maint -disable -service=web-1",
    .flags = maint_flags,
    .values_size = sizeof(struct maint_values),
    .api = CLI_AGENT_API,
    .run = maint_run,
};
