/* ready: whether clients may be sent to a server, and whether one may be restarted now. */
#include <unistd.h>

#include "cli/request.h"
#include "cli/command.h"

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

/* The server says why not. */
static void ready_tell(const struct http_answer *a)
{
    json_t *root = a->body.len == 0 ? NULL : json_loadb(a->body.p, a->body.len, 0, NULL);
    const char *reason = object_str(root, "Reason");
    (void)(reason[0] != '\0' ? cli_error("%s", reason)
                             : cli_error("Unexpected response code: %d", a->status));
    json_decref(root);
}

static int ready_query(struct cli_call *call, const char *path)
{
    struct http_answer a;
    struct errmsg e;
    if (http_call(&call->client, "GET", path, slice_str(""), &a, &e) != 0) {
        return cli_error("Error querying agent: %s", e.text);
    }
    const bool good = a.status == 200;
    if (!good) {
        ready_tell(&a);
    }
    buf_fini(&a.body);
    return good ? 0 : 1;
}

static int ready_run(struct cli_call *call)
{
    const struct ready_values *v = call->values;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (v->leader + v->prefer_leader + v->settled > 1) {
        return cli_error("Specify only one of -leader, -prefer-leader and -settled");
    }
    const char *path = v->settled         ? "/v1/status/settled"
                       : v->leader        ? "/v1/status/ready?leader"
                       : v->prefer_leader ? "/v1/status/ready?prefer-leader"
                                          : "/v1/status/ready";
    const int status = ready_query(call, path);
    if (status != 0 || !v->settled) {
        return status;
    }
    /* A server that has frozen just now is noticed within this time (raft/membership/ready.c). */
    (void)sleep(1);
    return ready_query(call, path);
}

const struct cli_command cli_ready = {
    .name = "ready",
    .args = "[options]",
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
    .http = true,
    .run = ready_run,
};
