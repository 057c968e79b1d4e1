/* routes unclaim. */
#include "cli/request.h"

static int unclaim_run(struct cli_call *call)
{
    struct cli_request *q = cli_request(call, "DELETE", "/v1/routes/claims/%s", call->args[0]);
    return cli_send(q, "Error dropping the claims")
               ? cli_println("Dropped the route claims of %s.", call->args[0])
               : 1;
}

const struct cli_command cli_routes_unclaim = {
    .name = "routes unclaim",
    .args = "[options] SERVICE",
    .min_args = 1,
    .max_args = 1,
    .args_error = "Expected one argument, the name of a service, got %d",
    .synopsis = "Drop the route claims of a service",
    .help =
        "Gives up the claims of SERVICE, so that the routes of other services that wait for them "
        "are served. If the service has no instances, its published routes are deleted. Otherwise "
        "they become the newest claims. Pinned routes stay. The token needs service:write.",
    .example = "rollcall routes unclaim web",
    .api = CLI_QUERY_API,
    .run = unclaim_run,
};
