/* services register and services deregister. The definitions come from flags or from files
 * (cli/definition.h). */
#include <string.h>
#include <unistd.h>

#include "base/escape.h"
#include "cli/definition.h"
#include "cli/impact.h"
#include "cli/show.h"
#include "cli/terminal.h"

struct service_values {
    struct definition_flags definition; /* must be first */
    const char *kind, *socket, *format;
    bool yes;
};

static const struct flag register_flags[] = {
    {"format", FLAG_STRING, offsetof(struct service_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    DEFINITION_FLAG("id",
                    FLAG_STRING,
                    id,
                    "value",
                    "ID of the instance. The default is the service name."),
    DEFINITION_FLAG("address",
                    FLAG_STRING,
                    address,
                    "value",
                    "Address of the instance. The default is the node's address."),
    DEFINITION_FLAGS("10s", "never"),
    {"socket", FLAG_STRING, offsetof(struct service_values, socket), "path",
     "Path of the Unix domain socket that the service listens on."},
    {"kind", FLAG_STRING, offsetof(struct service_values, kind), "value",
     "Kind of the service, such as connect-proxy."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const struct flag deregister_flags[] = {
    DEFINITION_FLAG("id", FLAG_STRING, id, "value", "ID of the instance."),
    {"yes", FLAG_BOOL, offsetof(struct service_values, yes), NULL, CLI_YES_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Appends the definition that the flags describe to @list. */
static int add_from_flags(struct cli_call *call, json_t *list, struct errmsg *e)
{
    const struct service_values *v = call->values;
    json_t *service = cli_own(call, json_object());
    object_set_str(service, "Kind", v->kind);
    object_set_str(service, "SocketPath", v->socket);
    if (definition_apply_flags(service, &v->definition, e) != 0 ||
        definition_add_checks(service, &v->definition, e) != 0) {
        return E_INVAL;
    }
    return json_array_append(list, service) == 0 ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

/* Fills @list from the files in the arguments, or from the flags if there are none. */
static int definitions(struct cli_call *call, json_t *list, struct errmsg *e)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0) {
        return add_from_flags(call, list, e);
    }
    if (v->definition.id != NULL || v->definition.name != NULL || v->definition.weight != NULL ||
        v->definition.warmup != NULL || definition_has_check_flags(&v->definition)) {
        return err_set(e, E_INVAL, "Service definition files cannot be combined with flags");
    }
    int rc = 0;
    for (int i = 0; rc == 0 && i < call->n_args; i++) {
        rc = definition_read_path(call, list, call->args[i], e);
    }
    return rc != 0 || json_array_size(list) > 0
               ? rc
               : err_set(e, E_INVAL, "%s: contains neither \"service\" nor \"services\"",
                         call->args[0]);
}

/* Calls @action for each definition, until one fails. The optional @confirm can first reject the
 * whole list. Returns the exit status. */
static int for_each_definition(struct cli_call *call,
                               bool (*confirm)(struct cli_call *call, const json_t *list),
                               int (*action)(struct cli_call *call, const json_t *definition))
{
    struct errmsg e;
    json_t *list = cli_own(call, json_array());
    int status = definitions(call, list, &e) == 0 ? 0 : cli_error("Error: %s", e.text);
    if (status == 0 && confirm != NULL && !confirm(call, list)) {
        return 1;
    }
    const size_t mark = cli_mark(call);
    for (size_t i = 0; status == 0 && i < json_array_size(list); i++) {
        status = action(call, json_array_get(list, i));
        cli_release(call, mark);
    }
    return status;
}

static int register_one(struct cli_call *call, const json_t *definition)
{
    const struct service_values *v = call->values;
    const char *name = object_str(definition, "Name");
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/service/register");
    q->body = slice_str(cli_encode(call, definition, JSON_COMPACT));
    if (!cli_send(q, "Error registering service \"%s\"", name)) {
        return 1;
    }
    if (q->response.warnings[0] != '\0') {
        (void)cli_error("Warning: %s", q->response.warnings);
    }
    if (q->response.route_errors[0] != '\0') {
        (void)cli_error("Warning: these routes are not served: %s", q->response.route_errors);
    }
    if (!cli_format_is_json(v->format)) {
        return cli_println("Registered service: %s", name);
    }
    return cli_show_json(call, v->format, cli_own(call, json_pack("{s:s}", "Registered", name)),
                         NULL);
}

static int register_run(struct cli_call *call)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0 && v->definition.name == NULL) {
        return cli_usage_error(
            call,
            "Service registration requires at least one argument or flags: give -name=NAME, or a "
            "file with definitions");
    }
    if (!cli_format_is_valid(v->format)) {
        return cli_error("-format: must be pretty or json, not \"%s\"", v->format);
    }
    return for_each_definition(call, NULL, register_one);
}

const struct cli_command cli_services_register = {
    .name = "services register",
    .args = "[options] [FILE...]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Register service instances",
    .help =
        "Registers one instance from flags, or the instances that are defined in HCL or JSON "
        "files. If FILE is a directory, its .hcl and .json files are read. Use - for standard "
        "input.\n\n"
        "An instance from flags has a health check only if you give -check-http, -check-grpc or "
        "-check-tcp. Without -address, the check connects to 127.0.0.1 on the agent's host.",
    .example =
        "rollcall services register -name=web -id=web-1 -address=10.0.0.5 -port=8080 \\\n"
        "    -tag=v2 -route='GET /shop/cart' -check-http=/health",
    .flags = register_flags,
    .values_size = sizeof(struct service_values),
    .api = CLI_AGENT_API,
    .run = register_run,
};

/* Returns the node that has the instance @id in the catalog, or "" if that is unknown. */
static const char *find_owner_node(struct cli_call *call, const char *id)
{
    const char *filter = cli_sprintf(call, "ServiceID == `%s`", id);
    struct cli_request *q = cli_get(call, "/v1/catalog/services");
    q->is_auxiliary = true;
    cli_param(q, "filter", filter);
    if (strchr(id, '`') != NULL || !cli_try(q) || json_object_size(q->json) == 0) {
        return "";
    }
    q = cli_get(call, "/v1/catalog/service/%s", json_object_iter_key(json_object_iter(q->json)));
    q->is_auxiliary = true;
    cli_param(q, "filter", filter);
    return cli_try(q) ? object_str(json_array_get(q->json, 0), "Node") : "";
}

static bool is_agent(struct cli_call *call, const char *node)
{
    struct cli_request *q = cli_get(call, "/v1/agent/members");
    q->is_auxiliary = true;
    (void)cli_try(q); /* after an error, the node does not count as an agent */
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        if (strcasecmp(object_str(json_array_get(q->json, i), "Name"), node) == 0) {
            return true;
        }
    }
    return false;
}

/* Prints the failure of @q. If another node has the instance, explains how to deregister it. */
static int report_deregister_error(struct cli_call *call,
                                   const struct cli_request *q,
                                   const char *id)
{
    const char *node =
        strstr(q->error.text, "Unknown service ID") != NULL ? find_owner_node(call, id) : "";
    if (node[0] == '\0') {
        return cli_error("Error deregistering service \"%s\": %s", id, q->error.text);
    }
    if (is_agent(call, node)) {
        return cli_error(
            "Error deregistering service \"%s\": it belongs to the agent \"%s\". Use -http-addr to "
            "send the request to that agent. If it is unreachable, use the console or "
            "PUT /v1/x/deregister",
            id, node);
    }
    const json_t *body = cli_own(call, json_pack("{s:s,s:s}", "Node", node, "ServiceID", id));
    return cli_error(
        "Error deregistering service \"%s\": it was registered through the catalog API, so no "
        "agent owns it. Use PUT /v1/catalog/deregister with %s",
        id,
        body != NULL ? cli_encode(call, body, JSON_COMPACT | JSON_ENSURE_ASCII)
                     : "its Node and ServiceID");
}

static const char *deregister_id_of(const json_t *definition)
{
    const char *id = object_str(definition, "ID");
    return id[0] != '\0' ? id : object_str(definition, "Name");
}

/* Shows the combined effect of all definitions, because none of them may be the last instance. */
static bool deregister_confirm(struct cli_call *call, const json_t *list)
{
    const struct service_values *v = call->values;
    json_t *ids = cli_own(call, json_array());
    const char *node = NULL; /* empty: the instances are listed under several servers */
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *found = impact_locate(call, deregister_id_of(json_array_get(list, i)));
        if (found == NULL) {
            break; /* the deregistration stops here too, and reports the cause */
        }
        (void)json_array_append(ids, json_object_get(found, "ID")); /* fails only without memory */
        const char *own = object_str(found, "Node");
        node = node == NULL || strcmp(node, own) == 0 ? own : "";
    }
    if (node != NULL) {
        json_t *selection = json_pack("{s:s,s:O}", "Node", node, "IDs", ids);
        (void)impact_show(impact_request(call, selection), false); /* it asks in any case */
    }
    const size_t n = json_array_size(list);
    return terminal_confirm(v->yes, n == 1 ? cli_sprintf(call, "Deregister %s?",
                                                         deregister_id_of(json_array_get(list, 0)))
                                           : cli_sprintf(call, "Deregister %zu instances?", n));
}

static int deregister_one(struct cli_call *call, const json_t *definition)
{
    const char *id = deregister_id_of(definition);
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/service/deregister/%s", id);
    if (!cli_try(q)) {
        return report_deregister_error(call, q, id);
    }
    escape_line(&call->out, "Deregistered service: %s", id);
    return cli_flush(call);
}

static int deregister_run(struct cli_call *call)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0 && v->definition.id == NULL) {
        return cli_usage_error(
            call,
            "Service deregistration requires at least one argument or flags: give -id=ID, or a "
            "file with definitions");
    }
    if (call->n_args == 1 && strpbrk(call->args[0], "./") == NULL &&
        strcmp(call->args[0], "-") != 0 && access(call->args[0], F_OK) != 0) {
        return cli_error("Error: no file is named \"%s\". To deregister an instance, use -id=ID",
                         call->args[0]);
    }
    return for_each_definition(call, deregister_confirm, deregister_one);
}

const struct cli_command cli_services_deregister = {
    .name = "services deregister",
    .args = "[options] [FILE...]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Deregister service instances",
    .help =
        "Deregisters the instance with the ID given by -id, or the instances that are defined in "
        "files. Files are read in the same way as by `services register`.\n\n"
        "The command first shows the effect on callers. At a terminal, it then asks for "
        "confirmation.",
    .example = "rollcall services deregister -id=web-1",
    .flags = deregister_flags,
    .values_size = sizeof(struct service_values),
    .api = CLI_AGENT_API,
    .run = deregister_run,
};
