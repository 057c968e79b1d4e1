/* rollcall routes split: shows, changes, reverts and completes the traffic split of a service. */
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/escape.h"
#include "cli/show.h"
#include "cli/split/split_complete.h"
#include "cli/split/split_gateways.h"
#include "cli/split/split_output.h"
#include "cli/split/split_request.h"
#include "cli/split/split_servers.h"
#include "cli/split_notice.h"
#include "cli/wait.h"
#include "registry/acl/acl_rules.h"
#include "registry/routes/route_split.h"

enum { DIRECT_CALLERS_SHOWN = 10 }; /* the most frequent ones */

struct split_values {
    struct split_write write;
    bool completes, deletes, history, undo;
    const char *format, *wait, *lookups;
    int64_t wait_ns; /* from @wait */
    /* The split for lookups that the command has deleted or limited to gateways, or NULL. */
    const json_t *ended;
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
     "Give a share also to a tag without a passing instance, or let lookups become empty."},
    {"format", FLAG_STRING, offsetof(struct split_values, format), "{pretty|json}",
     "Output format: pretty (default) or json."},
    {"history", FLAG_BOOL, offsetof(struct split_values, history), NULL,
     "List the earlier splits of the service, with their authors."},
    {"lookups", FLAG_BOOL_TEXT, offsetof(struct split_values, lookups), NULL,
     "Apply the split to DNS, to health queries with `?passing`, to xDS and to the C library. This "
     "is the default for a new split. With -lookups=false, it applies only to gateways. Later "
     "changes keep the value."},
    {"note", FLAG_STRING, offsetof(struct split_values, write.note), "text",
     "Reason for the change, shown by -history."},
    {"skip-unreachable", FLAG_BOOL, offsetof(struct split_values, write.skips_unreachable), NULL,
     "With -wait or -complete, warn about an unreachable server instead of waiting for it. Use it "
     "if that server is down. A server that is only partitioned keeps the previous split."},
    {"undo", FLAG_BOOL, offsetof(struct split_values, undo), NULL,
     "Return to the percentages from before the latest change. A second -undo reverses the first."},
    {"wait", FLAG_STRING, offsetof(struct split_values, wait), "duration",
     "Wait until all gateways, and all servers that are not stopped, have applied the split, and "
     "fail after this time. It does not wait for client agents, gRPC clients or DNS caches. With "
     "-complete, it limits the whole command, and the default is " SPLIT_COMPLETE_WAIT "."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static const char *split_key(struct cli_call *call)
{
    struct buf *key = cli_buf(call);
    route_split_key(key, slice_str(call->args[0]));
    return cli_string(key);
}

/* Waits for the gateways in the rest of -wait, which has begun at @start_ns. Returns false after it
 * has printed an error. */
static bool split_confirm_gateways(struct cli_call *call, const json_t *split, uint64_t start_ns)
{
    const struct split_values *v = call->values;
    const int64_t rest_ns = v->wait_ns - (int64_t)(clock_mono_ns() - start_ns);
    uint64_t index = (uint64_t)object_int(split, "ModifyIndex");
    return (split != NULL || split_gateways_read_index(call, &index)) &&
           split_gateways_wait(call, index, MAX(rest_ns, 0)) == 0;
}

/* Implements -wait for @split, which is NULL after a deletion. */
static int split_confirm(struct cli_call *call, const json_t *split)
{
    const struct split_values *v = call->values;
    const json_t *for_lookups = v->ended != NULL ? v->ended : split;
    const bool has_gateways = !split_is_only_for_lookups(for_lookups);
    const bool has_lookups = object_bool(for_lookups, "Lookups");
    const uint64_t start_ns = clock_mono_ns();
    const enum split_servers_result servers =
        has_lookups
            ? split_servers_wait(call, cli_wait_begin(call, v->wait_ns), v->write.skips_unreachable)
            : SPLIT_SERVERS_ALL;
    /* A late server must not hide a late gateway. */
    if ((has_gateways && !split_confirm_gateways(call, split, start_ns)) ||
        servers == SPLIT_SERVERS_FAILED) {
        return 1;
    }
    const struct cli_request *q = split_read(call, split_summary(call, cli_encode(call, split, 0)));
    if (q == NULL) {
        return 1;
    }
    if (object_bool(q->json, "Lookups") != object_bool(split, "Lookups")) {
        return cli_error("Error: another client has meanwhile changed -lookups.");
    }
    if (has_lookups && !cli_format_is_json(v->format)) {
        buf_printf(&call->out, "%s\n", split_servers_summary(servers));
    }
    if (!cli_format_is_json(v->format)) {
        buf_add_str(&call->out,
                    has_gateways ? "All gateways have applied it.\n"
                                 : "The service has no route, so no gateway needs to apply it.\n");
    }
    const int status = cli_flush(call);
    if (has_lookups) {
        (void)cli_error(SPLIT_LOOKUPS_NOTE);
    }
    return status;
}

/* Names the clients that have looked up the service, because its split applies only to gateways. */
static void split_warn_of_direct_callers(struct cli_call *call)
{
    struct cli_request *q = cli_get(call, "/v1/x/list/readers");
    cli_param(q, "service", call->args[0]);
    const json_t *rows = json_object_get(split_notice_send(q), "Rows");
    struct buf *names = cli_buf(call);
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (strcmp(object_str(row, "How"), "gateway") != 0 && n++ < DIRECT_CALLERS_SHOWN) {
            buf_add_str(names, n > 1 ? ", " : "");
            escape_add(names, slice_str(object_str(row, "Reader")), ESCAPE_FIELD);
            buf_printf(names, " (%s)", object_str(row, "How"));
        }
    }
    if (n > 0) {
        (void)cli_error(
            "Warning: these direct callers ignore the split: %s%s. To include them, run `%s routes "
            "split -lookups %s`.",
            cli_string(names), n > DIRECT_CALLERS_SHOWN ? " and others" : "", call->program,
            call->args[0]);
    }
}

