/* catalog wait: waits until instances pass, or until they are deregistered.
 *
 * The query returns all instances of the service, and the command selects among them. It can
 * therefore show the instances that do not match after a timeout. */
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/escape.h"
#include "base/text/suggest.h"
#include "cli/instance.h"
#include "cli/progress.h"
#include "cli/split_notice.h"
#include "cli/wait.h"
#include "registry/catalog/shared_id.h"

#define DEFAULT_TIMEOUT "5m"

enum { STATUS_TIMEOUT = 2 };

struct catalog_wait_values {
    bool gone, quiet;
    const char *count, *id, *port, *timeout;
    struct flag_list tags;
    /* Parsed from the flags. */
    uint64_t min_passing, port_number;
    int64_t timeout_ns;
};

static const struct flag catalog_wait_flags[] = {
    {"count", FLAG_STRING, offsetof(struct catalog_wait_values, count), "number",
     "Number of instances that must pass. The default is 1."},
    {"gone", FLAG_BOOL, offsetof(struct catalog_wait_values, gone), NULL,
     "Wait until no matching instance is registered, whatever its health."},
    {"id", FLAG_STRING, offsetof(struct catalog_wait_values, id), "ID",
     "Match only instances with this ID."},
    {"port", FLAG_STRING, offsetof(struct catalog_wait_values, port), "number",
     "Match only instances with this port."},
    {"quiet", FLAG_BOOL, offsetof(struct catalog_wait_values, quiet), NULL, CLI_QUIET_HELP},
    {"tag", FLAG_LIST, offsetof(struct catalog_wait_values, tags), "tag",
     "Match only instances with this tag; may be repeated."},
    {"timeout", FLAG_STRING, offsetof(struct catalog_wait_values, timeout), "duration",
     "Fail after this time. The default is " DEFAULT_TIMEOUT "."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* ---- selection ---- */

/* Ignores the case, as ?tag does. */
static bool catalog_wait_has_tag(const json_t *entry, const char *tag)
{
    const json_t *tags = instance_tags(entry);
    for (size_t i = 0; i < json_array_size(tags); i++) {
        if (strcasecmp(array_str(tags, i), tag) == 0) {
            return true;
        }
    }
    return false;
}

static bool catalog_wait_has_port(const json_t *service, long long port)
{
    const json_t *named = json_object_get(service, "Ports");
    for (size_t i = 0; i < json_array_size(named); i++) {
        if (object_int(json_array_get(named, i), "Port") == port) {
            return true;
        }
    }
    return object_int(service, "Port") == port;
}

/* An ID that several hosts share is stored with the address as a suffix. */
static bool catalog_wait_has_id(const json_t *service, const char *id)
{
    const struct slice stored = slice_str(object_str(service, "ID"));
    return slice_is(stored, id) ||
           slice_is(shared_id_plain(stored, slice_str(object_str(service, "Address"))), id);
}

/* Returns the elements of @entries that the flags select. */
static const json_t *catalog_wait_select(struct cli_call *call, const json_t *entries)
{
    const struct catalog_wait_values *v = call->values;
    json_t *selected = cli_own(call, json_array());
    for (size_t i = 0; i < json_array_size(entries); i++) {
        json_t *entry = json_array_get(entries, i);
        const json_t *service = json_object_get(entry, "Service");
        bool matches =
            (v->id == NULL || catalog_wait_has_id(service, v->id)) &&
            (v->port == NULL || catalog_wait_has_port(service, (long long)v->port_number));
        for (size_t k = 0; matches && k < v->tags.n; k++) {
            matches = catalog_wait_has_tag(entry, v->tags.items[k]);
        }
        if (matches && json_array_append(selected, entry) != 0) {
            return NULL;
        }
    }
    return selected;
}

/* ---- messages ---- */

/* Returns the selection as text, such as "web (tag v2, port 8080)". */
static const char *catalog_wait_subject(struct cli_call *call)
{
    const struct catalog_wait_values *v = call->values;
    struct buf *terms = cli_buf(call);
    for (size_t i = 0; i < v->tags.n; i++) {
        buf_printf(terms, ", tag %s", v->tags.items[i]);
    }
    if (v->id != NULL) {
        buf_printf(terms, ", ID %s", v->id);
    }
    if (v->port != NULL) {
        buf_printf(terms, ", port %s", v->port);
    }
    return terms->len == 0 ? call->args[0]
                           : cli_sprintf(call, "%s (%s)", call->args[0], cli_string(terms) + 2);
}

/* Returns the state of @selected, such as "1 of 3 required instances pass, 2 registered". */
static const char *catalog_wait_state(struct cli_call *call, const json_t *selected)
{
    const struct catalog_wait_values *v = call->values;
    const size_t count = json_array_size(selected);
    if (v->gone) {
        return cli_sprintf(call, "%zu %s still registered", count,
                           count == 1 ? "instance is" : "instances are");
    }
    return cli_sprintf(call, "%zu of %" PRIu64 " required %s passing, %zu registered",
                       instance_count_passing(selected), v->min_passing,
                       v->min_passing == 1 ? "instance" : "instances", count);
}

/* Appends a sentence about a service without instances. */
static void catalog_wait_explain_service(struct cli_call *call, struct buf *out)
{
    struct cli_request *q = cli_get(call, "/v1/catalog/services");
    struct suggest similar = suggest_for(call->args[0]);
    q->is_auxiliary = true;
    q->client.progress_s = 2;
    (void)cli_try(q); /* without the names, there is no suggestion */
    for (void *at = json_object_iter(q->json); at != NULL;
         at = json_object_iter_next(q->json, at)) {
        suggest_try(&similar, json_object_iter_key(at));
    }
    buf_add_str(out, " The service has no instance that the token can read.");
    if (similar.best != NULL && strcasecmp(similar.best, call->args[0]) != 0) {
        buf_add_str(out, " Did you mean \"");
        escape_add(out, slice_str(similar.best), ESCAPE_FIELD);
        buf_add_str(out, "\"?");
    }
}

/* Appends a sentence for each tag of the flags that none of @entries has. */
static void catalog_wait_explain_tags(const struct flag_list *tags,
                                      const json_t *entries,
                                      struct buf *out)
{
    for (size_t k = 0; k < tags->n; k++) {
        bool exists = false;
        for (size_t i = 0; !exists && i < json_array_size(entries); i++) {
            exists = catalog_wait_has_tag(json_array_get(entries, i), tags->items[k]);
        }
        if (!exists) {
            buf_printf(out, " No instance has the tag \"%s\".", tags->items[k]);
        }
    }
}

/* Appends the instances that explain why the wait has not ended. */
static void catalog_wait_explain(struct cli_call *call, const json_t *entries, struct buf *out)
{
    const struct catalog_wait_values *v = call->values;
    const json_t *selected = catalog_wait_select(call, entries);
    json_t *failing = cli_own(call, json_array());
    for (size_t i = 0; i < json_array_size(selected); i++) {
        if (!instance_passes(json_array_get(selected, i))) {
            (void)json_array_append(failing, json_array_get(selected, i)); /* only for the text */
        }
    }
    buf_printf(out, ": %s.", catalog_wait_state(call, selected));
    if (v->gone || json_array_size(failing) > 0) {
        instance_add_lines(out, v->gone ? selected : failing);
    } else if (json_array_size(entries) == 0) {
        catalog_wait_explain_service(call, out);
    } else {
        catalog_wait_explain_tags(&v->tags, entries, out);
        buf_add_str(out, " The service has these instances:");
        instance_add_lines(out, entries);
    }
}

static int catalog_wait_fail(struct cli_call *call, const struct cli_wait *wait)
{
    const struct catalog_wait_values *v = call->values;
    if (wait->is_refused) {
        return cli_error("Error reading the instances: %s", wait->error.text);
    }
    struct buf *text = cli_buf(call);
    buf_printf(text, "Error: timed out after %s waiting for %s", v->timeout,
               catalog_wait_subject(call));
    if (wait->result != NULL) {
        const char *missing = instance_missing_permission(wait->result);
        catalog_wait_explain(call, wait->result->json, text);
        if (missing != NULL) {
            buf_printf(text, "\nACLs have hidden instances. The token needs %s.", missing);
        }
    }
    if (wait->error.text[0] != '\0') {
        buf_printf(text, "\nThe last request has failed: %s", wait->error.text);
    }
    (void)cli_error("%s", cli_string(text));
    return wait->error.text[0] != '\0' ? 1 : STATUS_TIMEOUT;
}

static int catalog_wait_succeed(struct cli_call *call, const json_t *selected)
{
    const struct catalog_wait_values *v = call->values;
    if (v->gone) {
        return cli_println("No instance of %s is registered.", catalog_wait_subject(call));
    }
    const size_t count = instance_count_passing(selected);
    const int status =
        cli_println("%zu %s of %s %s passing.", count, count == 1 ? "instance" : "instances",
                    catalog_wait_subject(call), count == 1 ? "is" : "are");
    split_notice_unused(call, call->args[0], selected);
    return status;
}

/* ---- the command ---- */

/* Returns 0, or 1 after it has printed an error. */
static int catalog_wait_parse_flags(struct cli_call *call)
{
    struct catalog_wait_values *v = call->values;
    v->min_passing = 1;
    v->timeout = v->timeout != NULL ? v->timeout : DEFAULT_TIMEOUT;
    if (v->count != NULL &&
        (!slice_to_u64(slice_str(v->count), INT32_MAX, &v->min_passing) || v->min_passing == 0)) {
        return cli_usage_error(call, "-count must be a number from 1, not \"%s\"", v->count);
    }
    if (v->count != NULL && v->gone) {
        return cli_usage_error(call, "-gone waits for all matching instances, so omit -count");
    }
    if (v->port != NULL && !slice_to_u64(slice_str(v->port), UINT16_MAX, &v->port_number)) {
        return cli_usage_error(call, "-port must be a number up to 65535, not \"%s\"", v->port);
    }
    /* An unset shell variable must not make -gone succeed. */
    bool has_empty_value = call->args[0][0] == '\0' || (v->id != NULL && v->id[0] == '\0');
    for (size_t i = 0; i < v->tags.n; i++) {
        has_empty_value = has_empty_value || v->tags.items[i][0] == '\0';
    }
    if (has_empty_value) {
        return cli_usage_error(call, "The service, -id and -tag must not be empty");
    }
    if (call->client.at != NULL) {
        return cli_usage_error(call, "The command waits for the current state, so omit -at");
    }
    return cli_wait_parse(call, "-timeout", v->timeout, &v->timeout_ns) ? 0 : 1;
}

static int catalog_wait_run(struct cli_call *call)
{
    const struct catalog_wait_values *v = call->values;
    if (catalog_wait_parse_flags(call) != 0) {
        return 1;
    }
    const struct cli_request *model = instance_request(call, call->args[0]);
    struct cli_wait wait = cli_wait_begin(call, v->timeout_ns);
    struct buf *shown = cli_buf(call);
    const size_t mark = cli_mark(call);
    while (cli_wait_next(&wait, model)) {
        const char *missing = instance_missing_permission(wait.result);
        /* A hidden instance is not gone. Visible ones can still be enough to pass. */
        if (missing != NULL && (v->gone || wait.result->response.rights.missing[0] != '\0')) {
            return cli_error("Error reading the instances: the token needs %s", missing);
        }
        const json_t *selected = catalog_wait_select(call, wait.result->json);
        if (selected == NULL) {
            return cli_error("Error: %s", err_text(E_NOMEM));
        }
        if (v->gone ? json_array_size(selected) == 0
                    : instance_count_passing(selected) >= v->min_passing) {
            return catalog_wait_succeed(call, selected);
        }
        const char *state = catalog_wait_state(call, selected);
        if (!v->quiet && !slice_is(buf_slice(shown), state)) {
            (void)cli_error("Waiting for %s: %s.", catalog_wait_subject(call), state);
            buf_reset(shown);
            buf_add_str(shown, state);
        }
        cli_release(call, mark);
    }
    return catalog_wait_fail(call, &wait);
}

const struct cli_command cli_catalog_wait = {
    .name = "catalog wait",
    .args = "[options] SERVICE",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected one service name",
    .synopsis = "Wait until instances pass or are deregistered",
    .help =
        "Waits until at least -count instances of SERVICE pass all their checks, or with -gone "
        "until none is registered. -tag, -id and -port select the instances. The command keeps "
        "waiting while a server or the leader is unavailable. It warns if a traffic split gives "
        "the passing instances no requests.\n\n"
        "After a timeout, it lists the failing checks, or the instances that do not match, and "
        "exits with 2. After an error, it exits with 1. With ACLs, the token needs service:read "
        "for SERVICE and node:read for its nodes.",
    .example =
        "# Wait until all instances of the old version have stopped\n"
        "rollcall catalog wait -gone -tag=v1 -timeout=10m web",
    .flags = catalog_wait_flags,
    .values_size = sizeof(struct catalog_wait_values),
    .api = CLI_QUERY_API,
    .run = catalog_wait_run,
};
