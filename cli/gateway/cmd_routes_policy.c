/* routes policy read, write and delete. The server validates the policy. */
#include "cli/input.h"
#include "cli/request.h"

#define POLICY_PATH "/v1/routes/policy"

static int policy_read_run(struct cli_call *call)
{
    struct cli_request *q = cli_request(call, "GET", POLICY_PATH);
    if (!cli_send(q, "Error reading the gateway policy")) {
        return 1;
    }
    struct buf *policy = &q->response.body;
    if (policy->len > 0 && policy->p[policy->len - 1] != '\n') {
        buf_add_char(policy, '\n');
    }
    return cli_print(policy);
}

const struct cli_command cli_routes_policy_read = {
    .name = "routes policy read",
    .synopsis = "Print the gateway policy",
    .help = "Prints the gateway policy as it was written. Fails if no policy is set.",
    .example = "rollcall routes policy read",
    .api = CLI_QUERY_API,
    .run = policy_read_run,
};

static int policy_write_run(struct cli_call *call)
{
    struct buf *policy = cli_buf(call);
    struct errmsg e;
    if (input_text_file(call->args[0], 0, policy, &e) != 0) {
        return cli_error("Error writing the gateway policy: %s", e.text);
    }
    struct cli_request *q = cli_request(call, "PUT", POLICY_PATH);
    q->body = buf_slice(policy);
    return cli_send(q, "Error writing the gateway policy")
               ? cli_println("Wrote the gateway policy.")
               : 1;
}

const struct cli_command cli_routes_policy_write = {
    .name = "routes policy write",
    .args = "[options] FILE",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected one argument, a file or -, got %d",
    .synopsis = "Validate and replace the gateway policy",
    .help =
        "Replaces the gateway policy with the JSON document in FILE, or with standard input if "
        "FILE "
        "is -. The policy's rules set plugins and upstream settings in the configurations for "
        "APISIX and Kong. An invalid policy is rejected and changes nothing.",
    .example =
        "echo '{\"Rules\": [{\"APISIX\": {\"Upstream\": {\"retries\": 2}}}]}' > gateway.json\n"
        "rollcall routes policy write gateway.json",
    .api = CLI_QUERY_API,
    .run = policy_write_run,
};

static int policy_delete_run(struct cli_call *call)
{
    struct cli_request *current = cli_request(call, "GET", POLICY_PATH);
    current->any_status = true;
    const bool is_absent = cli_try(current) && current->response.status == 404;
    /* The deletion follows in any case. It reports errors, and the read may have been stale. */
    if (!cli_send(cli_request(call, "DELETE", POLICY_PATH), "Error deleting the gateway policy")) {
        return 1;
    }
    if (is_absent) {
        (void)cli_error("Warning: no gateway policy was set, so nothing was deleted.");
        return 0;
    }
    return cli_println("Deleted the gateway policy.");
}

const struct cli_command cli_routes_policy_delete = {
    .name = "routes policy delete",
    .synopsis = "Delete the gateway policy",
    .help =
        "Deletes the gateway policy. Gateways then lose the plugins and settings that it added. "
        "If no policy is set, the command prints a warning and succeeds.",
    .example = "rollcall routes policy delete",
    .api = CLI_QUERY_API,
    .run = policy_delete_run,
};
