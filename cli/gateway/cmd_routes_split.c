/* rollcall routes split: shows, changes and reverts the traffic split of a service. */
#include <poll.h>
#include <string.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/escape.h"
#include "cli/columns.h"
#include "cli/show.h"
#include "registry/routes/route_split.h"

#define OLD_RELEASE_HINT ". Splits need a newer release of the servers."

enum { GATEWAY_POLL_MS = 200 };

struct split_values {
    bool deletes, force, history, undo;
    const char *cas, *format, *note, *wait;
    int64_t wait_ns; /* from @wait */
};

static const struct flag split_flags[] = {
    {"cas", FLAG_STRING, offsetof(struct split_values, cas), "index",
     "Change or delete the split only if this is its ModifyIndex. 0 means that it does not exist."},
    {"delete", FLAG_BOOL, offsetof(struct split_values, deletes), NULL,
     "Delete the split. All passing instances then receive requests, also those that had 0%."},
    {"force", FLAG_BOOL, offsetof(struct split_values, force), NULL,
     "Give a share also to a tag without a passing instance."},
    {"format", FLAG_STRING, offsetof(struct split_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"history", FLAG_BOOL, offsetof(struct split_values, history), NULL,
     "List the earlier splits of the service, with their authors."},
    {"note", FLAG_STRING, offsetof(struct split_values, note), "text",
     "Reason for the change, shown by -history."},
    {"undo", FLAG_BOOL, offsetof(struct split_values, undo), NULL,
     "Return to the split from before the latest change. A second -undo reverses the first."},
    {"wait", FLAG_STRING, offsetof(struct split_values, wait), "duration",
     "Wait until all gateways have reported the split, and fail after this time. A gateway reports "
     "at most every 10s."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *split_key(struct cli_call *call)
{
    struct buf *key = cli_buf(call);
    route_split_key(key, slice_str(call->args[0]));
    return cli_string(key);
}

/* ---- output ---- */

static void split_cell_percent(struct table *t, const json_t *value)
{
    if (json_is_number(value)) {
        table_printf(t, "%g%%", json_number_value(value));
    } else {
        table_add_str(t, "-");
    }
}

/* Prints one split, or an array of them. */
static void split_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Service", "Service", cell_value, WRAP},
        {"Tag", "Tag", cell_value, WRAP},
        {"Requested", "Weight", split_cell_percent, NO_WRAP},
        {"Effective", "Share", split_cell_percent, NO_WRAP},
        {"Passing instances", "Instances", cell_int, NO_WRAP},
    };
    const size_t n = json_is_array(root) ? json_array_size(root) : 1;
    struct buf warnings = BUF_INIT;
    json_t *rows = json_array();
    for (size_t i = 0; i < n; i++) {
        const json_t *split = json_is_array(root) ? json_array_get(root, i) : root;
        const json_t *notes = json_object_get(split, "Warnings");
        json_t *other = json_object_get(split, "Other");
        const size_t first = json_array_size(rows);
        (void)json_array_extend(rows, json_object_get(split, "Splits")); /* fails without memory */
        if (object_int(other, "Instances") > 0) {
            object_set_str(other, "Tag", "(other)");
            (void)json_array_append(rows, other);
        }
        for (size_t k = first; k < json_array_size(rows); k++) {
            object_set_str(json_array_get(rows, k), "Service", object_str(split, "Service"));
        }
        for (size_t k = 0; k < json_array_size(notes); k++) {
            escape_line(&warnings, "Warning for %s: %s.", object_str(split, "Service"),
                        array_str(notes, k));
        }
    }
    if (n == 0) {
        buf_add_str(out, "No service has a split\n");
    } else {
        columns_print(out, COLUMNS(columns), rows);
    }
    buf_add_slice(out, buf_slice(&warnings));
    buf_fini(&warnings);
    json_decref(rows);
}

static void split_cell_version(struct table *t, const json_t *version)
{
    struct route_split split;
    struct buf text = BUF_INIT;
    if (!json_is_string(json_object_get(version, "Value"))) {
        buf_add_str(&text, object_bool(version, "Purged") ? "(purged)" : "(deleted)");
    } else if (route_split_parse(slice_str(object_str(version, "Value")), &split, NULL) == 0) {
        route_split_describe(&text, &split);
    } else {
        buf_add_str(&text, "(invalid)");
    }
    buf_add_str(&text, object_bool(version, "Undo") ? " (undo)" : "");
    table_take(t, &text);
}

static void split_history_pretty(struct buf *out, const json_t *root)
{
    static const struct column columns[] = {
        {"Index", "Index", cell_int, NO_WRAP},     {"Time", "Time", cell_time, NO_WRAP},
        {"Split", NULL, split_cell_version, WRAP}, {"By", NULL, cell_author, WRAP},
        {"Note", "Note", cell_value, WRAP},
    };
    columns_print(out, COLUMNS(columns), root);
}

/* ---- gateways ---- */

/* Returns the names of the @gateways that run a configuration from before @index, or "". */
static const char *split_late_gateways(struct cli_call *call,
                                       const json_t *gateways,
                                       uint64_t index)
{
    struct buf *names = cli_buf(call);
    for (size_t i = 0; i < json_array_size(gateways); i++) {
        const json_t *gateway = json_array_get(gateways, i);
        const char *state = object_str(gateway, "State");
        if ((uint64_t)object_int(gateway, "Index") < index) {
            buf_printf(names, "%s%s (%s)", names->len > 0 ? ", " : "", object_str(gateway, "Name"),
                       strcmp(state, "current") == 0 ? "updating" : state);
        }
    }
    return cli_string(names);
}

/* Returns 0 when all gateways have reported @index. A failed request is repeated until the
 * deadline, because an election may be in progress. */
static int split_wait(struct cli_call *call, uint64_t index)
{
    const struct split_values *v = call->values;
    const uint64_t deadline_ms = clock_mono_ms() + (uint64_t)(v->wait_ns / 1000000);
    const size_t mark = cli_mark(call);
    for (;;) {
        struct cli_request *q = cli_get(call, "/v1/routes/gateways");
        q->is_auxiliary = true;
        const bool is_listed = cli_try(q);
        const bool is_last = clock_mono_ms() >= deadline_ms;
        const char *late = split_late_gateways(call, q->json, index);
        const char *problem = NULL;
        if (!is_listed) {
            problem = is_last || q->response.status == 403 ? q->error.text : NULL;
        } else if (strcmp(q->response.rights.filtered, "true") == 0) {
            problem = "the token lacks service:read for the name of a gateway";
        } else if (json_array_size(q->json) == 0) {
            problem = "no gateway reports its state";
        } else if (late[0] == '\0') {
            return 0;
        } else if (is_last) {
            problem = cli_sprintf(call, "not confirmed by %s", late);
        }
        if (problem != NULL) {
            return cli_error(
                "Error: the split is stored, but -wait has failed: %s. See `%s routes gateways`.",
                problem, call->program);
        }
        cli_release(call, mark);
        (void)poll(NULL, 0, GATEWAY_POLL_MS); /* waking early is harmless */
    }
}

static void split_warn_of_gateways(struct cli_call *call, uint64_t index)
{
    struct cli_request *q = cli_get(call, "/v1/routes/gateways");
    q->is_auxiliary = true;
    const char *late = cli_try(q) ? split_late_gateways(call, q->json, index) : "";
    if (late[0] != '\0') {
        (void)cli_error("Warning: these gateways have not confirmed the split: %s.", late);
    }
}

/* ---- the stored split ---- */

/* Returns the split in the JSON @text as "stable=95 canary=5", or "" if @text is NULL or invalid.
 */
static const char *split_summary(struct cli_call *call, const char *text)
{
    struct route_split split;
    struct buf *summary = cli_buf(call);
    if (text != NULL && route_split_parse(slice_str(text), &split, NULL) == 0) {
        route_split_describe(summary, &split);
    }
    return cli_string(summary);
}

/* Reads the split. The result's `json` is NULL if the service has none. Returns NULL after it has
 * printed an error, which includes a split that differs from @expected, unless that is NULL. */
static const struct cli_request *split_read(struct cli_call *call, const char *expected)
{
    struct cli_request *q = cli_get(call, "/v1/routes/split/%s", call->args[0]);
    if (!cli_try(q) && (q->response.status != 404 || q->response.index == 0)) {
        (void)cli_error("%s: %s%s",
                        expected != NULL ? "The split is stored, but cannot be shown"
                                         : "Error reading the split",
                        q->error.text, q->response.status == 404 ? OLD_RELEASE_HINT : "");
        return NULL;
    }
    const char *found = split_summary(call, cli_encode(call, q->json, 0));
    if (expected != NULL && strcmp(found, expected) != 0) {
        (void)cli_error("Error: another client has meanwhile %s%s.",
                        found[0] != '\0' ? "changed the split to " : "deleted the split", found);
        return NULL;
    }
    return q;
}

/* Implements -wait for @split, which is NULL after a deletion. */
static int split_confirm(struct cli_call *call, const json_t *split)
{
    const struct split_values *v = call->values;
    uint64_t index = (uint64_t)object_int(split, "ModifyIndex");
    if (split == NULL) {
        struct cli_request *q = cli_get(call, "/v1/routes");
        cli_param(q, "service", call->args[0]);
        cli_param(q, "since", "0"); /* the response has the index of the last change of routes */
        if (!cli_send(q, "Error reading the routes")) {
            return 1;
        }
        index = (uint64_t)object_int(q->json, "Index");
    }
    if (split_wait(call, index) != 0 ||
        split_read(call, split_summary(call, cli_encode(call, split, 0))) == NULL) {
        return 1;
    }
    return cli_format_is_json(v->format) ? 0 : cli_println("All gateways have applied it.");
}

/* Prints the split. @written is the summary of what this command has stored, or NULL. */
static int split_show(struct cli_call *call, const char *written)
{
    const struct split_values *v = call->values;
    const struct cli_request *q = split_read(call, written);
    if (q == NULL) {
        return 1;
    }
    if (q->json == NULL && written == NULL) {
        return cli_error("%s has no split, so all of its passing instances receive requests.",
                         call->args[0]);
    }
    int status;
    if (q->json != NULL) {
        status = cli_show_json(call, v->format, q->json, split_pretty);
    } else if (cli_format_is_json(v->format)) {
        status = cli_println("null");
    } else {
        status = cli_println("The split is deleted. All passing instances receive requests.");
    }
    if (status == 0 && v->wait_ns > 0) {
        return split_confirm(call, q->json);
    }
    if (status == 0 && written == NULL) {
        split_warn_of_gateways(call, (uint64_t)object_int(q->json, "ModifyIndex"));
    }
    return status;
}

/* ---- changes ---- */

/* Returns the body for the arguments TAG=PERCENT, or NULL after it has printed an error. */
static const char *split_body(struct cli_call *call)
{
    json_t *groups = cli_own(call, json_array());
    for (int i = 1; i < call->n_args; i++) {
        const char *word = call->args[i];
        const char *equals = strrchr(word, '=');
        uint64_t percent;
        if (word[0] == '-') {
            (void)cli_usage_error(call, "Flags must come before the service: %s", word);
            return NULL;
        }
        if (equals == NULL ||
            !slice_to_u64(slice_trim(slice_str(equals + 1), "%,"), SPLIT_TOTAL, &percent)) {
            (void)cli_usage_error(
                call, "Expected TAG=PERCENT with a whole number from 0 to 100, got \"%s\"", word);
            return NULL;
        }
        json_t *group =
            json_pack("{s:s%,s:i}", "Tag", word, (size_t)(equals - word), "Weight", (int)percent);
        if (json_array_append_new(groups, group) != 0) {
            (void)cli_usage_error(call, "The tag in \"%s\" is not valid text", word);
            return NULL;
        }
    }
    return cli_encode(call, cli_own(call, json_pack("{s:O}", "Splits", groups)), JSON_COMPACT);
}

/* Stores @body, or deletes the split if it is NULL. @cas and @note can be NULL. */
static int split_send(struct cli_call *call, const char *body, const char *cas, const char *note)
{
    const struct split_values *v = call->values;
    struct cli_request *q =
        cli_request(call, body == NULL ? "DELETE" : "PUT", "/v1/routes/split/%s", call->args[0]);
    q->body = slice_str(body == NULL ? "" : body);
    cli_param(q, "cas", cas);
    cli_param(q, "note", note);
    cli_param_if(q, v->force, "force");
    if (cli_try(q)) {
        return cli_response_is_true(q)
                   ? split_show(call, split_summary(call, body))
                   : cli_error("Error changing the split: it has changed since index %s", cas);
    }
    const char *hint = q->response.status == 409   ? ". -force stores the split anyway."
                       : q->response.status == 404 ? OLD_RELEASE_HINT
                                                   : "";
    return cli_error("Error changing the split: %s%s", q->error.text, hint);
}

static int split_set(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const char *body = split_body(call);
    if (body == NULL) {
        return 1;
    }
    struct cli_request *current = cli_get(call, "/v1/routes/split/%s", call->args[0]);
    current->is_auxiliary = true;
    if (v->note != NULL && cli_try(current) &&
        strcmp(split_summary(call, cli_encode(call, current->json, 0)),
               split_summary(call, body)) == 0) {
        (void)cli_error("Warning: the split is unchanged, so history does not record the note.");
    }
    return split_send(call, body, v->cas, v->note);
}

static int split_delete(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    if (current != NULL && current->json == NULL) { /* a mistyped name must not be a success */
        return cli_error("Error deleting the split: %s has none", call->args[0]);
    }
    return current == NULL ? 1 : split_send(call, NULL, v->cas, v->note);
}

/* Writes the previous version again. Unlike `kv undo`, it never deletes the split, because that
 * would raise the share of a canary. */
static int split_undo(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    struct cli_request *q = cli_get(call, "/v1/x/kv-history/%s", split_key(call));
    cli_param(q, "limit", "2");
    if (current == NULL || !cli_send(q, "Error reading the history of the split")) {
        return 1;
    }
    const char *previous = json_string_value(json_object_get(json_array_get(q->json, 1), "Value"));
    if (previous == NULL) {
        return cli_error(
            "Error: history has no split of %s from before the latest change. To stop the requests "
            "to a tag, give it 0%%. To use all passing instances, run the command with -delete.",
            call->args[0]);
    }
    const char *index = cli_sprintf(call, "%lld", object_int(current->json, "ModifyIndex"));
    return split_send(call, previous, v->cas != NULL ? v->cas : index,
                      v->note != NULL ? cli_sprintf(call, "undo: %s", v->note) : "undo");
}

static int split_run(struct cli_call *call)
{
    struct split_values *v = call->values;
    const bool sets = call->n_args > 1;
    if (!cli_format_check(v->format)) {
        return 1;
    }
    if (v->wait != NULL &&
        (duration_parse(slice_str(v->wait), &v->wait_ns) != 0 || v->wait_ns <= 0)) {
        return cli_usage_error(call, "-wait must be a positive duration such as 30s, not \"%s\"",
                               v->wait);
    }
    uint64_t index;
    if (v->cas != NULL && !slice_to_u64(slice_str(v->cas), UINT64_MAX, &index)) {
        return cli_usage_error(call, "-cas must be a ModifyIndex, not \"%s\"", v->cas);
    }
    if (sets + v->deletes + v->history + v->undo > 1) {
        return cli_usage_error(call, "Give only one of TAG=PERCENT, -delete, -history and -undo");
    }
    if (call->n_args == 0 && (v->deletes || v->history || v->undo || v->wait_ns > 0)) {
        return cli_usage_error(call, "Missing SERVICE argument");
    }
    if (call->n_args > 0 && strchr(call->args[0], '=') != NULL) {
        return cli_usage_error(call, "Expected the service before \"%s\"", call->args[0]);
    }
    if ((v->force && !sets && !v->undo) || (v->cas != NULL && !sets && !v->deletes && !v->undo)) {
        return cli_usage_error(call, "-force and -cas apply only to a command that writes a split");
    }
    if (call->n_args == 0) {
        return cli_show_list(cli_get(call, "/v1/routes/splits"), v->format, "splits", split_pretty);
    }
    if (v->history) {
        return cli_show_list(cli_get(call, "/v1/x/kv-history/%s", split_key(call)), v->format,
                             "splits", split_history_pretty);
    }
    if (v->undo) {
        return split_undo(call);
    }
    return sets ? split_set(call) : v->deletes ? split_delete(call) : split_show(call, NULL);
}

const struct cli_command cli_routes_split = {
    .name = "routes split",
    .args = "[options] [SERVICE [TAG=PERCENT...]]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Divide a service's gateway requests among tags",
    .help =
        "Sets the percentage of a service's requests that gateways send to the instances of each "
        "tag, for canary and blue-green releases. The percentages add up to 100, and hold however "
        "many instances each tag has. Instances without one of the tags receive no requests. DNS, "
        "/v1/health and routes with subset= ignore the split.\n\n"
        "With only SERVICE, the command shows the requested and the effective shares. Without "
        "arguments, it shows all splits.",
    .example =
        "rollcall routes split -force web stable=95 canary=5\n"
        "rollcall routes split web\n"
        "# Roll back\n"
        "rollcall routes split -force -note='errors in the canary' web stable=100 canary=0\n"
        "rollcall routes split -history web\n"
        "rollcall routes split -delete web",
    .flags = split_flags,
    .values_size = sizeof(struct split_values),
    .api = CLI_QUERY_API,
    .run = split_run,
};
