/* maint: take a node or a service out of all answers for a while. */
#include <string.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"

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
static void add_agent_maintenance(const struct cli_call *call,
                                  const json_t *listed,
                                  struct buf *out)
{
    json_t *checks = NULL;
    const char *id;
    json_t *check;
    if (answer_get(&call->client, "/v1/agent/checks", &checks, NULL) != 0) {
        return; /* the caller reports that the list is incomplete */
    }
    json_object_foreach(checks, id, check)
    {
        if (strstr(id, "_maintenance") != NULL && !list_has_check(listed, check)) {
            add_maintenance(out, check);
        }
    }
    json_decref(checks);
}

static int list_maintenance(const struct cli_call *call)
{
    struct errmsg e;
    struct http_rights rights = {.filtered = ""};
    struct buf out = BUF_INIT;
    json_t *checks = NULL;
    const int rc =
        answer_get_list(&call->client, "/v1/health/state/critical", &checks, &rights, &e);
    const bool filtered = rights.missing[0] != '\0' || rights.filtered[0] != '\0';
    for (size_t i = 0; i < json_array_size(checks); i++) {
        add_maintenance(&out, json_array_get(checks, i));
    }
    if (rc != 0 || filtered) {
        add_agent_maintenance(call, checks, &out);
    }
    const int status = cli_print(&out);
    buf_fini(&out);
    json_decref(checks);
    if (rc != 0) {
        return cli_error("Error getting the checks of the cluster: %s", e.text);
    }
    if (filtered) {
        (void)cli_error("Warning: the list omits nodes and services that the token cannot read");
    }
    return status;
}

static int maint_run(struct cli_call *call)
{
    const struct maint_values *v = call->values;
    bool service = v->service != NULL && v->service[0] != '\0';
    const char *conflict = maint_conflict(v, service);
    if (conflict != NULL) {
        return cli_error("%s", conflict);
    }
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (!v->enable && !v->disable) {
        return list_maintenance(call);
    }
    struct buf path = BUF_INIT;
    struct http_answer a;
    struct errmsg e = {""};
    buf_add_str(&path, service ? "/v1/agent/service/maintenance/" : "/v1/agent/maintenance");
    http_escape_path(&path, slice_str(service ? v->service : ""));
    buf_printf(&path, "?enable=%s&reason=", v->enable ? "true" : "false");
    http_escape_query(&path, slice_str(v->reason));
    buf_add_char(&path, '\0');
    int rc = buf_ok(&path) ? http_call_ok(&call->client, "PUT", path.p, slice_str(""), &a, &e)
                           : err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM));
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Error %s %s maintenance: %s", v->enable ? "enabling" : "disabling",
                         service ? "service" : "node", e.text);
    }
    buf_fini(&a.body);
    struct buf out = BUF_INIT;
    buf_printf(&out, "%s maintenance is now %s", service ? "Service" : "Node",
               v->enable ? "enabled" : "disabled");
    if (service) {
        buf_printf(&out, " for \"%s\"", v->service);
    }
    buf_add_char(&out, '\n');
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

const struct cli_command cli_maint = {
    .name = "maint",
    .args = "[options]",
    .synopsis = "Enable or disable maintenance mode",
    .help =
        "Enables or disables maintenance mode for the agent's node or, with -service, for one "
        "service instance. Maintenance mode adds a critical check, so queries for healthy "
        "instances no longer return the affected instances. Without flags, the command lists the "
        "nodes and instances in the cluster that are in maintenance mode.\n\n"
        "Node maintenance does not affect instances that have their own address, because the "
        "cluster owns them. To drain such an instance, use -service.",
    .example =
        "rollcall maint -enable -service=web-1 -reason=\"Kernel upgrade\"\n"
        "rollcall maint -disable -service=web-1",
    .flags = maint_flags,
    .values_size = sizeof(struct maint_values),
    .http = true,
    .run = maint_run,
};
