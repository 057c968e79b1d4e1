/* rollcall routes split: shows, changes, reverts and completes the traffic split of a service. */
#include <string.h>

#include "cli/show.h"
#include "cli/split/split_complete.h"
#include "cli/split/split_gateways.h"
#include "cli/split/split_output.h"
#include "cli/split/split_request.h"
#include "cli/wait.h"
#include "registry/routes/route_split.h"

struct split_values {
    struct split_write write;
    bool completes, deletes, history, undo;
    const char *format, *wait;
    int64_t wait_ns; /* from @wait */
};

static const struct flag split_flags[] = {
    {"cas", FLAG_STRING, offsetof(struct split_values, write.cas), "index",
     "Change or delete the split only if this is its ModifyIndex. 0 means that it does not exist."},
    {"complete", FLAG_BOOL, offsetof(struct split_values, completes), NULL,
     "Complete a release: give TAG 100%, wait for the gateways, wait until all other instances are "
     "deregistered, and delete the split."},
    {"delete", FLAG_BOOL, offsetof(struct split_values, deletes), NULL,
     "Delete the split. All passing instances then receive requests, also those that had 0%."},
    {"force", FLAG_BOOL, offsetof(struct split_values, write.force), NULL,
     "Give a share also to a tag without a passing instance."},
    {"format", FLAG_STRING, offsetof(struct split_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"history", FLAG_BOOL, offsetof(struct split_values, history), NULL,
     "List the earlier splits of the service, with their authors."},
    {"note", FLAG_STRING, offsetof(struct split_values, write.note), "text",
     "Reason for the change, shown by -history."},
    {"undo", FLAG_BOOL, offsetof(struct split_values, undo), NULL,
     "Return to the split from before the latest change. A second -undo reverses the first."},
    {"wait", FLAG_STRING, offsetof(struct split_values, wait), "duration",
     "Wait until all gateways have reported the split, and fail after this time. With -complete, "
     "it limits the whole command, and the default is " SPLIT_COMPLETE_WAIT "."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *split_key(struct cli_call *call)
{
    struct buf *key = cli_buf(call);
    route_split_key(key, slice_str(call->args[0]));
    return cli_string(key);
}

/* Implements -wait for @split, which is NULL after a deletion. */
static int split_confirm(struct cli_call *call, const json_t *split)
{
    const struct split_values *v = call->values;
    uint64_t index = (uint64_t)object_int(split, "ModifyIndex");
    if (split == NULL && !split_gateways_read_index(call, &index)) {
        return 1;
    }
    if (split_gateways_wait(call, index, v->wait_ns) != 0 ||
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
        split_gateways_warn(call, (uint64_t)object_int(q->json, "ModifyIndex"));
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

/* Stores @body, or deletes the split if it is NULL, and prints the result. */
static int split_change(struct cli_call *call, const char *body, const struct split_write *write)
{
    return split_send(call, body, write) ? split_show(call, split_summary(call, body)) : 1;
}

static int split_set(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const char *body = split_body(call);
    return body == NULL ? 1 : split_change(call, body, &v->write);
}

static int split_delete(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    if (current != NULL && current->json == NULL) { /* a mistyped name must not be a success */
        return cli_error("Error deleting the split: %s has none", call->args[0]);
    }
    return current == NULL ? 1 : split_change(call, NULL, &v->write);
}

/* Returns the first value in @versions that is not the same split as the newest one. Returns NULL
 * if there is none, or if that version is a deletion. */
static const char *split_previous(struct cli_call *call, const json_t *versions)
{
    const char *newest = split_summary(call, object_str(json_array_get(versions, 0), "Value"));
    for (size_t i = 1; i < json_array_size(versions); i++) {
        const char *value =
            json_string_value(json_object_get(json_array_get(versions, i), "Value"));
        if (value == NULL || strcmp(split_summary(call, value), newest) != 0) {
            return value;
        }
    }
    return NULL;
}

/* Writes the previous version again. Unlike `kv undo`, it never deletes the split, because that
 * would raise the share of a canary. */
static int split_undo(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    struct cli_request *q = cli_get(call, "/v1/x/kv-history/%s", split_key(call));
    cli_param(q, "limit", "100"); /* a repeated write is a version too */
    if (current == NULL || !cli_send(q, "Error reading the history of the split")) {
        return 1;
    }
    const char *previous = split_previous(call, q->json);
    if (previous == NULL) {
        return cli_error(
            "Error: history has no split of %s from before the latest change. To stop the requests "
            "to a tag, give it 0%%. To use all passing instances, run the command with -delete.",
            call->args[0]);
    }
    if (current->json == NULL) {
        (void)cli_error(
            "Warning: the latest change deleted the split, so -undo stores it again. That does not "
            "roll back a completed release.");
    }
    struct split_write write = v->write;
    write.cas = write.cas != NULL ? write.cas : split_index(call, current->json);
    write.note = write.note != NULL ? cli_sprintf(call, "undo: %s", write.note) : "undo";
    return split_change(call, previous, &write);
}

/* Names the previews that a completed release leaves. A failed request causes no warning. */
static void split_warn_of_previews(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/routes/previews");
    q->is_auxiliary = true;
    cli_param(q, "service", call->args[0]);
    const size_t count = cli_try(q) ? json_array_size(q->json) : 0;
    if (count > 0) {
        (void)cli_error("Warning: %s still has %zu %s. `%s routes preview -delete %s` removes %s.",
                        call->args[0], count, count == 1 ? "preview" : "previews", call->program,
                        call->args[0], count == 1 ? "it" : "them");
    }
}

/* Returns 0, or 1 after it has printed an error about the flags and arguments. */
static int split_check_usage(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const bool sets = call->n_args > 1 && !v->completes;
    const bool stores = sets || v->completes || v->undo;
    uint64_t index;
    if (v->write.cas != NULL && !slice_to_u64(slice_str(v->write.cas), UINT64_MAX, &index)) {
        return cli_usage_error(call, "-cas must be a ModifyIndex, not \"%s\"", v->write.cas);
    }
    if (sets + v->completes + v->deletes + v->history + v->undo > 1) {
        return cli_usage_error(
            call, "Give only one of TAG=PERCENT, -complete, -delete, -history and -undo");
    }
    if (v->completes && (call->n_args != 2 || strchr(call->args[1], '=') != NULL)) {
        return cli_usage_error(call, "-complete needs the service and one tag, as in: web v2");
    }
    if (v->completes && (call->client.stale || call->client.at != NULL)) {
        return cli_usage_error(call, "-complete needs the current state, so omit -stale and -at");
    }
    if (call->n_args == 0 && (v->deletes || v->history || v->undo || v->wait != NULL)) {
        return cli_usage_error(call, "Missing SERVICE argument");
    }
    if (call->n_args > 0 && strchr(call->args[0], '=') != NULL) {
        return cli_usage_error(call, "Expected the service before \"%s\"", call->args[0]);
    }
    if (!stores && (v->write.force || (v->write.cas != NULL && !v->deletes))) {
        return cli_usage_error(call, "-force and -cas apply only to a command that writes a split");
    }
    return 0;
}

static int split_run(struct cli_call *call)
{
    struct split_values *v = call->values;
    const char *wait = v->wait == NULL && v->completes ? SPLIT_COMPLETE_WAIT : v->wait;
    if (!cli_format_check(v->format) || split_check_usage(call) != 0 ||
        (wait != NULL && !cli_wait_parse(call, "-wait", wait, &v->wait_ns))) {
        return 1;
    }
    if (call->n_args == 0) {
        return cli_show_list(cli_get(call, "/v1/routes/splits"), v->format, "splits", split_pretty);
    }
    if (v->history) {
        return cli_show_list(cli_get(call, "/v1/x/kv-history/%s", split_key(call)), v->format,
                             "splits", split_history_pretty);
    }
    if (v->completes) {
        if (split_complete(call, &v->write, v->wait_ns) != 0) {
            return 1;
        }
        split_warn_of_previews(call);
        return cli_format_is_json(v->format)
                   ? cli_println("null")
                   : cli_println("The release of %s is complete, and %s has no split.",
                                 call->args[1], call->args[0]);
    }
    if (v->undo) {
        return split_undo(call);
    }
    if (call->n_args > 1) {
        return split_set(call);
    }
    return v->deletes ? split_delete(call) : split_show(call, NULL);
}

const struct cli_command cli_routes_split = {
    .name = "routes split",
    .args = "[options] [SERVICE [TAG=PERCENT... | TAG]]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Divide a service's gateway requests among tags",
    .help =
        "Sets the percentage of a service's requests that gateways send to the instances of each "
        "tag, for canary and blue-green releases. The percentages add up to 100, and hold however "
        "many instances each tag has. Instances without one of the tags receive no requests. DNS, "
        "/v1/health and routes with subset= ignore the split.\n\n"
        "With only SERVICE, the command shows the requested and the effective shares. Without "
        "arguments, it shows all splits.\n\n"
        "-complete SERVICE TAG ends a canary or blue-green release. Stop the other instances "
        "while it waits. If another client changes the split meanwhile, that change stays, and "
        "the command fails. After a timeout or an interrupt, TAG keeps 100%, and you can repeat "
        "the command.",
    .example =
        "rollcall routes split -force web stable=95 canary=5\n"
        "rollcall routes split web\n"
        "# Roll back\n"
        "rollcall routes split -force -note='errors in the canary' web stable=100 canary=0\n"
        "rollcall routes split -history web\n"
        "rollcall routes split -delete web\n"
        "# Give v2 all requests, and delete the split when the other instances are gone\n"
        "rollcall routes split -complete -force web v2",
    .flags = split_flags,
    .values_size = sizeof(struct split_values),
    .api = CLI_QUERY_API,
    .run = split_run,
};
