/* services register and services deregister. The definitions come from flags or from files. The
 * agent's configuration parser reads the files, and validates but ignores their other settings. */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "agent/config/loader.h"
#include "base/escape.h"
#include "base/net/ip.h"
#include "base/text.h"
#include "cli/input.h"
#include "cli/show.h"

struct service_values {
    const char *id, *name, *address, *kind, *socket, *format;
    uint64_t port;
    struct flag_list meta, tag, tagged_address, route;
};

static const struct flag register_flags[] = {
    {"format", FLAG_STRING, offsetof(struct service_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"id", FLAG_STRING, offsetof(struct service_values, id), "value",
     "ID of the instance. The default is the service name."},
    {"name", FLAG_STRING, offsetof(struct service_values, name), "value", "Name of the service."},
    {"address", FLAG_STRING, offsetof(struct service_values, address), "value",
     "Address of the instance. The default is the node's address."},
    {"port", FLAG_U64, offsetof(struct service_values, port), "number", "Port of the instance."},
    {"socket", FLAG_STRING, offsetof(struct service_values, socket), "path",
     "Path of the Unix domain socket that the service listens on."},
    {"meta", FLAG_LIST, offsetof(struct service_values, meta), "key=value",
     "Metadata of the instance; may be repeated."},
    {"tag", FLAG_LIST, offsetof(struct service_values, tag), "value",
     "Tag of the instance; may be repeated."},
    {"tagged-address", FLAG_LIST, offsetof(struct service_values, tagged_address),
     "name=address:port", "Tagged address of the instance; may be repeated."},
    {"route", FLAG_LIST, offsetof(struct service_values, route), "'[METHODS] PATH [options]'",
     "A route for gateways, such as 'GET,POST /v1/orders/{id} auth=required'; may be repeated."},
    {"kind", FLAG_STRING, offsetof(struct service_values, kind), "value",
     "Kind of the service, such as connect-proxy."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const struct flag deregister_flags[] = {
    {"id", FLAG_STRING, offsetof(struct service_values, id), "value", "ID of the instance."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* ---- files ---- */

static void services_print_warnings(const struct config *c)
{
    for (size_t i = 0; i < c->warnings.n; i++) {
        (void)cli_error("Warning: %s", c->warnings.items[i]);
    }
}

/* Appends the service definitions of the file @path to @list. */
static int definitions_of_file(struct cli_call *call,
                               json_t *list,
                               const char *path,
                               struct errmsg *e)
{
    static struct config c; /* too large for the stack */
    struct buf *text = cli_buf(call);
    int rc = input_file(path, text, e);
    if (rc != 0) {
        return rc;
    }
    text_to_utf8(text);
    config_init(&c, true);
    rc = buf_ok(text) ? config_load_hcl(&c, buf_slice(text), path, e)
                      : err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM));
    for (size_t i = 0; rc == 0 && i < c.definitions.n; i++) {
        const struct definition *d = &c.definitions.items[i];
        if (d->service_body != NULL && json_array_append_new(list, json_loads(d->text, 0, NULL))) {
            rc = err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM));
        }
    }
    services_print_warnings(&c);
    config_fini(&c);
    buf_fini(text);
    return rc;
}

/* Reads a file, or the files of a directory that an agent would read, in the same order. */
static int definitions_of_path(struct cli_call *call,
                               json_t *list,
                               const char *path,
                               struct errmsg *e)
{
    struct stat st;
    if (strcmp(path, "-") == 0 || stat(path, &st) != 0 || !S_ISDIR(st.st_mode)) {
        return definitions_of_file(call, list, path, e);
    }
    static struct config c; /* too large for the stack */
    struct config_list files = {0};
    config_init(&c, true);
    int rc = config_list_directory(&c, path, &files, e);
    for (size_t i = 0; rc == 0 && i < files.n; i++) {
        rc = definitions_of_file(call, list, files.items[i], e);
    }
    config_fini(&c);
    return rc;
}

/* ---- flags ---- */

/* Rejects an address that no client could use. Host names are not checked. */
static int check_service_address(const char *flag, const char *text, struct errmsg *e)
{
    const char *colon = strchr(text, ':');
    bool v6 = colon != NULL && strchr(colon + 1, ':') != NULL;
    if (text[0] == '[' || (colon != NULL && !v6)) {
        return err_set(e, E_INVAL, "%s %s: expected an address without a port or brackets", flag,
                       text);
    }
    bool v4 = text[0] != '\0' && text[strspn(text, "0123456789.")] == '\0';
    bool good = (!v6 && !v4) || ip_version(slice_str(text)) != 0;
    return good ? 0 : err_set(e, E_INVAL, "%s %s: not an IP address", flag, text);
}

/* Parses "name=address:port". Returns {"Address": ..., "Port": ...}, or NULL if it is invalid. */
static json_t *tagged_address(const char *text, char name[64])
{
    const char *eq = strchr(text, '=');
    const char *colon = eq == NULL ? NULL : strrchr(eq, ':');
    if (eq == NULL || eq == text || (size_t)(eq - text) >= 64) {
        return NULL;
    }
    memcpy(name, text, (size_t)(eq - text));
    name[eq - text] = '\0';
    bool bare = colon == NULL || strchr(eq, ':') != colon; /* no port, or a bare IPv6 address */
    bare = bare && eq[1] != '[';
    const char *start = eq[1] == '[' ? eq + 2 : eq + 1;
    const char *end = bare ? eq + strlen(eq) : eq[1] == '[' ? strchr(eq, ']') : colon;
    if (end == NULL || end < start) {
        return NULL;
    }
    return json_pack("{s:s%, s:i}", "Address", start, (size_t)(end - start), "Port",
                     bare || colon < end ? 0 : (int)strtol(colon + 1, NULL, 10));
}

static int put_pairs(json_t *to, const struct flag_list *l, struct errmsg *e)
{
    for (size_t i = 0; i < l->n; i++) {
        const char *eq = strchr(l->items[i], '=');
        size_t n = eq == NULL ? strlen(l->items[i]) : (size_t)(eq - l->items[i]);
        if (json_object_setn_new(to, l->items[i], n, json_string(eq == NULL ? "" : eq + 1)) != 0) {
            return err_set(e, E_INVAL, "-meta %s: not valid UTF-8", l->items[i]);
        }
    }
    return 0;
}

static int append_strings(json_t *array,
                          const char *flag,
                          const struct flag_list *values,
                          struct errmsg *e)
{
    for (size_t i = 0; i < values->n; i++) {
        if (json_array_append_new(array, json_string(values->items[i])) != 0) {
            return err_set(e, E_INVAL, "%s %s: not valid UTF-8", flag, values->items[i]);
        }
    }
    return 0;
}

/* Appends the definition that the flags describe to @list. */
static int add_from_flags(struct cli_call *call, json_t *list, struct errmsg *e)
{
    const struct service_values *v = call->values;
    json_t *service = cli_own(call, json_object());
    json_t *meta = cli_own(call, json_object());
    json_t *tags = cli_own(call, json_array());
    json_t *tagged = cli_own(call, json_object());
    json_t *routes = cli_own(call, json_array());
    if (v->port > 65535) {
        return err_set(e, E_INVAL, "-port: must be at most 65535");
    }
    if ((v->address != NULL && check_service_address("-address", v->address, e) != 0) ||
        put_pairs(meta, &v->meta, e) != 0 || append_strings(tags, "-tag", &v->tag, e) != 0 ||
        append_strings(routes, "-route", &v->route, e) != 0) {
        return E_INVAL;
    }
    for (size_t i = 0; i < v->tagged_address.n; i++) {
        char name[64];
        json_t *address = tagged_address(v->tagged_address.items[i], name);
        if (address == NULL || json_object_set_new(tagged, name, address) != 0) {
            return err_set(e, E_INVAL, "-tagged-address %s: not of the form name=address:port",
                           v->tagged_address.items[i]);
        }
        if (check_service_address("-tagged-address", object_str(address, "Address"), e) != 0) {
            return E_INVAL;
        }
    }
    object_set_str(service, "ID", v->id);
    object_set_str(service, "Name", v->name);
    object_set_str(service, "Address", v->address);
    object_set_str(service, "Kind", v->kind);
    object_set_str(service, "SocketPath", v->socket);
    /* Consul does not know the field Routes, so it is omitted if it is empty. */
    json_t *rest =
        json_pack("{s:o*, s:O, s:O, s:O, s:O*}", "Port",
                  v->port > 0 ? json_integer((json_int_t)v->port) : NULL, "Meta", meta, "Tags",
                  tags, "TaggedAddresses", tagged, "Routes", v->route.n > 0 ? routes : NULL);
    const bool added = json_object_update(service, cli_own(call, rest)) == 0 &&
                       json_array_append(list, service) == 0;
    return added ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

/* Fills @list from the files in the arguments, or from the flags if there are none. */
static int definitions(struct cli_call *call, json_t *list, struct errmsg *e)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0) {
        return add_from_flags(call, list, e);
    }
    if (v->id != NULL || v->name != NULL) {
        return err_set(e, E_INVAL, "Service definition files cannot be combined with flags");
    }
    int rc = 0;
    for (int i = 0; rc == 0 && i < call->n_args; i++) {
        rc = definitions_of_path(call, list, call->args[i], e);
    }
    return rc != 0 || json_array_size(list) > 0
               ? rc
               : err_set(e, E_INVAL, "%s: contains neither \"service\" nor \"services\"",
                         call->args[0]);
}

