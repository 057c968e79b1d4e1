/* ready: checks whether a server can accept clients, or can safely be restarted. */
#include <unistd.h>

#include "cli/request.h"

struct ready_values {
    bool leader;
    bool prefer_leader;
    bool settled;
};

static const struct flag ready_flags[] = {
    {"leader", FLAG_BOOL, offsetof(struct ready_values, leader), NULL,
     "Also require that the server is in contact with a leader."},
    {"prefer-leader", FLAG_BOOL, offsetof(struct ready_values, prefer_leader), NULL,
     "Require contact with a leader, unless the server knows that no server has one."},
    {"settled", FLAG_BOOL, offsetof(struct ready_values, settled), NULL,
     "Check whether it is safe to restart one of the servers."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

/* Sends @q, and prints the reason if the server is not ready. Returns the exit status. */
static int ready_query(struct cli_request *q)
{
    if (!cli_send(q, "Error querying agent")) {
        return 1;
    }
    if (q->response.status == 200) {
        return 0;
    }
    const char *reason = object_str(cli_json(q), "Reason");
    return reason[0] != '\0' ? cli_error("%s", reason)
                             : cli_error("The agent is not ready: HTTP %d%s", q->response.status,
                                         http_cure(&q->response));
}

static int ready_run(struct cli_call *call)
{
    const struct ready_values *v = call->values;
    if (v->leader + v->prefer_leader + v->settled > 1) {
        return cli_error("Specify only one of -leader, -prefer-leader and -settled");
    }
    struct cli_request *q =
        cli_request(call, "GET", "/v1/status/%s", v->settled ? "settled" : "ready");
    cli_param_if(q, v->leader, "leader");
    cli_param_if(q, v->prefer_leader, "prefer-leader");
    cli_param_if(q, v->settled, "verify");
    q->any_status = true;
    const int status = ready_query(q);
    if (status != 0 || !v->settled) {
        return status;
    }
    /* A server that has frozen just now is noticed within this time (raft/membership/ready.c).
     * The second verification also sees all certificates that the first has made servers load. */
    (void)sleep(1);
    return ready_query(q);
}

const struct cli_command cli_ready = {
    .name = "ready",
    .synopsis = "Check whether an agent is ready for client traffic",
    .help =
        "Checks whether the agent is ready for client traffic. Exits with 0 if it is; otherwise "
        "prints the reason and exits with a non-zero status. Use it in readiness probes, and with "
        "-settled between the steps of a rolling restart of the servers. A client agent is ready "
        "while it is connected to a server that has a leader, or serves its cache while the "
        "servers are down. It is not ready if the servers reject it.",
    .example =
        "rollcall ready\n"
        "# Wait until it is safe to restart the next server\n"
        "until rollcall ready -settled; do sleep 1; done",
    .flags = ready_flags,
    .values_size = sizeof(struct ready_values),
    .api = CLI_AGENT_API,
    .run = ready_run,
};
