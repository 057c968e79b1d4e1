/* Reads and prints the rows of GET /v1/x/maintenance. */
#include "cli/maint/maint.h"

#include <string.h>

#include "base/escape.h"
#include "cli/notice.h"

static void add_optional_line(struct buf *out, const char *label, const char *value)
{
    if (value[0] != '\0') {
        escape_line(out, "  %-7s %s", label, value);
    }
}

/* The first three lines of a node and an instance are those of Consul's command. */
static void add_period(struct buf *out, const json_t *period)
{
    const char *name = object_str(period, "Period");
    const char *host = object_str(period, "Host");
    const bool is_instance = object_str(period, "ID")[0] != '\0';
    if (is_instance) {
        buf_add_str(out, "Service:\n");
        escape_line(out, "  ID:     %s", object_str(period, "ID"));
    } else {
        buf_add_str(out, host[0] != '\0' ? "Host:\n" : "Node:\n");
        escape_line(out, "  Name:   %s", host[0] != '\0' ? host : object_str(period, "Node"));
    }
    escape_line(out, "  Reason: %s", object_str(period, "Reason"));
    if (is_instance) {
        add_optional_line(out, "Node:", object_str(period, "Node"));
        add_optional_line(out, "Host:", host);
        if (strcmp(name, "node") == 0) {
            buf_add_str(out, "  Scope:  all instances of its host\n");
        } else if (strcmp(name, "agent") != 0) {
            add_optional_line(out, "Period:", name);
        }
    }
    add_optional_line(out, "Until:", object_str(period, "Until"));
    if (json_is_false(json_object_get(period, "Registered")) && (is_instance || host[0] == '\0')) {
        buf_add_str(out, "  State:  not registered; it returns in maintenance\n");
    }
    buf_add_char(out, '\n');
}

/* Prints the agent's own maintenance that @listed lacks. That needs no leader and no node:read. */
static void add_agent_periods(struct cli_call *call, const json_t *listed)
{
    struct cli_request *q = cli_get(call, "/v1/agent/checks");
    (void)cli_try(q); /* the caller reports that the list is incomplete */
    const char *id;
    json_t *check;
    json_object_foreach(q->json, id, check)
    {
        const json_t *definition = json_object_get(check, "Definition");
        const char *service_id = object_str(check, "ServiceID");
        bool is_listed = false;
        for (size_t i = 0; !is_listed && i < json_array_size(listed); i++) {
            const json_t *period = json_array_get(listed, i);
            is_listed = strcmp(object_str(period, "ID"), service_id) == 0 &&
                        strcmp(object_str(period, "Node"), object_str(check, "Node")) == 0;
        }
        if (!is_listed && strcmp(object_str(check, "Type"), "maintenance") == 0) {
            add_period(&call->out,
                       cli_own(call, json_pack("{s:s,s:s,s:s,s:s,s:s}", "ID", service_id, "Node",
                                               object_str(check, "Node"), "Reason",
                                               object_str(check, "Notes"), "Period",
                                               object_str(definition, "Period"), "Until",
                                               object_str(definition, "Until"))));
        }
    }
}

int maint_list(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/x/maintenance");
    const bool succeeded = cli_try(q);
    const bool filtered =
        q->response.rights.missing[0] != '\0' || q->response.rights.filtered[0] != '\0';
    const json_t *periods = json_object_get(q->json, "Periods");
    for (size_t i = 0; i < json_array_size(periods); i++) {
        add_period(&call->out, json_array_get(periods, i));
    }
    if (!succeeded || filtered) {
        add_agent_periods(call, periods);
    }
    const int status = cli_flush(call);
    if (!succeeded) {
        return cli_error("Error getting the maintenance of the cluster: %s", q->error.text);
    }
    if (json_is_true(json_object_get(q->json, "MorePeriods"))) {
        (void)cli_error("Warning: the list has only the first %zu periods",
                        json_array_size(periods));
    }
    if (filtered) {
        call->notices |= NOTICE_FILTERED_PRINTED;
        (void)cli_error(
            "Warning: the list omits nodes and services that the token cannot "
            "read. " NOTICE_TOKEN_HINT);
    }
    return status;
}

json_t *maint_periods_of(struct cli_call *call,
                         const struct maint_target *target,
                         bool *is_filtered)
{
    struct cli_request *q = cli_get(call, "/v1/x/maintenance");
    q->is_auxiliary = true;
    cli_param(q, "node", target->node);
    cli_param(q, "host", target->host);
    cli_param(q, "service", target->service);
    cli_param(q, "id", target->id);
    if (!cli_send(q, "%s", maint_failure(call))) {
        return NULL;
    }
    if (is_filtered != NULL) {
        *is_filtered = q->response.rights.filtered[0] != '\0';
    }
    const json_t *all = json_object_get(q->json, "Periods");
    json_t *selected = cli_own(call, json_array());
    const bool is_scope = target->service[0] == '\0' && target->id[0] == '\0';
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *period = json_array_get(all, i);
        const char *id = object_str(period, "ID");
        /* The parameter also finds the instances of other hosts that share the ID. */
        const bool is_other = target->id[0] != '\0' && target->host[0] == '\0' &&
                              target->service[0] != '\0' && strcmp(id, target->id) != 0;
        const bool is_of_scope = strcmp(object_str(period, "Period"), "node") == 0 &&
                                 (target->host[0] != '\0' || id[0] == '\0');
        if (is_scope ? is_of_scope : !is_other) {
            (void)json_array_append(selected, period); /* a failure shortens only a warning */
        }
    }
    return selected;
}
