/* services register, deregister: from flags, or from the service definitions of files, which the
 * agent's own reader brings to the form of the API. Other things in them are checked and left. */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "agent/config/config.h"
#include "base/escape.h"
#include "base/text.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/input.h"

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

static int definitions_of_text(json_t *list,
                               const char *path,
                               const struct buf *text,
                               struct errmsg *e)
{
    static struct config c; /* large; what it holds is freed below */
    config_init(&c, true);
    int rc = config_load_hcl(&c, buf_slice(text), path, e);
    for (size_t i = 0; rc == 0 && i < c.definitions.n; i++) {
        const struct definition *d = &c.definitions.items[i];
        if (d->service_body != NULL && json_array_append_new(list, json_loads(d->text, 0, NULL))) {
            rc = err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM));
        }
    }
    config_fini(&c);
    return rc;
}

/* The service definitions of a file, appended to @list. */
static int definitions_of_file(json_t *list, const char *path, struct errmsg *e)
{
    struct buf text = BUF_INIT;
    int rc = input_file(path, &text, e);
    text_to_utf8(&text);
    if (rc == 0 && !buf_ok(&text)) {
        rc = err_set(e, E_NOMEM, "%s: %s", path, err_text(E_NOMEM));
    }
    rc = rc == 0 ? definitions_of_text(list, path, &text, e) : rc;
    buf_fini(&text);
    return rc;
}

static int is_definition(const struct dirent *d)
{
    const char *dot = strrchr(d->d_name, '.');
    return dot != NULL && (strcasecmp(dot, ".json") == 0 || strcasecmp(dot, ".hcl") == 0);
}

/* A file, or those of a folder that an agent would read, in its order. */
static int definitions_of_path(json_t *list, const char *path, struct errmsg *e)
{
    struct stat st;
    struct dirent **names;
    if (strcmp(path, "-") == 0 || stat(path, &st) != 0 || !S_ISDIR(st.st_mode)) {
        return definitions_of_file(list, path, e);
    }
    int n = scandir(path, &names, is_definition, alphasort);
    if (n < 0) {
        return err_set(e, err_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
    }
    int rc = 0;
    for (int i = 0; i < n; i++) {
        struct buf file = BUF_INIT;
        buf_printf(&file, "%s/%s", path, names[i]->d_name);
        buf_add_char(&file, '\0');
        bool regular = buf_ok(&file) && stat(file.p, &st) == 0 && S_ISREG(st.st_mode);
        rc = rc == 0 && regular ? definitions_of_file(list, file.p, e) : rc;
        buf_fini(&file);
        free(names[i]);
    }
    free(names);
    return rc;
}

/* ---- flags ---- */

/* What nobody could reach a service at. Names pass: only DNS knows them. */
static int check_service_address(const char *flag, const char *text, struct errmsg *e)
{
    unsigned char parsed[sizeof(struct in6_addr)];
    const char *colon = strchr(text, ':');
    bool v6 = colon != NULL && strchr(colon + 1, ':') != NULL;
    if (text[0] == '[' || (colon != NULL && !v6)) {
        return err_set(e, E_INVAL, "%s %s: expected an address without a port or brackets", flag,
                       text);
    }
    bool v4 = text[0] != '\0' && text[strspn(text, "0123456789.")] == '\0';
    bool good = (!v6 && !v4) || inet_pton(v6 ? AF_INET6 : AF_INET, text, parsed) == 1;
    return good ? 0 : err_set(e, E_INVAL, "%s %s: not an IP address", flag, text);
}

/* "name=address:port" -> {"address": ..., "port": ...}; NULL when it has another form. */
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
                     bare || colon < end ? 0 : atoi(colon + 1));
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

static void put_member(json_t *to, const char *key, const char *value)
{
    if (value != NULL) {
        (void)json_object_set_new(to, key, json_string(value)); /* the agent reports what lacks */
    }
}

