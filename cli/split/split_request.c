#include "cli/split/split_request.h"

#include <string.h>

#include "registry/routes/route_split.h"

#define OLD_RELEASE_HINT ". Splits need a newer release of the servers."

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
        (void)cli_error("%s: %s%s",
                        expected != NULL ? "The split is stored, but cannot be shown"
                                         : "Error reading the split",
                        q->error.text, q->response.status == 404 ? OLD_RELEASE_HINT : "");
        return NULL;
    }
    if (expected != NULL &&
        strcmp(split_summary(call, cli_encode(call, q->json, 0)), expected) != 0) {
        (void)split_report_conflict(call, q->json);
        return NULL;
    }
    return q;
}

bool split_send(struct cli_call *call, const char *body, const struct split_write *write)
{
    struct cli_request *q =
        cli_request(call, body == NULL ? "DELETE" : "PUT", "/v1/routes/split/%s", call->args[0]);
    q->body = slice_str(body == NULL ? "" : body);
    cli_param(q, "cas", write->cas);
    cli_param(q, "note", write->note);
    cli_param_if(q, write->force, "force");
    if (!cli_try(q)) {
        const char *hint = q->response.status == 409   ? ". -force stores the split anyway."
                           : q->response.status == 404 ? OLD_RELEASE_HINT
                                                       : "";
        (void)cli_error("Error changing the split: %s%s", q->error.text, hint);
        return false;
    }
    if (!cli_response_is_true(q)) {
        (void)cli_error("Error changing the split: it has changed since index %s", write->cas);
        return false;
    }
    return true;
}
