/* routes policy read, write and delete. The server validates the policy. */
#include "cli/command.h"
#include "cli/input.h"

/* Send a request to the policy's endpoint, and print @success or else the response. */
static int policy_request(const struct cli_call *call,
                          const char *method,
                          struct slice body,
                          const char *action,
                          const char *success)
{
    struct http_answer response;
    struct errmsg e;
    if (http_call_ok(&call->client, method, "/v1/routes/policy", body, &response, &e) != 0) {
        return cli_error("Error %s the gateway policy: %s", action, e.text);
    }
    if (response.body.len > 0 && response.body.p[response.body.len - 1] != '\n') {
        buf_add_char(&response.body, '\n');
    }
    const int status = success != NULL ? cli_print_text(success) : cli_print(&response.body);
    buf_fini(&response.body);
    return status;
}

static int policy_read_run(struct cli_call *call)
{
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    return policy_request(call, "GET", slice_str(""), "reading", NULL);
}

const struct cli_command cli_routes_policy_read = {
    .name = "routes policy read",
    .args = "[options]",
    .synopsis = "Print the gateway policy",
    .help = "Prints the gateway policy as it was written. Fails if no policy is set.",
    .example = "rollcall routes policy read",
    .http = true,
    .query = true,
    .run = policy_read_run,
};

static int policy_write_run(struct cli_call *call)
{
    struct buf text = BUF_INIT;
    struct errmsg e;
    if (call->n_args != 1) {
        return cli_usage_error(call, "Expected one argument, a file or -, got %d", call->n_args);
    }
    const int status = input_file(call->args[0], &text, &e) != 0
                           ? cli_error("Error writing the gateway policy: %s", e.text)
                           : policy_request(call, "PUT", buf_slice(&text), "writing",
                                            "Wrote the gateway policy.\n");
    buf_fini(&text);
    return status;
}

const struct cli_command cli_routes_policy_write = {
    .name = "routes policy write",
    .args = "[options] FILE",
    .synopsis = "Validate and replace the gateway policy",
    .help =
        "Replaces the gateway policy with the JSON document in FILE, or with standard input if "
        "FILE "
        "is -. The policy's rules set plugins and upstream settings in the configurations for "
        "APISIX and Kong. An invalid policy is rejected and changes nothing.",
    .example =
        "echo '{\"Rules\": [{\"APISIX\": {\"Upstream\": {\"retries\": 2}}}]}' > gateway.json\n"
        "rollcall routes policy write gateway.json",
    .http = true,
    .query = true,
    .run = policy_write_run,
};

static int policy_delete_run(struct cli_call *call)
{
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    return policy_request(call, "DELETE", slice_str(""), "deleting",
                          "Deleted the gateway policy.\n");
}

const struct cli_command cli_routes_policy_delete = {
    .name = "routes policy delete",
    .args = "[options]",
    .synopsis = "Delete the gateway policy",
    .help =
        "Deletes the gateway policy. Gateways then lose the plugins and settings that it added.",
    .example = "rollcall routes policy delete",
    .http = true,
    .query = true,
    .run = policy_delete_run,
};