/* Prints the response @q of split_read(), unless it is NULL, and implements -wait. */
static int split_show(struct cli_call *call, const struct cli_request *q)
{
    const struct split_values *v = call->values;
    if (q == NULL) {
        return 1;
    }
    int status;
    if (q->json != NULL) {
        status = cli_show_json(call, v->format, q->json, split_pretty);
        if (!object_bool(q->json, "Lookups")) {
            split_warn_of_direct_callers(call);
        }
    } else if (cli_format_is_json(v->format)) {
        status = cli_println("null");
    } else {
        status = cli_println("The split is deleted. All passing instances receive requests.");
    }
    return status == 0 && v->wait_ns > 0 ? split_confirm(call, q->json) : status;
}

static int split_get(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *q = split_read(call, NULL);
    if (q != NULL && q->json == NULL) {
        return cli_error("%s has no split, so all of its passing instances receive requests.",
                         call->args[0]);
    }
    const int status = split_show(call, q);
    if (q != NULL && status == 0 && v->wait_ns == 0 && !split_is_only_for_lookups(q->json)) {
        split_gateways_warn(call, (uint64_t)object_int(q->json, "ModifyIndex"));
    }
    return status;
}

/* ---- changes ---- */

/* Returns the groups of the arguments TAG=PERCENT, or NULL after it has printed an error. */
static json_t *split_groups(struct cli_call *call)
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
    return groups;
}

/* Stores @groups as split_store() does, and prints the result. */
static int split_change(struct cli_call *call, json_t *groups, const struct split_write *write)
{
    struct split_values *v = call->values;
    if (write->lookups == SPLIT_OPTION_FALSE) {
        const struct cli_request *current = split_read(call, NULL);
        if (current == NULL) {
            return 1;
        }
        v->ended = object_bool(current->json, "Lookups") ? current->json : NULL;
    }
    return split_show(call, split_store(call, groups, write));
}

static int split_set(struct cli_call *call)
{
    const struct split_values *v = call->values;
    json_t *groups = split_groups(call);
    return groups == NULL ? 1 : split_change(call, groups, &v->write);
}

static int split_delete(struct cli_call *call)
{
    struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    if (current != NULL && current->json == NULL) { /* a mistyped name must not be a success */
        return cli_error("Error deleting the split: %s has none", call->args[0]);
    }
    if (current == NULL || !split_remove(call, &v->write)) {
        return 1;
    }
    v->ended = object_bool(current->json, "Lookups") ? current->json : NULL;
    return split_show(call, split_read(call, ""));
}

/* Returns the first value in @versions that is not the same split as the newest one. Returns NULL
 * if there is none, or if that version is a deletion. */
static const char *split_previous(struct cli_call *call, const json_t *versions)
{
    const char *newest = object_str(json_array_get(versions, 0), "Value");
    const bool has_lookups = route_split_option(slice_str(newest)) == SPLIT_OPTION_TRUE;
    for (size_t i = 1; i < json_array_size(versions); i++) {
        const char *value =
            json_string_value(json_object_get(json_array_get(versions, i), "Value"));
        if (value == NULL || strcmp(split_summary(call, value), split_summary(call, newest)) != 0 ||
            (route_split_option(slice_str(value)) == SPLIT_OPTION_TRUE) != has_lookups) {
            return value;
        }
    }
    return NULL;
}

/* Writes the previous percentages again. Unlike `kv undo`, it never deletes the split or changes
 * the option -lookups, because that could raise the share of a canary. */