/* Calls @action for each definition, until one fails. Returns the exit status. */
static int for_each_definition(struct cli_call *call,
                               int (*action)(struct cli_call *call, const json_t *definition))
{
    struct errmsg e;
    json_t *list = cli_own(call, json_array());
    int status = definitions(call, list, &e) == 0 ? 0 : cli_error("Error: %s", e.text);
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
        (void)cli_error("Warning: invalid routes were ignored: %s", q->response.route_errors);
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
    if (call->n_args == 0 && v->name == NULL) {
        return cli_usage_error(
            call,
            "Service registration requires at least one argument or flags: give -name=NAME, or a "
            "file with definitions");
    }
    if (!cli_format_is_valid(v->format)) {
        return cli_error("-format: must be pretty or json, not \"%s\"", v->format);
    }
    return for_each_definition(call, register_one);
}

const struct cli_command cli_services_register = {
    .name = "services register",
    .args = "[options] [FILE...]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Register service instances",
    .help =
        "Registers one instance from flags, or the instances that are defined in HCL or JSON "
        "files. If FILE is a directory, its .hcl and .json files are read. Use - for standard "
        "input.",
    .example =
        "rollcall services register -name=web -id=web-1 -address=10.0.0.5 -port=8080 \\\n"
        "    -tag=v2 -route='GET /shop/cart'",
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
            "send the request to that agent",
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

static int deregister_one(struct cli_call *call, const json_t *definition)
{
    const char *id = object_str(definition, "ID");
    id = id[0] == '\0' ? object_str(definition, "Name") : id;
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
    if (call->n_args == 0 && v->id == NULL) {
        return cli_usage_error(
            call,
            "Service deregistration requires at least one argument or flags: give -id=ID, or a "
            "file with definitions");
    }
    return for_each_definition(call, deregister_one);
}

const struct cli_command cli_services_deregister = {
    .name = "services deregister",
    .args = "[options] [FILE...]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Deregister service instances",
    .help =
        "Deregisters the instance with the ID given by -id, or the instances that are defined in "
        "files. Files are read in the same way as by `services register`.",
    .example = "rollcall services deregister -id=web-1",
    .flags = deregister_flags,
    .values_size = sizeof(struct service_values),
    .api = CLI_AGENT_API,
    .run = deregister_run,
};
