/* maint: starts, ends and lists the maintenance of instances, nodes and hosts.
 *
 * The command's period for an instance is "maint" of /v1/x/maintenance, which outlives a restart of
 * the program. With -all it is "service", so that a deployment does not end the maintenance of one
 * instance. Without the servers, and under the name consul, it uses the agent API's period. */
#include <string.h>

#include "base/escape.h"
#include "base/text/shell.h"
#include "cli/impact.h"
#include "cli/maint/maint.h"
#include "cli/terminal.h"

enum { REMAINING_SHOWN = 10 };

static const struct flag maint_flags[] = {
    {"all", FLAG_BOOL, offsetof(struct maint_values, all), NULL,
     "Change all instances of the service whose name -service has."},
    {"enable", FLAG_BOOL, offsetof(struct maint_values, enable), NULL, "Enable maintenance mode."},
    {"disable", FLAG_BOOL, offsetof(struct maint_values, disable), NULL,
     "Disable maintenance mode."},
    {"duration", FLAG_STRING, offsetof(struct maint_values, duration), "duration",
     "End the maintenance automatically after this time, such as 30m."},
    {"host", FLAG_STRING, offsetof(struct maint_values, host), "address",
     "IP address of a host without an agent to change or, with -service, of the instance."},
    {"node", FLAG_STRING, offsetof(struct maint_values, node), "name",
     "Node to change or, with -service, the node of the instance."},
    {"period", FLAG_STRING, offsetof(struct maint_values, period), "id",
     "With -disable and -service, the period to end, as the list shows it, or \"all\"."},
    {"reason", FLAG_STRING, offsetof(struct maint_values, reason), "text",
     "Reason for the maintenance, stored in the notes of the maintenance check."},
    {"service", FLAG_STRING, offsetof(struct maint_values, service), "id",
     "ID of the service instance to change. By default, the command changes the node."},
    {"yes", FLAG_BOOL, offsetof(struct maint_values, yes), NULL, CLI_YES_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static bool maint_is_empty(const char *value)
{
    return value != NULL && value[0] == '\0';
}

static const char *maint_conflict(const struct maint_values *v)
{
    const bool changes = v->enable || v->disable;
    const bool has_service = v->service != NULL && !maint_is_empty(v->service);
    const bool has_place = v->node != NULL || v->host != NULL;
    if (v->enable && v->disable) {
        return "Only one of -enable or -disable may be provided";
    }
    if (!v->enable && v->reason != NULL && !maint_is_empty(v->reason)) {
        return "Reason may only be provided with -enable";
    }
    if (!v->enable && v->duration != NULL) {
        return "Duration may only be provided with -enable";
    }
    if (v->node != NULL && v->host != NULL) {
        return "Only one of -node or -host may be provided";
    }
    if (has_place && !changes) {
        return "Node requires either -enable or -disable";
    }
    /* An unset shell variable must not select another target. */
    if (maint_is_empty(v->node) || maint_is_empty(v->host) || maint_is_empty(v->duration) ||
        maint_is_empty(v->period) ||
        (maint_is_empty(v->service) && (has_place || v->duration != NULL))) {
        return "The values of -node, -host, -service, -duration and -period must not be empty";
    }
    if (v->period != NULL && (!v->disable || !has_service)) {
        return "Period may only be provided with -disable and -service";
    }
    if (v->all && !has_service) {
        return "All may only be provided with -service";
    }
    return !changes && has_service ? "Service requires either -enable or -disable" : NULL;
}

/* ---- results ---- */

static void maint_warn(const struct cli_request *q)
{
    if (q->response.warnings[0] != '\0') {
        (void)cli_error("Warning: %s", q->response.warnings);
    }
}

static int maint_report(struct cli_call *call, const struct maint_target *target)
{
    const struct maint_values *v = call->values;
    const char *state = v->enable ? "enabled" : "disabled";
    const bool is_host = target->host[0] != '\0';
    const char *place = target->is_local ? "" : is_host ? target->host : target->node;
    if (v->service != NULL) {
        escape_line(&call->out, "Service maintenance is now %s for %s\"%s\"%s%s", state,
                    v->all ? "all instances of " : "", v->service,
                    place[0] == '\0' ? ""
                    : is_host        ? " on host "
                                     : " on node ",
                    place);
    } else {
        escape_line(&call->out, "Node maintenance is now %s%s%s", state,
                    place[0] != '\0' ? " for " : "", place);
    }
    return cli_flush(call);
}

/* Warns if the node of @target is unreachable, or keeps an instance in maintenance. */
static void maint_warn_of_node(struct cli_call *call, const struct maint_target *target)
{
    const struct maint_values *v = call->values;
    if (target->node[0] == '\0' || target->host[0] != '\0' || target->is_cluster_owned) {
        return;
    }
    struct cli_request *q = cli_get(call, "/v1/health/node/%s", target->node);
    q->is_auxiliary = true;
    cli_param(q, "filter", "ServiceID == \"\" and Status == critical");
    (void)cli_try(q); /* the change itself has succeeded */
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const char *id = object_str(json_array_get(q->json, i), "CheckID");
        if (strcmp(id, "serfHealth") == 0 && !target->is_local) {
            (void)cli_error(
                "Warning: the node is unreachable. The change is saved, and its agent receives it "
                "when it reconnects. If the host still runs, repeat the command there without "
                "-node to change its own lookups.");
        } else if (strcmp(id, "_node_maintenance") == 0 && v->disable && v->service != NULL) {
            (void)cli_error("Warning: the instance's node is still in maintenance");
        }
    }
}

/* Returns a line for each of the @periods, with the command that ends it. */
static const char *maint_describe_remaining(struct cli_call *call, const json_t *periods)
{
    struct buf *text = cli_buf(call);
    for (size_t i = 0; i < json_array_size(periods) && i < REMAINING_SHOWN; i++) {
        const json_t *period = json_array_get(periods, i);
        struct buf *flags = cli_buf(call);
        if (strcmp(object_str(period, "Period"), "node") == 0 && object_str(period, "Host")[0]) {
            buf_add_str(flags, "-host=");
            shell_quote(flags, slice_str(object_str(period, "Host")));
        } else {
            maint_add_selection(flags, object_str(period, "ID"), object_str(period, "Node"),
                                object_str(period, "Host"));
            buf_add_str(flags, " -period=");
            shell_quote(flags, slice_str(object_str(period, "Period")));
        }
        escape_line(text, "    %s maint -disable %s  # %s", call->program, cli_string(flags),
                    object_str(period, "Reason"));
    }
    if (json_array_size(periods) > REMAINING_SHOWN) {
        buf_printf(text, "    ... and %zu more\n", json_array_size(periods) - REMAINING_SHOWN);
    }
    return cli_sprintf(call, "%.*s", (int)text->len - 1, cli_string(text));
}

/* ---- through the agent ---- */

static int maint_change_at_agent(struct cli_call *call, const struct maint_target *target)
{
    const struct maint_values *v = call->values;
    if (v->duration != NULL || v->period != NULL) {
        return cli_error(
            "%s: -duration and -period need the servers, and the agent is disconnected",
            maint_failure(call));
    }
    struct cli_request *q = maint_agent_request(call);
    cli_param(q, "enable", v->enable ? "true" : "false");
    cli_param(q, "reason", v->reason != NULL ? v->reason : "");
    if (!cli_try(q)) {
        return cli_error("%s: %s", maint_failure(call), q->error.text);
    }
    if (v->service != NULL && strstr(q->response.warnings, "stays in maintenance") != NULL) {
        return cli_error(
            "%s: only the servers can end the instance's period, and the agent is disconnected. "
            "Repeat the command later, or on another host.",
            maint_failure(call));
    }
    maint_warn(q);
    if (v->enable && v->service != NULL && target->needs_agent) {
        (void)cli_error(
            "Warning: this period ends if the program deregisters. Repeat the command when the "
            "agent is connected.");
    }
    return maint_report(call, target);
}

/* ---- through the servers ---- */

/* Returns a new object that selects @target in a request, or NULL if a name is not UTF-8. */
static json_t *maint_selection(const struct maint_target *target)
{
    return json_pack("{s:s,s:s,s:s,s:o*}", "Node", target->host[0] != '\0' ? "" : target->node,
                     "Host", target->host, "Service", target->service, "IDs",
                     target->id[0] != '\0' ? json_pack("[s]", target->id) : NULL);
}

/* Starts or ends @period of @target. Returns false after printing an error. */
static bool maint_put(struct cli_call *call, const struct maint_target *target, const char *period)
{
    const struct maint_values *v = call->values;
    json_t *body = cli_own(call, maint_selection(target));
    (void)json_object_update_new(body, /* a failure is detected below */
                                 json_pack("{s:b,s:s,s:s*,s:s*}", "Enable", v->enable, "Period",
                                           period, "Reason", v->reason, "Duration", v->duration));
    if (json_object_get(body, "Period") == NULL ||
        (v->reason != NULL && json_object_get(body, "Reason") == NULL) ||
        (v->duration != NULL && json_object_get(body, "Duration") == NULL)) {
        (void)cli_error("%s: the values of the flags must be valid UTF-8", maint_failure(call));
        return false;
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/maintenance");
    q->body = slice_str(cli_encode(call, body, 0));
    if (!cli_send(q, "%s", maint_failure(call))) {
        return false;
    }
    maint_warn(q);
    return true;
}

static const json_t *maint_find_period(const json_t *periods, const char *name)
{
    for (size_t i = 0; i < json_array_size(periods); i++) {
        if (strcmp(name, "all") == 0 ||
            strcmp(object_str(json_array_get(periods, i), "Period"), name) == 0) {
            return json_array_get(periods, i);
        }
    }
    return NULL;
}

static int maint_start(struct cli_call *call, const struct maint_target *target)
{
    const struct maint_values *v = call->values;
    const char *name = v->service == NULL ? "node" : v->all ? "service" : "maint";
    if (!maint_put(call, target, v->service != NULL ? name : "agent")) {
        return 1;
    }
    maint_warn_of_node(call, target);
    const int status = maint_report(call, target);
    const json_t *period =
        v->duration != NULL ? maint_find_period(maint_periods_of(call, target, NULL), name) : NULL;
    if (period != NULL && object_str(period, "Until")[0] == '\0') {
        (void)cli_error("Warning: it does not end, because it was already enabled without an end");
    } else if (period != NULL) {
        escape_line(&call->out, "It ends at %s", object_str(period, "Until"));
    }
    return status != 0 ? status : cli_flush(call);
}

/* Returns the ID that all of the @periods have, if it is from the console or -all. Otherwise
 * returns NULL.
 */
static const char *maint_only_other_period(const json_t *periods)
{
    const char *name = object_str(json_array_get(periods, 0), "Period");
    for (size_t i = 0; i < json_array_size(periods); i++) {
        if (strcmp(object_str(json_array_get(periods, i), "Period"), name) != 0) {
            return NULL;
        }
    }
    const bool is_generated = strchr(name, '-') != NULL;
    return is_generated || strcmp(name, "service") == 0 ? name : NULL;
}

/* Ends those of the @periods of an instance or service that the flags select. Returns false after
 * printing an error. */
static bool maint_end_selected(struct cli_call *call,
                               const struct maint_target *target,
                               const json_t *periods,
                               bool is_filtered,
                               bool *has_ended)
{
    const struct maint_values *v = call->values;
    const char *selected = v->period != NULL ? v->period
                           : v->all          ? "service"
                                             : maint_only_other_period(periods);
    const char *const names[] = {selected != NULL ? selected : "maint",
                                 selected != NULL ? NULL : "agent"};
    /* A request for no period still verifies the target and the permission. */
    const bool sends_all = is_filtered || json_array_size(periods) == 0;
    for (size_t i = 0; i < 2 && names[i] != NULL; i++) {
        const bool exists = maint_find_period(periods, names[i]) != NULL;
        if ((exists || sends_all) && !maint_put(call, target, names[i])) {
            return false;
        }
        *has_ended |= exists;
    }
    if (selected != NULL && v->period == NULL && strcmp(selected, "service") != 0) {
        (void)cli_error(
            "Warning: this ends a maintenance period that was started in the console or with "
            "/v1/x/maintenance");
    }
    return true;
}

static int maint_end(struct cli_call *call, const struct maint_target *target)
{
    const struct maint_values *v = call->values;
    bool is_filtered = false;
    const json_t *before = maint_periods_of(call, target, &is_filtered);
    bool has_ended = is_filtered || (v->service == NULL && json_array_size(before) > 0);
    if (before == NULL ||
        (v->service == NULL ? !maint_put(call, target, "agent")
                            : !maint_end_selected(call, target, before, is_filtered, &has_ended))) {
        return 1;
    }
    const json_t *after = maint_periods_of(call, target, &is_filtered);
    if (after == NULL) {
        return 1;
    }
    if (json_array_size(after) > 0 && v->service == NULL) {
        return cli_error("%s: another client has enabled it again", maint_failure(call));
    }
    if (json_array_size(after) > 0 && !has_ended) {
        return cli_error("%s: the maintenance has another period. To end it, run:\n%s",
                         maint_failure(call), maint_describe_remaining(call, after));
    }
    if (json_array_size(after) > 0) {
        (void)cli_error(
            "Warning: the instance stays in maintenance, because it has another period. To end "
            "it, run:\n%s",
            maint_describe_remaining(call, after));
    } else if (is_filtered && v->service != NULL) {
        (void)cli_error("Warning: another period may remain, which the token cannot read");
    } else if (!has_ended) {
        (void)cli_error("Warning: maintenance mode was not enabled");
    }
    maint_warn_of_node(call, target);
    return maint_report(call, target);
}

/* Returns false if callers would lose their last usable instance, and the user declines. */
static bool maint_confirm(struct cli_call *call, struct maint_target target)
{
    const struct maint_values *v = call->values;
    if (v->service == NULL && target.node[0] == '\0' && target.host[0] == '\0') {
        const json_t *own = impact_locate(call, NULL);
        if (own == NULL) {
            return true; /* the request itself reports the cause */
        }
        target.node = object_str(own, "Node");
        target.host = object_str(own, "Host");
    }
    return !impact_show(impact_request(call, maint_selection(&target)), true) ||
           terminal_confirm(v->yes, "Enable maintenance?");
}

static int maint_run(struct cli_call *call)
{
    struct maint_values *v = call->values;
    struct maint_target target;
    const char *conflict = maint_conflict(v);
    if (conflict != NULL) {
        return cli_error("%s", conflict);
    }
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    if (!v->enable && !v->disable) {
        return maint_list(call);
    }
    v->service = maint_is_empty(v->service) ? NULL : v->service;
    if (!maint_find_target(call, &target) || (v->enable && !maint_confirm(call, target))) {
        return 1;
    }
    const bool is_consul = strcmp(call->program, "consul") == 0;
    if (target.needs_agent || (is_consul && target.is_local && v->enable && v->duration == NULL)) {
        return maint_change_at_agent(call, &target);
    }
    return v->enable ? maint_start(call, &target) : maint_end(call, &target);
}

const struct cli_command cli_maint = {
    .name = "maint",
    .max_args = CLI_UNLIMITED, /* conflicting flags are reported first */
    .synopsis = "Enable or disable maintenance mode",
    .help =
        "Enables or disables maintenance mode for an instance, a service, a node or a host. "
        "Maintenance mode adds a critical check, so queries for healthy instances no longer return "
        "the affected instances. It lasts until you disable it or its duration ends, also if the "
        "program or its agent restarts. Without flags, the command lists all maintenance in the "
        "cluster.\n\n"
        "If callers would lose their last usable instance, the command warns first. At a terminal, "
        "it then asks for confirmation.\n\n"
        "Without -service, the command changes this host: the agent's node or, on a host without "
        "an agent, all instances at its address. -node and -host select another one. The "
        "maintenance of a server's node does not affect instances that run on other hosts.\n\n"
        "With -service, the instance can be on any node. If several instances have the ID, the "
        "command changes the one on this host. Without such an instance, it lists the candidates "
        "and fails; select one with -node or -host.\n\n"
        "An instance returns when its last maintenance period ends. -disable ends the periods of "
        "this command and of the agent API or, without those, an only period from -all or the "
        "console. "
        "-disable -all ends only the period of -enable -all. It "
        "prints the commands that end any remaining ones.\n\n"
        "The token needs node:write for a node or another host, and service:write for an instance. "
        "To find an instance on another node, it also needs node:read.",
    .example =
        "rollcall maint -enable -service=web-1 -reason=\"Kernel upgrade\"\n"
        "rollcall maint -disable -service=web-1\n"
        "rollcall maint -enable -service=web -all -duration=2h",
    .flags = maint_flags,
    .values_size = sizeof(struct maint_values),
    .api = CLI_AGENT_API,
    .run = maint_run,
};
