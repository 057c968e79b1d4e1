/* routes list, routes match and routes conflicts. */
#include <string.h>

#include "base/escape.h"
#include "cli/columns.h"
#include "cli/show.h"
#include "registry/routes/route_split.h"

enum { REJECTIONS_SHOWN = 3 };

/* Parameters of the API, in the order of their flags. */
struct routes_values {
    const char *format;
    const char *service, *host, *method, *path, *auth, *label, *filter;
    bool passing;
};

#define ROW(flag, kind, member, value, help) \
    {flag, FLAG_##kind, offsetof(struct routes_values, member), value, help}
#define FORMAT_ROW \
    ROW("format", STRING, format, "{pretty|json}", "Output format: pretty (default) or json.")
#define END_ROW {NULL, FLAG_BOOL, 0, NULL, NULL}

/* Sends a request with the parameters of the flags. Returns false after it has printed an error. */
static bool routes_send(struct cli_request *q)
{
    const struct routes_values *v = q->call->values;
    cli_param(q, "service", v->service);
    cli_param(q, "host", v->host);
    cli_param(q, "method", v->method);
    cli_param(q, "path", v->path);
    cli_param(q, "auth", v->auth);
    cli_param(q, "label", v->label);
    cli_param(q, "filter", v->filter);
    cli_param_if(q, v->passing, "passing=true");
    return cli_format_check(v->format) && cli_send(q, "Error reading routes");
}

/* ---- rejected routes ---- */

/* /v1/routes/errors also has the gateway policy, splits, and remarks on routes that are listed. */
static bool error_is_rejection(const json_t *error)
{
    const char *where = object_str(error, "Where");
    const char *slash = strrchr(where, '/');
    const bool is_split = slash != NULL && strcmp(slash + 1, ROUTE_SPLIT_ID) == 0;
    return *where != '\0' && !is_split && strcmp(where, ROUTE_POLICY_KEY) != 0 &&
           !slice_starts(slice_str(where), SLICE_LIT("route "));
}

/* Warns about the rejected routes of @service, or of all services if it is NULL or empty. A failed
 * request causes no warning. */
static void routes_warn_rejected(struct cli_call *call, const char *service)
{
    struct cli_request *q = cli_get(call, "/v1/routes/errors");
    q->is_auxiliary = true;
    if (!cli_try(q)) {
        return;
    }
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *error = json_array_get(q->json, i);
        const char *name = object_str(error, "Service");
        const bool is_selected =
            service == NULL || *service == '\0' || slice_ieq(slice_str(name), slice_str(service));
        if (is_selected && error_is_rejection(error) && count++ < REJECTIONS_SHOWN) {
            const char *text =
                cli_sprintf(call, "a route%s%s was rejected (%s): %s", *name != '\0' ? " of " : "",
                            name, object_str(error, "Where"), object_str(error, "Error"));
            struct buf *escaped = cli_buf(call);
            escape_add(escaped, slice_str(text), ESCAPE_FIELD);
            (void)cli_error("Warning: %s", cli_string(escaped));
        }
    }
    if (count > REJECTIONS_SHOWN) {
        (void)cli_error("Warning: %zu of %zu route errors are shown. /v1/routes/errors lists all.",
                        (size_t)REJECTIONS_SHOWN, count);
    }
}

/* ---- output ---- */

static void cell_list_or_any(struct table *t, const json_t *list)
{
    struct buf text = BUF_INIT;
    array_join(&text, list, ",");
    buf_add_str(&text, text.len == 0 ? "any" : "");
    table_take(t, &text);
}

/* Uses the notation of a definition: a prefix ends in "*", and an expression starts with "~". */
static void cell_route_path(struct table *t, const json_t *route)
{
    const char *match = object_str(route, "Match");
    table_printf(t, "%s%s%s", strcmp(match, "regex") == 0 ? "~" : "", object_str(route, "Path"),
                 strcmp(match, "prefix") == 0 ? "*" : "");
}

static bool route_is_closed(const json_t *route)
{
    return json_object_get(route, "Closed") != NULL;
}

static void cell_route_auth(struct table *t, const json_t *route)
{
    const bool is_disabled = json_is_false(json_object_get(route, "Enabled"));
    table_printf(t, "%s%s", route_is_closed(route) ? "closed" : object_str(route, "Auth"),
                 is_disabled && !route_is_closed(route) ? " (disabled)" : "");
}

static const struct column route_columns[] = {
    {"Service", "Service", cell_value, NO_WRAP},
    {"ID", "ID", cell_value, NO_WRAP},
    {"Methods", "Methods", cell_list_or_any, NO_WRAP},
    {"Hosts", "Hosts", cell_list_or_any, NO_WRAP},
    {"Path", NULL, cell_route_path, NO_WRAP},
    {"Auth", NULL, cell_route_auth, NO_WRAP},
    {"Priority", "Priority", cell_int, NO_WRAP},
    {"Instances", "Instances", cell_int, NO_WRAP},
};

static void pretty_list(struct buf *out, const json_t *root)
{
    if (json_array_size(root) == 0) {
        buf_add_str(out, "No routes match the query.\n");
    } else {
        columns_print(out, COLUMNS(route_columns), root);
    }
}

