/* routes list, match, conflicts. */
#include <stdio.h>
#include <string.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/table.h"

/* Parameters of the API, in the order of their flags. */
struct routes_values {
    const char *format;
    const char *service, *host, *method, *path, *auth, *label, *filter;
    bool passing;
};

#define ROW(flag, kind, member, value, help)                                   \
    {                                                                          \
        flag, FLAG_##kind, offsetof(struct routes_values, member), value, help \
    }
#define FORMAT_ROW \
    ROW("format", STRING, format, "{pretty|json}", "Output format: pretty (default) or json.")
#define END_ROW                        \
    {                                  \
        NULL, FLAG_BOOL, 0, NULL, NULL \
    }

/* ---- asking ---- */

static void add_params(struct buf *path, const struct routes_values *v)
{
    query_add(path, "service", v->service);
    query_add(path, "host", v->host);
    query_add(path, "method", v->method);
    query_add(path, "path", v->path);
    query_add(path, "auth", v->auth);
    query_add(path, "label", v->label);
    query_add(path, "filter", v->filter);
    query_add(path, "passing", v->passing ? "true" : NULL);
}

static int show(const struct cli_call *call,
                struct buf *path,
                void (*pretty)(struct buf *out, const json_t *root))
{
    const struct routes_values *v = call->values;
    buf_add_char(path, '\0');
    const int status =
        answer_show(&call->client, v->format, "routes", buf_ok(path) ? path->p : "/", pretty);
    buf_fini(path);
    return status;
}

/* ---- showing ---- */

static void add_joined(struct table *t, const json_t *list, const char *none)
{
    struct buf b = BUF_INIT;
    for (size_t i = 0; i < json_array_size(list); i++) {
        buf_printf(&b, "%s%s", i == 0 ? "" : ",", json_string_value(json_array_get(list, i)));
    }
    table_add(t, b.len == 0 ? slice_str(none) : buf_slice(&b));
    buf_fini(&b);
}

/* A prefix ends in "*", an expression begins with "~": as one writes them. */
static void add_path(struct table *t, const json_t *route)
{
    struct buf b = BUF_INIT;
    const char *match = object_str(route, "Match");
    buf_printf(&b, "%s%s%s", strcmp(match, "regex") == 0 ? "~" : "", object_str(route, "Path"),
               strcmp(match, "prefix") == 0 ? "*" : "");
    table_add(t, buf_slice(&b));
    buf_fini(&b);
}

static void add_route(struct table *t, const json_t *route)
{
    char number[32];
    table_add_str(t, object_str(route, "Service"));
    table_add_str(t, object_str(route, "ID"));
    add_joined(t, json_object_get(route, "Methods"), "any");
    add_joined(t, json_object_get(route, "Hosts"), "any");
    add_path(t, route);
    table_add_str(t, object_str(route, "Auth"));
    (void)snprintf(number, sizeof number, "%lld", object_int(route, "Priority"));
    table_add_str(t, number);
    (void)snprintf(number, sizeof number, "%lld", object_int(route, "Instances"));
    table_add_str(t, number);
}

static void begin_table(struct table *t)
{
    static const char *const head[] = {"Service", "ID",   "Methods",  "Hosts",
                                       "Path",    "Auth", "Priority", "Instances"};
    table_init(t, 8, 2);
    for (size_t i = 0; i < 8; i++) {
        table_add_str(t, head[i]);
    }
}

static void pretty_list(struct buf *out, const json_t *root)
{
    struct table t;
    if (json_array_size(root) == 0) {
        buf_add_str(out, "No routes match the query.\n");
        return;
    }
    begin_table(&t);
    for (size_t i = 0; i < json_array_size(root); i++) {
        add_route(&t, json_array_get(root, i));
    }
    table_print(&t, out);
    table_fini(&t);
}

static void pretty_match(struct buf *out, const json_t *root)
{
    const json_t *route = json_object_get(root, "Route");
    const json_t *instances = json_object_get(root, "Instances");
    struct table t;
    if (!json_is_object(route)) {
        buf_add_str(out, "No route matches this request.\n");
        return;
    }
    begin_table(&t);
    add_route(&t, route);
    table_print(&t, out);
    table_fini(&t);
    const char *path = object_str(root, "Path"); /* an older server does not tell */
    buf_add_str(out, "\n");
    if (*path != '\0') {
        escape_line(out, "The service receives the path %s", path);
    }
    buf_add_str(out,
                json_array_size(instances) == 0 ? "The service has no healthy instance.\n" : "");
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *one = json_array_get(instances, i);
        escape_line(out, "%s  %s:%lld", object_str(one, "ID"), object_str(one, "Address"),
                    object_int(one, "Port"));
    }
}

