/* The command `services undo`, which restores deregistered instances. */
#include "base/escape.h"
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

/* Returns the request body, or NULL if an argument is not UTF-8. */
static const char *encode_body(struct cli_call *call)
{
    const struct undo_flags *flags = call->values;
    json_t *ids = call->n_args > 1 ? cli_own(call, json_array()) : NULL;
    for (int i = 1; i < call->n_args; i++) {
        if (json_array_append_new(ids, json_string(call->args[i])) != 0) {
            return NULL;
        }
    }
    json_t *body =
        json_pack("{s:s, s:O*, s:s, s:s*, s:b}", "Service", call->args[0], "IDs", ids, "Node",
                  flags->node != NULL ? flags->node : "", "Since", flags->since, "Undo", 1);
    return cli_encode(call, cli_own(call, body), JSON_COMPACT);
}

static int print_restored(struct cli_call *call, const json_t *response, bool dry_run)
{
    const json_t *instances = json_object_get(response, dry_run ? "Instances" : "Restored");
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *instance = json_array_get(instances, i);
        if (dry_run) {
            escape_line(&call->out, "Would restore instance: %s on node %s",
                        object_str(instance, "ID"), object_str(instance, "Node"));
        } else {
            escape_line(&call->out, "Restored instance: %s", json_string_value(instance));
        }
    }
    if (json_array_size(instances) == 0) {
        buf_add_str(&call->out, "No instances need to be restored: they are already registered\n");
    }
    return cli_flush(call);
}

static int run_services_undo(struct cli_call *call)
{
    struct undo_flags *flags = call->values;
    if (call->n_args == 1 && flags->since == NULL) {
        return cli_usage_error(call, "%s", call->command->args_error);
    }
    if (!timestamp_convert_flag(call, "since", &flags->since)) {
        return 1;
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/deregister");
    cli_param(q, "note", flags->note);
    q->body = slice_str(encode_body(call));
    if (q->body.len == 0) {
        return cli_error("Error! Instance IDs must be valid UTF-8");
    }
    const json_t *response =
        undo_request_send(q, flags->dry_run, "instances", "No instances were restored");
    if (undo_request_is_filtered(q)) {
        (void)cli_error(
            "Warning: instances on nodes that the token cannot read were not restored. "
            "Use a token with node:read on their nodes.");
    }
    return response != NULL ? print_restored(call, response, flags->dry_run) : 1;
}

const struct cli_command cli_services_undo = {
    .name = "services undo",
    .args = "[options] SERVICE ID...",
    .min_args = 1,
    .max_args = CLI_UNLIMITED,
    .args_error =
        "Expected a service name and one or more instance IDs; `rollcall explain SERVICE` lists "
        "deregistered instances",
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
    .api = CLI_AGENT_API,
    .run = run_services_undo,
};