static void pretty_match(struct buf *out, const json_t *root)
{
    const json_t *route = json_object_get(root, "Route");
    const json_t *instances = json_object_get(root, "Instances");
    const char *reason = object_str(root, "Reason");
    if (!json_is_object(route)) {
        const json_t *nearly = json_object_get(root, "Nearly");
        /* Rejected routes are reported on standard error. */
        buf_add_str(out, "No route matches this request.\n");
        for (size_t i = 0; i < json_array_size(nearly); i++) {
            const json_t *near = json_array_get(nearly, i);
            escape_line(out, "The route %s of %s does not match: %s.", object_str(near, "ID"),
                        object_str(near, "Service"), object_str(near, "Because"));
        }
        return;
    }
    columns_print(out, COLUMNS(route_columns), route);
    const char *path = object_str(root, "Path");
    buf_add_str(out, "\n");
    if (route_is_closed(route)) {
        buf_add_str(out,
                    "The route is closed, so gateways deny this request. /v1/routes/errors has "
                    "the reason.\n");
        return;
    }
    if (json_array_size(json_object_get(route, "Scopes")) > 0) {
        buf_add_str(out, "The client needs the scopes ");
        array_join(out, json_object_get(route, "Scopes"), ", ");
        buf_add_str(out, "\n");
    }
    if (*path != '\0') {
        escape_line(out, "The service receives the path %s", path);
    }
    const json_t *splits = json_object_get(root, "Splits");
    for (size_t i = 0; i < json_array_size(splits); i++) {
        const json_t *split = json_array_get(splits, i);
        escape_line(out, "The traffic split of %s is %s. Instances without a share are omitted.",
                    object_str(split, "Service"), object_str(split, "Split"));
    }
    if (*reason != '\0') {
        escape_line(out, "%s", reason);
    } else if (json_array_size(instances) == 0) {
        buf_printf(out, "The service has no healthy instance%s.\n",
                   json_array_size(splits) > 0 ? " with a share" : "");
    }
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *instance = json_array_get(instances, i);
        escape_line(out, "%s  %s:%lld", object_str(instance, "ID"), object_str(instance, "Address"),
                    object_int(instance, "Port"));
    }
}

static void pretty_conflicts(struct buf *out, const json_t *root)
{
    buf_add_str(out, json_array_size(root) == 0 ? "No conflicts.\n" : "");
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *conflict = json_array_get(root, i);
        json_t *serves = json_object_get(conflict, "Serves");
        json_t *routes = json_is_object(serves) ? json_pack("[O]", serves) : json_array();
        (void)json_array_extend(routes, json_object_get(conflict, "Hidden")); /* it may be absent */
        buf_add_str(out, i > 0 ? "\n" : "");
        columns_print(out, COLUMNS(route_columns), routes);
        if (*object_str(conflict, "Reason") != '\0') {
            escape_line(out, "%s.", object_str(conflict, "Reason"));
        }
        json_decref(routes);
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
    const struct routes_values *v = call->values;
    struct cli_request *q = cli_get(call, "/v1/routes?");
    if (!routes_send(q)) {
        return 1;
    }
    const int status = cli_show_json(call, v->format, q->json, pretty_list);
    routes_warn_rejected(call, v->service);
    return status;
}

const struct cli_command cli_routes_list = {
    .name = "routes list",
    .synopsis = "List routes in matching order",
    .help = "Lists the routes that services publish, in the order in which they are matched.",
    .example = "rollcall routes list -service=web",
    .flags = list_flags,
    .values_size = sizeof(struct routes_values),
    .api = CLI_QUERY_API,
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
    v->path = call->args[0];
    struct cli_request *q = cli_get(call, "/v1/routes/match?");
    if (!routes_send(q)) {
        return 1;
    }
    const int status = cli_show_json(call, v->format, q->json, pretty_match);
    const json_t *route = json_object_get(q->json, "Route");
    /* The errors of other services could displace the reason for a closed route. */
    routes_warn_rejected(call, route_is_closed(route) ? object_str(route, "Service") : NULL);
    return status;
}

const struct cli_command cli_routes_match = {
    .name = "routes match",
    .args = "[options] PATH",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected one argument, the path of a request, got %d",
    .synopsis = "Show the route and instances that serve a request",
    .help =
        "Shows the route that matches a request for PATH, and the healthy instances of the route's "
        "service.",
    .example = "rollcall routes match -method=GET /shop/cart",
    .flags = match_flags,
    .values_size = sizeof(struct routes_values),
    .api = CLI_QUERY_API,
    .run = match_run,
};

static const struct flag conflicts_flags[] = {FORMAT_ROW, END_ROW};

static int conflicts_run(struct cli_call *call)
{
    const struct routes_values *v = call->values;
    return cli_show(cli_get(call, "/v1/routes/conflicts"), v->format, "routes", pretty_conflicts);
}

const struct cli_command cli_routes_conflicts = {
    .name = "routes conflicts",
    .synopsis = "List conflicting routes",
    .help =
        "Lists groups of routes that match the same requests. The first route in each group serves "
        "the requests, and the others are never used. That includes the routes that wait for the "
        "claim of another service.",
    .example = "rollcall routes conflicts",
    .flags = conflicts_flags,
    .values_size = sizeof(struct routes_values),
    .api = CLI_QUERY_API,
    .run = conflicts_run,
};