static void pretty_conflicts(struct buf *out, const json_t *root)
{
    struct table t;
    if (json_array_size(root) == 0) {
        buf_add_str(out, "No conflicts.\n");
        return;
    }
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *one = json_array_get(root, i);
        const json_t *hidden = json_object_get(one, "Hidden");
        begin_table(&t); /* the first serves, the others never do */
        add_route(&t, json_object_get(one, "Serves"));
        for (size_t k = 0; k < json_array_size(hidden); k++) {
            add_route(&t, json_array_get(hidden, k));
        }
        buf_add_str(out, i == 0 ? "" : "\n");
        table_print(&t, out);
        table_fini(&t);
    }
}

/* ---- list, match, conflicts ---- */

static const struct flag list_flags[] = {
    FORMAT_ROW,
    ROW("service", STRING, service, "name", "Show only routes of this service."),
    ROW("host", STRING, host, "name", "Show only routes that match this host."),
    ROW("method", STRING, method, "name", "Show only routes that match this method."),
    ROW("path", STRING, path, "path", "Show only routes that match this path."),
    ROW("auth",
        STRING,
        auth,
        "{none|optional|required}",
        "Show only routes with this authentication requirement."),
    ROW("label", STRING, label, "name[:value]", "Show only routes with this label."),
    ROW("filter",
        STRING,
        filter,
        "expression",
        "Show only routes that match this filter expression."),
    ROW("passing", BOOL, passing, NULL, "Show only routes of services with a healthy instance."),
    END_ROW,
};

static int list_run(struct cli_call *call)
{
    struct buf path = BUF_INIT;
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    buf_add_str(&path, "/v1/routes?");
    add_params(&path, call->values);
    return show(call, &path, pretty_list);
}

const struct cli_command cli_routes_list = {
    .name = "routes list",
    .args = "[options]",
    .synopsis = "List routes in matching order",
    .help = "Lists the routes that services publish, in the order in which they are matched.",
    .example = "rollcall routes list -service=web",
    .flags = list_flags,
    .values_size = sizeof(struct routes_values),
    .http = true,
    .query = true,
    .run = list_run,
};

static const struct flag match_flags[] = {
    FORMAT_ROW,
    ROW("host", STRING, host, "name", "Host of the request."),
    ROW("method", STRING, method, "name", "Method of the request. The default is GET."),
    END_ROW,
};

static int match_run(struct cli_call *call)
{
    struct routes_values *v = call->values;
    struct buf path = BUF_INIT;
    if (call->n_args != 1) {
        return cli_usage_error(call, "Expected one argument, the path of a request, got %d",
                          call->n_args);
    }
    v->path = call->args[0];
    buf_add_str(&path, "/v1/routes/match?");
    add_params(&path, v);
    return show(call, &path, pretty_match);
}

const struct cli_command cli_routes_match = {
    .name = "routes match",
    .args = "[options] PATH",
    .synopsis = "Show the route and instances that serve a request",
    .help =
        "Shows the route that matches a request for PATH, and the healthy instances of the route's "
        "service.",
    .example = "rollcall routes match -method=GET /shop/cart",
    .flags = match_flags,
    .values_size = sizeof(struct routes_values),
    .http = true,
    .query = true,
    .run = match_run,
};

static const struct flag conflicts_flags[] = {FORMAT_ROW, END_ROW};

static int conflicts_run(struct cli_call *call)
{
    struct buf path = BUF_INIT;
    if (call->n_args > 0) {
        return cli_usage_error(call, "Too many arguments (expected 0, got %d)", call->n_args);
    }
    buf_add_str(&path, "/v1/routes/conflicts");
    return show(call, &path, pretty_conflicts);
}

const struct cli_command cli_routes_conflicts = {
    .name = "routes conflicts",
    .args = "[options]",
    .synopsis = "List conflicting routes",
    .help =
        "Lists groups of routes that match the same requests. The first route in each group serves "
        "the requests, and the others are never used.",
    .example = "rollcall routes conflicts",
    .flags = conflicts_flags,
    .values_size = sizeof(struct routes_values),
    .http = true,
    .query = true,
    .run = conflicts_run,
};
