#include "cli/split/split_request.h"

#include <string.h>

#include "base/escape.h"

#define MANUAL_PREVIEW_REMARK "at the hosts of this route, " /* see route_release.c */

const char *split_summary(struct cli_call *call, const char *text)
{
    struct route_split split;
    struct buf *summary = cli_buf(call);
    if (text != NULL && route_split_parse(slice_str(text), &split, NULL) == 0) {
        route_split_describe(summary, &split);
    }
    return cli_string(summary);
}

const char *split_index(struct cli_call *call, const json_t *split)
{
    return cli_sprintf(call, "%lld", object_int(split, "ModifyIndex"));
}

bool split_is_only_for_lookups(const json_t *split)
{
    return object_bool(split, "Lookups") && !object_bool(split, "HasRoutes");
}

int split_report_conflict(struct cli_call *call, const json_t *found)
{
    const char *summary = split_summary(call, cli_encode(call, found, 0));
    return cli_error("Error: another client has meanwhile %s%s.",
                     summary[0] != '\0' ? "changed the split to " : "deleted the split", summary);
}

const struct cli_request *split_read(struct cli_call *call, const char *expected)
{
    struct cli_request *q = cli_get(call, "/v1/routes/split/%s", call->args[0]);
    if (!cli_try(q) && (q->response.status != 404 || q->response.index == 0)) {
        (void)cli_error("%s: %s",
                        expected != NULL ? "The split is stored, but cannot be shown"
                                         : "Error reading the split",
                        q->error.text);
        return NULL;
    }
    if (expected != NULL &&
        strcmp(split_summary(call, cli_encode(call, q->json, 0)), expected) != 0) {
        (void)split_report_conflict(call, q->json);
        return NULL;
    }
    return q;
}

/* Sends @body, or deletes the split if it is NULL. Returns false after it has printed an error. */
static bool split_send(struct cli_call *call, const char *body, const struct split_write *write)
{
    struct cli_request *q =
        cli_request(call, body == NULL ? "DELETE" : "PUT", "/v1/routes/split/%s", call->args[0]);
    q->body = slice_str(body == NULL ? "" : body);
    cli_param(q, "cas", write->cas);
    cli_param(q, "note", write->note);
    cli_param_if(q, write->force, "force");
    if (!cli_try(q)) {
        const bool can_force =
            q->response.status == 409 && strstr(q->error.text, "follows Consul") == NULL;
        const char *hint = can_force ? ". -force stores the split anyway." : "";
        (void)cli_error("Error changing the split: %s%s", q->error.text, hint);
        return false;
    }
    if (!cli_response_is_true(q)) {
        (void)cli_error("Error changing the split: it has changed since index %s", write->cas);
        return false;
    }
    return true;
}

const struct cli_request *split_store(struct cli_call *call,
                                      json_t *groups,
                                      const struct split_write *write)
{
    const bool has_option = write->lookups != SPLIT_OPTION_ABSENT;
    const bool lookups = write->lookups == SPLIT_OPTION_TRUE;
    json_t *members = cli_own(call, json_pack("{s:O*,s:O*}", "Splits", groups, "Lookups",
                                              has_option ? json_boolean(lookups) : NULL));
    const char *body = cli_encode(call, members, JSON_COMPACT);
    if (body == NULL) {
        (void)cli_error("Error: %s", err_text(E_NOMEM));
        return NULL;
    }
    if (!split_send(call, body, write)) {
        return NULL;
    }
    const struct cli_request *q =
        split_read(call, groups != NULL ? split_summary(call, body) : NULL);
    if (q == NULL || !has_option ||
        (q->json != NULL && object_bool(q->json, "Lookups") == lookups)) {
        return q;
    }
    if (q->json == NULL) {
        (void)split_report_conflict(call, NULL);
    } else {
        (void)cli_error("Error: another client has meanwhile turned -lookups %s.",
                        lookups ? "off" : "on");
    }
    return NULL;
}

/* Repeats the remarks among @errors on the service's routes that are written as a preview. Without
 * a split, the server cannot tell such a route from an ordinary one with a host and a subset. */
static void split_warn_of_manual_previews(struct cli_call *call, const json_t *errors)
{
    for (size_t i = 0; i < json_array_size(errors); i++) {
        const json_t *error = json_array_get(errors, i);
        const char *remark = object_str(error, "Error");
        if (slice_ieq(slice_str(object_str(error, "Service")), slice_str(call->args[0])) &&
            slice_starts(slice_str(remark), SLICE_LIT(MANUAL_PREVIEW_REMARK))) {
            const char *text = cli_sprintf(call, "%s: %s", object_str(error, "Where"), remark);
            struct buf *escaped = cli_buf(call);
            escape_add(escaped, slice_str(text), ESCAPE_FIELD);
            (void)cli_error(
                "Warning: %s still has the %s. Without a split, this is no longer reported.",
                call->args[0], cli_string(escaped));
        }
    }
}

bool split_remove(struct cli_call *call, const struct split_write *write)
{
    struct cli_request *errors = cli_get(call, "/v1/routes/errors");
    errors->is_auxiliary = true;
    const bool has_errors = cli_try(errors);
    if (!split_send(call, NULL, write)) {
        return false;
    }
    if (has_errors) {
        split_warn_of_manual_previews(call, errors->json);
    }
    return true;
}