static int split_undo(struct cli_call *call)
{
    const struct split_values *v = call->values;
    const struct cli_request *current = split_read(call, NULL);
    struct cli_request *q = cli_get(call, "/v1/x/kv-history/%s", split_key(call));
    cli_param(q, "limit", "100"); /* a repeated write is a version too */
    if (current == NULL || !cli_send(q, "Error reading the history of the split")) {
        return 1;
    }
    if (object_bool(json_array_get(q->json, 1), "Withheld")) {
        return cli_error("Error: -undo needs write permission on the key %s", split_key(call));
    }
    const char *previous = split_previous(call, q->json);
    if (previous == NULL) {
        return cli_error(
            "Error: history has no split of %s from before the latest change. To stop the requests "
            "to a tag, give it 0%%. To use all passing instances, run the command with -delete.",
            call->args[0]);
    }
    struct route_split split;
    struct errmsg e;
    if (route_split_parse(slice_str(previous), &split, &e) != 0) {
        return cli_error("Error: the previous split is invalid: %s", e.text);
    }
    if (strcmp(split_summary(call, previous),
               split_summary(call, cli_encode(call, current->json, 0))) == 0) {
        return cli_error(
            "Error: the latest change affected only -lookups, which -undo keeps. To reverse it, "
            "run the command with -lookups=%s. To roll back a release, give the percentages.",
            split.for_lookups ? "true" : "false");
    }
    struct split_write write = v->write;
    if (current->json == NULL) {
        (void)cli_error(
            "Warning: the latest change deleted the split, so -undo stores it again. That does not "
            "roll back a completed release.");
        if (write.lookups == SPLIT_OPTION_ABSENT) {
            write.lookups = split.for_lookups ? SPLIT_OPTION_TRUE : SPLIT_OPTION_FALSE;
        }
    }
    json_t *groups = cli_own(call, json_array());
    for (unsigned i = 0; i < split.n_groups; i++) {
        /* The server refuses a split that lacks a share. */
        (void)json_array_append_new(groups, json_pack("{s:s,s:i}", "Tag", split.groups[i].tag,
                                                      "Weight", (int)split.groups[i].percent));
    }
    write.cas = write.cas != NULL ? write.cas : split_index(call, current->json);
    write.note = write.note != NULL ? cli_sprintf(call, "undo: %s", write.note) : "undo";
    return split_change(call, groups, &write);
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
    const bool stores = sets || v->completes || v->undo || v->lookups != NULL;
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
    if (v->write.skips_unreachable && v->wait == NULL && !v->completes) {
        return cli_usage_error(call, "-skip-unreachable needs -wait or -complete");
    }
    if (v->lookups != NULL && (v->deletes || v->history)) {
        return cli_usage_error(call, "-lookups cannot be combined with -delete or -history");
    }
    if (call->n_args == 0 && (stores || v->deletes || v->history || v->wait != NULL)) {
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

/* Returns false after it has printed an error. */
static bool split_parse_lookups(struct cli_call *call, struct split_values *v)
{
    bool is_on;
    if (v->lookups == NULL) {
        return true;
    }
    if (flags_parse_bool(v->lookups, &is_on) != 0) {
        (void)cli_usage_error(call, "-lookups must be true or false, not \"%s\"", v->lookups);
        return false;
    }
    v->write.lookups = is_on ? SPLIT_OPTION_TRUE : SPLIT_OPTION_FALSE;
    return true;
}

/* Returns the ACL rules that a change of the split needs, or NULL if they cannot be written. */
static const char *split_write_rules(struct cli_call *call)
{
    const struct acl_rule service = {
        .resource = ACL_SERVICE, .name = slice_str(call->args[0]), .access = ACL_WRITE};
    const struct acl_rule key = {
        .resource = ACL_KEY, .name = slice_str(split_key(call)), .access = ACL_WRITE};
    struct buf *rules = cli_buf(call);
    const bool has_service = acl_rule_suggest(&service, rules);
    buf_add_char(rules, ' ');
    return has_service && acl_rule_suggest(&key, rules) ? cli_string(rules) : NULL;
}

static int split_run(struct cli_call *call)
{
    struct split_values *v = call->values;
    const char *wait = v->wait == NULL && v->completes ? SPLIT_COMPLETE_WAIT : v->wait;
    if (!cli_format_check(v->format) || split_check_usage(call) != 0 ||
        !split_parse_lookups(call, v) ||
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
    if (call->n_args > 1 || v->undo || v->lookups != NULL || v->deletes) {
        call->write_rules = split_write_rules(call);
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
    if (v->lookups != NULL) {
        return split_change(call, NULL, &v->write);
    }
    return v->deletes ? split_delete(call) : split_get(call);
}

const struct cli_command cli_routes_split = {
    .name = "routes split",
    .args = "[options] [SERVICE [TAG=PERCENT... | TAG]]",
    .max_args = CLI_UNLIMITED,
    .synopsis = "Divide a service's requests among tags",
    .help =
        "Sets the percentage of a service's requests that go to the instances of each "
        "tag, for canary and blue-green releases. The percentages add up to 100, and hold however "
        "many instances each tag has. Instances without one of the tags receive no requests. "
        "Routes with subset= ignore the split.\n\n"
        "The split applies to gateways, to DNS, to /v1/health/service with `?passing`, to gRPC "
        "clients that use xDS and to the C library. Lookups with a tag or a filter ignore it. "
        "-lookups=false limits it to gateways, and the command then names the direct callers that "
        "ignore it. Without percentages, -lookups changes only this option.\n\n"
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
