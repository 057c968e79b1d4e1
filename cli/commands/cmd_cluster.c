/* join, force-leave, reload: what a person tells the agent about its cluster. */
#include <string.h>

#include "cli/request.h"
#include "cli/command.h"

struct join_values {
    bool wan;
};

static const struct flag join_flags[] = {
    {"wan", FLAG_BOOL, offsetof(struct join_values, wan), NULL,
     "Connect this server's datacenter to the datacenter of the given servers."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int join_run(struct cli_call *call)
{
    const struct join_values *v = call->values;
    int joined = 0;
    if (call->n_args == 0) {
        return cli_usage_error(call, "At least one address to join must be specified");
    }
    for (int i = 0; i < call->n_args; i++) {
        struct errmsg e;
        struct http_answer a;
        struct buf path = BUF_INIT;
        buf_add_str(&path, "/v1/agent/join/");
        http_escape_path(&path, slice_str(call->args[i]));
        buf_add_str(&path, v->wan ? "?wan=1" : "");
        buf_add_char(&path, '\0');
        int rc = !buf_ok(&path) ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                                : http_call_ok(&call->client, "PUT", path.p, slice_str(""), &a, &e);
        buf_fini(&path);
        if (rc != 0) {
            (void)cli_error("Error joining address '%s': %s", call->args[i], e.text);
            continue;
        }
        buf_fini(&a.body);
        joined++;
    }
    if (joined == 0) {
        return cli_error("Failed to join any nodes.");
    }
    struct buf out = BUF_INIT;
    buf_printf(&out, "Successfully joined cluster by contacting %d nodes.\n", joined);
    int status = cli_print(&out);
    buf_fini(&out);
    return status == 0 && joined == call->n_args ? 0 : 1;
}

const struct cli_command cli_join = {
    .name = "join",
    .args = "[options] ADDRESS...",
    .synopsis = "Join a server or a client agent to a cluster",
    .help =
        "Makes the agent join the servers at the given addresses. An address is \"host\" or "
        "\"host:port\". Without -wan, servers of another cluster or datacenter are rejected.\n\n"
        "On a client agent, each address must belong to a server. The agent retains its servers "
        "across restarts. If the server belongs to another cluster, the agent moves there.\n\n"
        "With ACLs enabled, a new server cannot verify tokens before it has joined. Run the "
        "command on an existing member instead, and give the address of the new server.",
    .example = "rollcall join 10.0.0.1 10.0.0.2",
    .flags = join_flags,
    .values_size = sizeof(struct join_values),
    .http = true,
    .run = join_run,
};

struct force_values {
    bool prune, wan;
};

static const struct flag force_flags[] = {
    {"prune", FLAG_BOOL, offsetof(struct force_values, prune), NULL,
     "Also remove the node from the member list."},
    {"wan", FLAG_BOOL, offsetof(struct force_values, wan), NULL,
     "Remove a failed server of another datacenter. NAME is NODE.DATACENTER."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int force_leave_run(struct cli_call *call)
{
    const struct force_values *v = call->values;
    struct errmsg e;
    struct http_answer a;
    struct buf path = BUF_INIT;
    if (call->n_args != 1) {
        return cli_usage_error(call, "A single node name must be specified to force leave");
    }
    buf_add_str(&path, "/v1/agent/force-leave/");
    http_escape_path(&path, slice_str(call->args[0]));
    buf_add_str(&path, v->prune ? "?prune=1" : "");
    buf_add_str(&path, !v->wan ? "" : v->prune ? "&wan=1" : "?wan=1");
    buf_add_char(&path, '\0');
    int rc = !buf_ok(&path) ? err_set(&e, E_NOMEM, "%s", err_text(E_NOMEM))
                            : http_call_ok(&call->client, "PUT", path.p, slice_str(""), &a, &e);
    buf_fini(&path);
    if (rc != 0) {
        return cli_error("Error force leaving: %s", e.text);
    }
    buf_fini(&a.body);
    return 0;
}

const struct cli_command cli_force_leave = {
    .name = "force-leave",
    .args = "[options] NAME",
    .synopsis = "Mark a failed member as having left the cluster",
    .help =
        "Declares that the failed server NAME will not return, so that the cluster stops waiting "
        "for it. If NAME is a failed client agent, its node and services are removed from the "
        "catalog. An agent that is still running remains a member.",
    .example = "rollcall force-leave -prune registry-3",
    .flags = force_flags,
    .values_size = sizeof(struct force_values),
    .http = true,
    .run = force_leave_run,
};

static int reload_run(struct cli_call *call)
{
    struct http_answer a;
    struct errmsg e;
    if (cli_no_arguments(call) != 0) {
        return 1;
    }
    if (http_call_ok(&call->client, "PUT", "/v1/agent/reload", slice_str(""), &a, &e) != 0) {
        return cli_error("Error reloading: %s", e.text);
    }
    int status = cli_print_text("Configuration reload triggered\n");
    status = status == 0 ? cli_print(&a.body) : status; /* what waits for a restart, if anything */
    buf_fini(&a.body);
    return status;
}

const struct cli_command cli_reload = {
    .name = "reload",
    .args = "[options]",
    .synopsis = "Reload the agent's configuration",
    .help =
        "Makes the agent read its configuration again, as SIGHUP does. The command lists any "
        "changed settings that require a restart.",
    .example = "rollcall reload",
    .http = true,
    .run = reload_run,
};