/* A definition from the flags. */
static int add_from_flags(json_t *list, const struct service_values *v, struct errmsg *e)
{
    json_t *s = json_object();
    json_t *meta = json_object();
    json_t *tags = json_array();
    json_t *tagged = json_object();
    json_t *routes = json_array();
    put_member(s, "ID", v->id);
    put_member(s, "Name", v->name);
    put_member(s, "Address", v->address);
    put_member(s, "Kind", v->kind);
    put_member(s, "SocketPath", v->socket);
    int rc = v->port > 65535 ? err_set(e, E_INVAL, "-port: must be at most 65535") : 0;
    if (v->port > 0) {
        (void)json_object_set_new(s, "Port", json_integer((json_int_t)v->port)); /* as above */
    }
    rc = rc == 0 && v->address != NULL ? check_service_address("-address", v->address, e) : rc;
    rc = rc == 0 ? put_pairs(meta, &v->meta, e) : rc;
    for (size_t i = 0; rc == 0 && i < v->tag.n; i++) {
        if (json_array_append_new(tags, json_string(v->tag.items[i])) != 0) {
            rc = err_set(e, E_INVAL, "-tag %s: not valid UTF-8", v->tag.items[i]);
        }
    }
    for (size_t i = 0; rc == 0 && i < v->route.n; i++) {
        if (json_array_append_new(routes, json_string(v->route.items[i])) != 0) {
            rc = err_set(e, E_INVAL, "-route %s: not valid UTF-8", v->route.items[i]);
        }
    }
    for (size_t i = 0; rc == 0 && i < v->tagged_address.n; i++) {
        char name[64];
        json_t *a = tagged_address(v->tagged_address.items[i], name);
        if (a == NULL || json_object_set_new(tagged, name, a) != 0) {
            rc = err_set(e, E_INVAL, "-tagged-address %s: not of the form name=address:port",
                         v->tagged_address.items[i]);
        } else {
            rc = check_service_address("-tagged-address", object_str(a, "Address"), e);
        }
    }
    (void)json_object_set_new(s, "Meta", meta); /* as above */
    (void)json_object_set_new(s, "Tags", tags);
    (void)json_object_set_new(s, "TaggedAddresses", tagged);
    if (json_array_size(routes) > 0) { /* Consul does not know the field */
        (void)json_object_set(s, "Routes", routes);
    }
    json_decref(routes);
    if (json_array_append_new(list, s) != 0 && rc == 0) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return rc;
}

/* What to work on: the files given, else the flags. */
static int definitions(const struct cli_call *call, json_t *list, struct errmsg *e)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0) {
        return add_from_flags(list, v, e);
    }
    if (v->id != NULL || v->name != NULL) {
        return err_set(e, E_INVAL, "Service definition files cannot be combined with flags");
    }
    int rc = 0;
    for (int i = 0; rc == 0 && i < call->n_args; i++) {
        rc = definitions_of_path(list, call->args[i], e);
    }
    return rc != 0 || json_array_size(list) > 0
               ? rc
               : err_set(e, E_INVAL, "%s: contains neither \"service\" nor \"services\"",
                         call->args[0]);
}

static int tell_registered(const char *name, const char *format)
{
    struct buf out = BUF_INIT;
    bool json = format != NULL && strcmp(format, "json") == 0;
    json_t *said = json ? json_pack("{s:s}", "Registered", name) : NULL;
    char *text = said != NULL ? json_dumps(said, JSON_INDENT(4)) : NULL;
    buf_printf(&out, json ? "%s\n" : "Registered service: %s\n",
               json && text != NULL ? text : name);
    int status = cli_print(&out);
    free(text);
    json_decref(said);
    buf_fini(&out);
    return status;
}

static int register_one(const struct cli_call *call, const json_t *definition)
{
    struct http_answer a;
    struct errmsg e;
    char *body = json_dumps(definition, JSON_COMPACT);
    int rc = body == NULL ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                          : http_call_ok(&call->client, "PUT", "/v1/agent/service/register",
                                         slice_str(body), &a, &e);
    const char *name = object_str(definition, "Name");
    int status = 0;
    if (rc != 0) {
        status = cli_error("Error registering service \"%s\": %s", name, e.text);
    } else {
        buf_fini(&a.body);
        if (a.warnings[0] != '\0') {
            (void)cli_error("Warning: %s", a.warnings);
        }
        if (a.route_errors[0] != '\0') {
            (void)cli_error("Warning: invalid routes were ignored: %s", a.route_errors);
        }
        status = tell_registered(name, ((const struct service_values *)call->values)->format);
    }
    free(body);
    return status;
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
    if (v->format != NULL && strcmp(v->format, "json") != 0 && strcmp(v->format, "pretty") != 0) {
        return cli_error("-format: must be pretty or json, not \"%s\"", v->format);
    }
    struct errmsg e;
    json_t *list = json_array();
    int status = definitions(call, list, &e) == 0 ? 0 : cli_error("Error: %s", e.text);
    for (size_t i = 0; status == 0 && i < json_array_size(list); i++) {
        status = register_one(call, json_array_get(list, i));
    }
    json_decref(list);
    return status;
}

const struct cli_command cli_services_register = {
    .name = "services register",
    .args = "[options] [FILE...]",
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
    .http = true,
    .run = register_run,
};

