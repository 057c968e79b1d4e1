/* Finds the instance, service, node or host that the flags mean.
 *
 * An instance ID is unique only on its host. Without -node and -host, the instance of this host
 * therefore takes precedence, also if it is not registered now but has a period to end. */
#include "cli/maint/maint.h"

#include <string.h>

#include "base/escape.h"
#include "base/text/shell.h"

enum { INSTANCES_SHOWN = 20, INSTANCES_READ = 1000 };

static const char *or_empty(const char *text)
{
    return text != NULL ? text : "";
}

const char *maint_failure(struct cli_call *call)
{
    const struct maint_values *v = call->values;
    return cli_sprintf(call, "Error %s %s maintenance", v->enable ? "enabling" : "disabling",
                       v->service != NULL ? "service" : "node");
}

void maint_add_selection(struct buf *out, const char *id, const char *node, const char *host)
{
    buf_add_str(out, "-service=");
    shell_quote(out, slice_str(id));
    if (host[0] != '\0' || node[0] != '\0') {
        buf_add_str(out, host[0] != '\0' ? " -host=" : " -node=");
        shell_quote(out, slice_str(host[0] != '\0' ? host : node));
    }
}

static struct maint_target target_from_row(const json_t *row)
{
    return (struct maint_target){.node = object_str(row, "Node"),
                                 .host = object_str(row, "Host"),
                                 .service = object_str(row, "Service"),
                                 .id = object_str(row, "ID")};
}

/* ---- the agent's view ---- */

struct cli_request *maint_agent_request(struct cli_call *call)
{
    const struct maint_values *v = call->values;
    return v->service != NULL
               ? cli_request(call, "PUT", "/v1/agent/service/maintenance/%s", v->service)
               : cli_request(call, "PUT", "/v1/agent/maintenance");
}

/* Sends @q as a dry run, and sets @out to its target. Returns false if it fails. */
static bool target_ask_agent(struct cli_request *q, struct maint_target *out)
{
    q->is_auxiliary = true;
    cli_param_if(q, true, "dry-run");
    if (!cli_try(q) || cli_json(q) == NULL) {
        return false;
    }
    *out = target_from_row(q->json);
    out->is_local = true;
    out->is_cluster_owned = json_is_true(json_object_get(q->json, "ClusterOwned"));
    out->needs_agent = json_is_false(json_object_get(q->json, "Connected"));
    return true;
}

static bool target_report_failure(const struct cli_request *q)
{
    (void)cli_error("%s: %s", maint_failure(q->call), q->error.text);
    return false;
}

/* ---- the servers' view ---- */

/* Requests the instances whose @parameter, "id" or "service", has the value of -service. */
static struct cli_request *target_list_instances(struct cli_call *call, const char *parameter)
{
    const struct maint_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/x/list/instances");
    q->is_auxiliary = true;
    cli_param(q, parameter, v->service);
    cli_param(q, "node", v->node);
    cli_param(q, "sort", "ID");
    cli_param_u64(q, "limit", v->host != NULL ? INSTANCES_READ : INSTANCES_SHOWN);
    (void)cli_try(q); /* a failure leaves the list empty, and the caller reports it */
    return q;
}

static bool target_is_same(const json_t *a, const json_t *b)
{
    return strcmp(object_str(a, "Node"), object_str(b, "Node")) == 0 &&
           strcmp(object_str(a, "Host"), object_str(b, "Host")) == 0 &&
           strcmp(object_str(a, "Service"), object_str(b, "Service")) == 0;
}

/* Appends one period of each instance with the ID that is not registered. Returns false after
 * printing an error. */
static bool target_add_absent(struct cli_call *call, json_t *candidates)
{
    const struct maint_values *v = call->values;
    const struct maint_target filter = {or_empty(v->node), or_empty(v->host), "", .id = v->service};
    const json_t *periods = maint_periods_of(call, &filter, NULL);
    for (size_t i = 0; i < json_array_size(periods); i++) {
        json_t *period = json_array_get(periods, i);
        if (json_is_false(json_object_get(period, "Registered")) &&
            (i == 0 || !target_is_same(period, json_array_get(periods, i - 1)))) {
            (void)json_array_append(candidates, period); /* the search then finds nothing */
        }
    }
    return periods != NULL;
}

/* Returns the candidate that belongs to this host, or NULL. */
static const json_t *target_find_own(struct cli_call *call, const json_t *candidates)
{
    struct maint_target own;
    if (json_array_size(candidates) == 0 ||
        !target_ask_agent(cli_request(call, "PUT", "/v1/agent/maintenance"), &own)) {
        return NULL;
    }
    for (size_t i = 0; i < json_array_size(candidates); i++) {
        const json_t *candidate = json_array_get(candidates, i);
        if (strcmp(object_str(candidate, "Node"), own.node) == 0 &&
            strcmp(object_str(candidate, "Host"), own.host) == 0) {
            return candidate;
        }
    }
    return NULL;
}

