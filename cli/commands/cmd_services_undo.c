/* The command `services undo`, which restores deregistered instances. */
#include <stdlib.h>

#include "base/escape.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/timestamp.h"
#include "cli/undo_request.h"

struct undo_flags {
    bool dry_run;
    const char *node, *note, *since;
};

static const struct flag undo_flags[] = {
    {"dry-run", FLAG_BOOL, offsetof(struct undo_flags, dry_run), NULL,
     "Print the instances and their nodes without restoring them."},
    {"node", FLAG_STRING, offsetof(struct undo_flags, node), "name",
     "Restore only instances on this node."},
    {"note", FLAG_STRING, offsetof(struct undo_flags, note), "text",
     "Reason for the undo, recorded in the history."},
    {"since", FLAG_STRING, offsetof(struct undo_flags, since), "time",
     "Restore only instances that were deregistered after this point: a time such as 14:03, an "
     "offset such as -10m, or an index. With this flag, the IDs are optional."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Returns the request body, which the caller frees, or NULL if an argument is not UTF-8. */
static char *encode_body(const struct cli_call *call, const char *since)
{
    const struct undo_flags *flags = call->values;
    json_t *ids = call->n_args > 1 ? json_array() : NULL;
    bool valid = true;
    for (int i = 1; i < call->n_args; i++) {
        valid = valid && json_array_append_new(ids, json_string(call->args[i])) == 0;
    }
    json_t *body =
        json_pack("{s:s, s:o*, s:s, s:s*, s:b}", "Service", call->args[0], "IDs", ids, "Node",
                  flags->node != NULL ? flags->node : "", "Since", since, "Undo", 1);
    char *text = valid && body != NULL ? json_dumps(body, JSON_COMPACT) : NULL;
    json_decref(body);
    return text;
}

static int print_restored(const json_t *response, bool dry_run)
{
    struct buf out = BUF_INIT;
    const json_t *instances = json_object_get(response, dry_run ? "Instances" : "Restored");
    if (instances == NULL) {
        return cli_error("Error! This server cannot preview an undo: upgrade it first");
    }
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *instance = json_array_get(instances, i);
        if (dry_run) {
            escape_line(&out, "Would restore instance: %s on node %s", object_str(instance, "ID"),
                        object_str(instance, "Node"));
        } else {
            escape_line(&out, "Restored instance: %s", json_string_value(instance));
        }
    }
    if (json_array_size(instances) == 0) {
        buf_add_str(&out, "No instances need to be restored: they are already registered\n");
    }
    const int status = cli_print(&out);
    buf_fini(&out);
    return status;
}

static int run_services_undo(struct cli_call *call)
{
    const struct undo_flags *flags = call->values;
    const char *since = flags->since;
    char time[MOMENT_TYPED_MAX];
    if (call->n_args < (since != NULL ? 1 : 2)) {
        return cli_usage_error(call,
                          "Expected a service name and one or more instance IDs; `rollcall explain "
                          "SERVICE` lists deregistered instances");
    }
    if (!moment_typed("since", &since, time)) {
        return 1;
    }
    char *body = encode_body(call, since);
    if (body == NULL) {
        return cli_error("Error! Instance IDs must be valid UTF-8");
    }
    struct buf path = BUF_INIT;
    buf_add_str(&path, "/v1/x/deregister?");
    query_add(&path, "note", flags->note);
    struct undo_request request = {.client = &call->client,
                                   .path = buf_ok(&path) ? buf_slice(&path) : SLICE_LIT("/?"),
                                   .body = slice_str(body),
                                   .dry_run = flags->dry_run,
                                   .unit = "instances",
                                   .refusal_prefix = "No instances were restored"};
    json_t *response = undo_request_send(&request);
    free(body);
    buf_fini(&path);
    if (request.filtered) {
        (void)cli_error(
            "Warning: instances on nodes that the token cannot read were not restored. "
            "Use a token with node:read on their nodes.");
    }
    const int status = response != NULL ? print_restored(response, flags->dry_run) : 1;
    json_decref(response);
    return status;
}

const struct cli_command cli_services_undo = {
    .name = "services undo",
    .args = "[options] SERVICE ID...",
    .synopsis = "Restore deregistered instances",
    .help =
        "Registers deregistered instances again with their previous definitions and checks. Each "
        "ID is restored on every node where it was deregistered within 10 minutes of its latest "
        "deregistration. -since selects another period, and -node one node. An instance that has "
        "been registered again is not changed.\n\n"
        "Restored checks are critical until they have a new result. If an instance cannot be "
        "restored, the command changes nothing.",
    .example = "rollcall services undo web web-1",
    .flags = undo_flags,
    .values_size = sizeof(struct undo_flags),
    .http = true,
    .run = run_services_undo,
};
