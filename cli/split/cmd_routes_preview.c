/* rollcall routes preview: lists, sets and deletes the hosts that reach one tag of a service. */
#include <string.h>

#include "base/duration.h"
#include "base/escape.h"
#include "cli/columns.h"
#include "cli/show.h"
#include "cli/split/split_gateways.h"

struct preview_values {
    bool deletes, force;
    const char *format, *wait;
    int64_t wait_ns; /* from @wait */
};

static const struct flag preview_flags[] = {
    {"delete", FLAG_BOOL, offsetof(struct preview_values, deletes), NULL,
     "Delete the preview at HOST. Without HOST, delete all previews of the service."},
    {"force", FLAG_BOOL, offsetof(struct preview_values, force), NULL,
     "Set the preview even if no instance has the tag, or if a route serves the host."},
    {"format", FLAG_STRING, offsetof(struct preview_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"wait", FLAG_STRING, offsetof(struct preview_values, wait), "duration",
     "Wait until all gateways have applied the change, and fail after this time."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void preview_pretty(struct buf *out, const json_t *previews)
{
    static const struct column columns[] = {
        {"Service", "Service", cell_value, WRAP},
        {"Host", "Host", cell_value, WRAP},
        {"Tag", "Tag", cell_value, WRAP},
        {"Routes", "Routes", cell_int, NO_WRAP},
        {"Passing instances", "Instances", cell_int, NO_WRAP},
    };
    if (json_array_size(previews) == 0) {
        buf_add_str(out, "No previews\n");
    } else {
        columns_print(out, COLUMNS(columns), previews);
    }
}

/* Sends @q. Returns false after it has printed an error. */
static bool preview_send(struct cli_request *q, const char *action)
{
    if (cli_try(q)) {
        return true;
    }
    const char *hint = q->response.status == 409 ? ". -force sets the preview anyway." : "";
    (void)cli_error("Error %s: %s%s", action, q->error.text, hint);
    return false;
}

/* Returns the previews of the service in the arguments, or NULL after it has printed an error. */
static const json_t *preview_read(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/routes/previews");
    cli_param(q, "service", call->n_args > 0 ? call->args[0] : NULL);
    return preview_send(q, "reading the previews") ? q->json : NULL;
}

static int preview_wait(struct cli_call *call)
{
    const struct preview_values *v = call->values;
    uint64_t index;
    if (v->wait_ns == 0) {
        return 0;
    }
    if (!split_gateways_read_index(call, &index) ||
        split_gateways_wait(call, index, v->wait_ns) != 0) {
        return 1;
    }
    return cli_format_is_json(v->format) ? 0 : cli_println("All gateways have applied it.");
}

/* Prints the errors of the routes of a service's previews. A failed request causes no warning. */
static void preview_warn_of_errors(struct cli_call *call, const char *service)
{
    struct cli_request *q = cli_get(call, "/v1/routes/errors");
    q->is_auxiliary = true;
    const size_t count = cli_try(q) ? json_array_size(q->json) : 0;
    for (size_t i = 0; i < count; i++) {
        const json_t *error = json_array_get(q->json, i);
        if (slice_ieq(slice_str(object_str(error, "Service")), slice_str(service)) &&
            slice_starts(slice_str(object_str(error, "Where")), SLICE_LIT("route preview:"))) {
            struct buf *text = cli_buf(call);
            escape_add(text, slice_str(object_str(error, "Error")), ESCAPE_FIELD);
            (void)cli_error("Warning: %s.", cli_string(text));
        }
    }
}

static int preview_show(struct cli_call *call)
{
    const struct preview_values *v = call->values;
    const json_t *previews = preview_read(call);
    if (previews == NULL || cli_show_json(call, v->format, previews, preview_pretty) != 0) {
        return 1;
    }
    for (size_t i = 0; i < json_array_size(previews); i++) {
        const json_t *preview = json_array_get(previews, i);
        if (object_int(preview, "Routes") == 0) {
            (void)cli_error("Warning: the preview at %s has no routes yet.",
                            object_str(preview, "Host"));
        }
    }
    if (call->n_args > 0 && json_array_size(previews) > 0) {
        preview_warn_of_errors(call, call->args[0]);
    }
    return preview_wait(call);
}

static int preview_set(struct cli_call *call)
{
    const struct preview_values *v = call->values;
    const json_t *body = cli_own(call, json_pack("{s:s}", "Tag", call->args[1]));
    if (body == NULL) {
        return cli_usage_error(call, "The tag is not valid text");
    }
    struct cli_request *q =
        cli_request(call, "PUT", "/v1/routes/preview/%s/%s", call->args[0], call->args[2]);
    q->body = slice_str(cli_encode(call, body, JSON_COMPACT));
    cli_param_if(q, v->force, "force");
    return preview_send(q, "setting the preview") ? preview_show(call) : 1;
}

static int preview_delete(struct cli_call *call)
{
    const struct preview_values *v = call->values;
    const json_t *previews = preview_read(call);
    if (previews == NULL) {
        return 1;
    }
    size_t n_deleted = 0;
    for (size_t i = 0; i < json_array_size(previews); i++) {
        const char *host = object_str(json_array_get(previews, i), "Host");
        if (call->n_args > 1 && !slice_ieq(slice_str(host), slice_str(call->args[1]))) {
            continue;
        }
        if (!preview_send(
                cli_request(call, "DELETE", "/v1/routes/preview/%s/%s", call->args[0], host),
                "deleting the preview")) {
            return 1;
        }
        n_deleted++;
        if (!cli_format_is_json(v->format) &&
            cli_println("Deleted the preview at %s.", host) != 0) {
            return 1;
        }
    }
    if (n_deleted == 0) {
        (void)cli_error("Warning: %s has no preview%s%s, so nothing was deleted.", call->args[0],
                        call->n_args > 1 ? " at " : "", call->n_args > 1 ? call->args[1] : "");
    }
    return cli_format_is_json(v->format) ? preview_show(call) : preview_wait(call);
}

static int preview_run(struct cli_call *call)
{
    struct preview_values *v = call->values;
    if (!cli_format_check(v->format)) {
        return 1;
    }
    if (v->wait != NULL &&
        (duration_parse(slice_str(v->wait), &v->wait_ns) != 0 || v->wait_ns <= 0)) {
        return cli_usage_error(call, "-wait must be a positive duration such as 30s, not \"%s\"",
                               v->wait);
    }
    for (int i = 0; i < call->n_args; i++) {
        if (call->args[i][0] == '-') {
            return cli_usage_error(call, "Flags must come before the service: %s", call->args[i]);
        }
    }
    if ((call->n_args == 0 && (v->deletes || v->wait_ns > 0)) ||
        (call->n_args > 0 && call->args[0][0] == '\0')) {
        return cli_usage_error(call, "Missing SERVICE argument");
    }
    if (v->deletes) {
        return call->n_args > 2 || v->force
                   ? cli_usage_error(call, "-delete takes SERVICE and an optional HOST")
                   : preview_delete(call);
    }
    if (call->n_args == 3) {
        return preview_set(call);
    }
    return call->n_args > 1 || v->force
               ? cli_usage_error(call, "Expected SERVICE TAG HOST to set a preview")
               : preview_show(call);
}

const struct cli_command cli_routes_preview = {
    .name = "routes preview",
    .args = "[options] [SERVICE [TAG HOST]]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Serve one tag of a service at a host of its own",
    .help =
        "Makes gateways send the requests for HOST to the instances of SERVICE that have TAG, also "
        "if a split gives them 0%. The host gets all routes of those instances, with their "
        "protection, and follows their changes. Other hosts are not affected.\n\n"
        "With only SERVICE, the command lists the previews of the service. Without arguments, it "
        "lists all previews. -delete takes SERVICE and an optional HOST.",
    .example =
        "rollcall routes preview -force web green preview.example.org\n"
        "rollcall routes preview web\n"
        "rollcall routes preview -delete web",
    .flags = preview_flags,
    .values_size = sizeof(struct preview_values),
    .api = CLI_QUERY_API,
    .run = preview_run,
};