/* The nodes that have a service @id, by the catalog; NULL when none has, or nobody can tell. */
static json_t *nodes_with(const struct http_client *c, const char *id)
{
    json_t *services = NULL;
    json_t *found = NULL;
    struct errmsg unused; /* the first error is the one to tell */
    struct buf filter = BUF_INIT;
    struct buf path = BUF_INIT;
    buf_printf(&filter, "ServiceID == `%s`", id);
    buf_add_str(&path, "/v1/catalog/services?filter=");
    http_escape_query(&path, buf_slice(&filter));
    buf_add_char(&path, '\0');
    bool any = strchr(id, '`') == NULL && buf_ok(&path) &&
               answer_get(c, path.p, &services, &unused) == 0 && json_object_size(services) > 0;
    if (any) {
        buf_reset(&path);
        buf_add_str(&path, "/v1/catalog/service/");
        http_escape_path(&path, slice_str(json_object_iter_key(json_object_iter(services))));
        buf_add_str(&path, "?filter=");
        http_escape_query(&path, buf_slice(&filter));
        buf_add_char(&path, '\0');
        any = buf_ok(&path) && answer_get(c, path.p, &found, &unused) == 0;
    }
    buf_fini(&path);
    buf_fini(&filter);
    json_decref(services);
    return any ? found : NULL;
}

static bool is_agent(const struct http_client *c, const char *node)
{
    json_t *members = NULL;
    struct errmsg unused; /* then it is none */
    bool any = false;
    if (answer_get(c, "/v1/agent/members", &members, &unused) == 0) {
        for (size_t i = 0; i < json_array_size(members); i++) {
            any = any || strcasecmp(object_str(json_array_get(members, i), "Name"), node) == 0;
        }
    }
    json_decref(members);
    return any;
}

/* This agent has no service @id. Says who has, and what to do; false when nobody has. */
static bool tell_owner(const struct http_client *c, const char *id)
{
    json_t *found = nodes_with(c, id);
    const char *node = object_str(json_array_get(found, 0), "Node");
    bool any = node[0] != '\0';
    if (any && is_agent(c, node)) {
        (void)cli_error(
            "Error deregistering service \"%s\": it belongs to the agent \"%s\". Use -http-addr to "
            "send the request to that agent",
            id, node);
    } else if (any) {
        json_t *body = json_pack("{s:s,s:s}", "Node", node, "ServiceID", id);
        char *text = json_dumps(body, JSON_COMPACT | JSON_ENSURE_ASCII);
        (void)cli_error(
            "Error deregistering service \"%s\": it was registered through the catalog API, so no "
            "agent owns it. Use PUT /v1/catalog/deregister with %s",
            id, text == NULL ? "its Node and ServiceID" : text);
        free(text);
        json_decref(body);
    }
    json_decref(found);
    return any;
}

static int deregister_one(const struct cli_call *call, const json_t *definition)
{
    const char *id = object_str(definition, "ID");
    id = id[0] == '\0' ? object_str(definition, "Name") : id;
    struct buf path = BUF_INIT;
    buf_add_str(&path, "/v1/agent/service/deregister/");
    http_escape_path(&path, slice_str(id));
    buf_add_char(&path, '\0');
    struct http_answer a;
    struct errmsg e;
    int rc =
        http_call_ok(&call->client, "PUT", buf_ok(&path) ? path.p : "/", slice_str(""), &a, &e);
    buf_fini(&path);
    if (rc != 0 && strstr(e.text, "Unknown service ID") != NULL && tell_owner(&call->client, id)) {
        return 1;
    }
    if (rc != 0) {
        return cli_error("Error deregistering service \"%s\": %s", id, e.text);
    }
    buf_fini(&a.body);
    struct buf out = BUF_INIT;
    escape_line(&out, "Deregistered service: %s", id);
    int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

static int deregister_run(struct cli_call *call)
{
    const struct service_values *v = call->values;
    if (call->n_args == 0 && v->id == NULL) {
        return cli_usage_error(
            call,
            "Service deregistration requires at least one argument or flags: give -id=ID, or a "
            "file "
            "with definitions");
    }
    struct errmsg e;
    json_t *list = json_array();
    int status = definitions(call, list, &e) == 0 ? 0 : cli_error("Error: %s", e.text);
    for (size_t i = 0; status == 0 && i < json_array_size(list); i++) {
        status = deregister_one(call, json_array_get(list, i));
    }
    json_decref(list);
    return status;
}

const struct cli_command cli_services_deregister = {
    .name = "services deregister",
    .args = "[options] [FILE...]",
    .synopsis = "Deregister service instances",
    .help =
        "Deregisters the instance with the ID given by -id, or the instances that are defined in "
        "files. Files are read in the same way as by `services register`.",
    .example = "rollcall services deregister -id=web-1",
    .flags = deregister_flags,
    .values_size = sizeof(struct service_values),
    .http = true,
    .run = deregister_run,
};
