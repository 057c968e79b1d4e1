/* services undo: instances that were deregistered come back. */
#include <stdlib.h>
#include <string.h>

#include "base/escape.h"
#include "cli/api_call.h"
#include "cli/command.h"

static json_t *undo_body(const struct cli_call *call)
{
    json_t *ids = json_array();
    for (int i = 1; i < call->n_args; i++) {
        (void)json_array_append_new(ids, json_string(call->args[i])); /* else the body is NULL */
    }
    return json_pack("{s:s, s:o, s:b}", "Service", call->args[0], "IDs", ids, "Undo", 1);
}

static int undo_tell(const struct http_answer *a)
{
    struct buf out = BUF_INIT;
    json_t *root = json_loadb(a->body.p, a->body.len, 0, NULL);
    const json_t *ids = json_object_get(root, "Restored");
    for (size_t i = 0; i < json_array_size(ids); i++) {
        escape_line(&out, "Restored instance: %s", json_string_value(json_array_get(ids, i)));
    }
    const int status = cli_print(&out);
    buf_fini(&out);
    json_decref(root);
    return status;
}

static int services_undo_run(struct cli_call *call)
{
    struct http_answer a = {.status = 0};
    struct errmsg e;
    if (call->n_args < 2) {
        return cli_misuse(call,
                          "Expected a service name and one or more instance IDs; `rollcall explain "
                          "SERVICE` lists deregistered instances");
    }
    json_t *body = undo_body(call);
    char *text = body == NULL ? NULL : json_dumps(body, JSON_COMPACT);
    json_decref(body);
    if (text == NULL) {
        return cli_error("Error! Instance IDs must be valid UTF-8");
    }
    const int rc = http_call_ok(&call->client, "PUT", "/v1/x/deregister", slice_str(text), &a, &e);
    free(text);
    if (strcmp(a.rights.filtered, "true") == 0) {
        (void)cli_error(
            "Warning: instances on nodes that the token cannot read were not restored. "
            "Use a token with node:read on their nodes.");
    }
    if (rc != 0) {
        return cli_error("Error! No instances were restored: %s", e.text);
    }
    const int status = undo_tell(&a);
    buf_fini(&a.body);
    return status;
}

const struct cli_command cli_services_undo = {
    .name = "services undo",
    .args = "[options] SERVICE ID...",
    .synopsis = "Restore deregistered instances",
    .help =
        "Registers deregistered instances again with their previous definitions and checks. The "
        "instances must still be in the history. An instance that has been registered again in the "
        "meantime is not changed.",
    .example = "rollcall services undo web web-1",
    .http = true,
    .run = services_undo_run,
};