/* Prints @problem, and the flags that select each of the @total instances that begin with @rows. */
static void target_report_choices(struct cli_call *call,
                                  const json_t *rows,
                                  long long total,
                                  const char *problem)
{
    struct buf *text = cli_buf(call);
    size_t shown = 0;
    for (; shown < json_array_size(rows) && shown < INSTANCES_SHOWN; shown++) {
        const json_t *row = json_array_get(rows, shown);
        const struct maint_target choice = target_from_row(row);
        const bool is_absent = json_is_false(json_object_get(row, "Registered"));
        struct buf *flags = cli_buf(call);
        maint_add_selection(flags, choice.id, choice.node, choice.host);
        escape_line(text, "    %s  # %s%s%s", cli_string(flags), choice.service,
                    is_absent ? ", not registered" : " at ", object_str(row, "Address"));
    }
    if (total > (long long)shown) {
        buf_printf(text, "    ... and %lld more, which `%s catalog instances SERVICE` lists\n",
                   total - (long long)shown, call->program);
    }
    (void)cli_error("%s: %s:\n%.*s", maint_failure(call), problem, (int)text->len - 1,
                    cli_string(text));
}

/* Explains why the list @found has no instance with the ID. */
static void target_report_unknown(const struct cli_request *found)
{
    struct cli_call *call = found->call;
    const struct maint_values *v = call->values;
    const struct cli_request *named = target_list_instances(call, "service");
    const char *place = v->node != NULL   ? cli_sprintf(call, " on node %s", v->node)
                        : v->host != NULL ? cli_sprintf(call, " on host %s", v->host)
                                          : "";
    if (found->rc != 0) {
        (void)cli_error(
            "%s: Unknown service ID \"%s\", and the search on other nodes has failed: %s\nRun the "
            "command on the instance's host, without -node.",
            maint_failure(call), v->service, found->error.text);
    } else if (object_int(named->json, "Total") > 0) {
        target_report_choices(call, json_object_get(named->json, "Rows"),
                              object_int(named->json, "Total"),
                              cli_sprintf(call,
                                          "\"%s\" is a service name, not an instance ID. Add -all "
                                          "for all of its instances, or select one",
                                          v->service));
    } else {
        (void)cli_error(
            "%s: Unknown service ID \"%s\"%s. %s", maint_failure(call), v->service, place,
            strcmp(object_str(found->json, "Access"), "full") != 0
                ? "To find an instance on another node, the token needs service:read and node:read "
                  "for it."
                : cli_sprintf(call, "`%s catalog instances SERVICE` lists the IDs.",
                              call->program));
    }
}

/* Selects among the absent @candidates and the registered instances with the ID. */
static bool target_select_remote(struct cli_call *call,
                                 json_t *candidates,
                                 struct maint_target *out)
{
    const struct maint_values *v = call->values;
    const struct cli_request *found = target_list_instances(call, "id");
    const json_t *rows = json_object_get(found->json, "Rows");
    const long long unread = object_int(found->json, "Total") - (long long)json_array_size(rows);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        if (v->host == NULL || strcmp(object_str(row, "Host"), v->host) == 0) {
            (void)json_array_append(candidates, row); /* the search then finds nothing */
        }
    }
    const long long total = (long long)json_array_size(candidates) + (v->host == NULL ? unread : 0);
    /* On one node, "web" is sorted before "web@10.0.0.8", and only one instance has that ID. */
    const json_t *first = json_array_get(candidates, 0);
    if (total == 1 || (v->node != NULL && strcmp(object_str(first, "ID"), v->service) == 0)) {
        *out = target_from_row(first);
        return true;
    }
    if (total > 1) {
        target_report_choices(
            call, candidates, total,
            cli_sprintf(call, "several instances have the ID \"%s\". Select an instance",
                        v->service));
        return false;
    }
    /* A server finds a cluster-owned instance even for a token that cannot read its node. */
    struct cli_request *owned =
        v->node == NULL && v->host == NULL ? maint_agent_request(call) : NULL;
    if (owned != NULL && target_ask_agent(owned, out)) {
        return true;
    }
    if (owned != NULL && owned->response.status != 404) {
        return target_report_failure(owned);
    }
    target_report_unknown(found);
    return false;
}

static bool target_find_instance(struct cli_call *call, struct maint_target *out)
{
    const struct maint_values *v = call->values;
    const bool prefers_local = v->node == NULL && v->host == NULL;
    if (prefers_local) {
        struct cli_request *local = maint_agent_request(call);
        cli_param_if(local, true, "local");
        if (target_ask_agent(local, out)) {
            return true;
        }
        if (local->response.status != 404) {
            return target_report_failure(local);
        }
    }
    json_t *candidates = cli_own(call, json_array());
    if (v->disable && !target_add_absent(call, candidates)) {
        return false;
    }
    const json_t *own = prefers_local ? target_find_own(call, candidates) : NULL;
    if (own != NULL) {
        *out = target_from_row(own);
        return true;
    }
    return target_select_remote(call, candidates, out);
}

bool maint_find_target(struct cli_call *call, struct maint_target *out)
{
    const struct maint_values *v = call->values;
    if (v->service != NULL && !v->all) {
        return target_find_instance(call, out);
    }
    *out =
        (struct maint_target){or_empty(v->node), or_empty(v->host), or_empty(v->service), .id = ""};
    if (v->all || v->node != NULL || v->host != NULL) {
        return true;
    }
    /* The agent API's maintenance of a node or host is the same as that of the servers. */
    if (v->duration == NULL) {
        out->is_local = out->needs_agent = true;
        return true;
    }
    struct cli_request *q = maint_agent_request(call);
    return target_ask_agent(q, out) || target_report_failure(q);
}
