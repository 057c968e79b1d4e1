/* join, force-leave and reload. */
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <strings.h>

#include "base/process/reload_signal.h"
#include "cli/impact.h"
#include "cli/notice.h"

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
    const size_t mark = cli_mark(call);
    int joined = 0;
    for (int i = 0; i < call->n_args; i++) {
        struct cli_request *q = cli_request(call, "PUT", "/v1/agent/join/%s", call->args[i]);
        cli_param_if(q, v->wan, "wan=1");
        joined += cli_send(q, "Error joining address '%s'", call->args[i]);
        cli_release(call, mark);
    }
    if (joined == 0) {
        return cli_error("Failed to join any nodes.");
    }
    const int status = cli_println("Successfully joined cluster by contacting %d nodes.", joined);
    return joined == call->n_args ? status : 1;
}

const struct cli_command cli_join = {
    .name = "join",
    .args = "[options] ADDRESS...",
    .min_args = 1,
    .max_args = CLI_UNLIMITED,
    .args_error = "At least one address to join must be specified",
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
    .api = CLI_AGENT_API,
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

enum { MEMBER_UNLISTED = -1, MEMBER_ALIVE = 1, MEMBER_LEFT = 3 }; /* Status in agent/members */
enum { FIRST_PAUSE_MS = 100, LAST_PAUSE_MS = 800 }; /* between its reads, 1.5 s in total */

/* Returns the Status of the member @name, MEMBER_UNLISTED, or 0 if the list is
 * unavailable or may omit it. */
static long long force_leave_read_status(struct cli_call *call, const char *name)
{
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_get(call, "/v1/agent/members");
    q->is_auxiliary = true;
    const bool succeeded = cli_try(q);
    long long status = 0;
    for (size_t i = 0; i < json_array_size(q->json); i++) {
        const json_t *member = json_array_get(q->json, i);
        if (strcasecmp(object_str(member, "Name"), name) == 0) {
            status = object_int(member, "Status");
        }
    }
    if (status == 0 && (strcmp(q->response.rights.filtered, "true") == 0 ||
                        q->response.rights.missing[0] != '\0')) {
        call->notices |= NOTICE_FILTERED;
    } else if (status == 0 && succeeded) {
        status = MEMBER_UNLISTED;
    }
    cli_release(call, mark);
    return status;
}

/* Prints the result on standard error, because Consul's command has no output. The API responds
 * before the member list changes, and also succeeds for a running agent. */
static void force_leave_report(struct cli_call *call, const char *name)
{
    long long status = force_leave_read_status(call, name);
    for (int ms = FIRST_PAUSE_MS; status > 0 && status != MEMBER_LEFT && ms <= LAST_PAUSE_MS;
         ms *= 2) {
        (void)poll(NULL, 0, ms); /* a shorter pause does no harm */
        status = force_leave_read_status(call, name);
    }
    if (status == MEMBER_LEFT) {
        (void)cli_error("Member \"%s\" has left the cluster", name);
    } else if (status == MEMBER_UNLISTED) { /* an agent without a server has a partial list */
        (void)cli_error("The removal of \"%s\" was requested, and this agent does not list it.",
                        name);
    } else if (status == MEMBER_ALIVE) {
        (void)cli_error(
            "Warning: member \"%s\" is still listed as alive, and force-leave has no effect on a "
            "running agent. Run `%s leave` on its host. If it has just failed, repeat this "
            "command.",
            name, call->program);
    } else {
        (void)cli_error("The removal of \"%s\" was requested. `%s members` shows the result.", name,
                        call->program);
    }
}

static int force_leave_run(struct cli_call *call)
{
    const struct force_values *v = call->values;
    if (!v->wan) {
        impact_show_removal(call, call->args[0]);
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/force-leave/%s", call->args[0]);
    cli_param_if(q, v->prune, "prune=1");
    cli_param_if(q, v->wan, "wan=1");
    if (!cli_send(q, "Error force leaving")) {
        return 1;
    }
    if (v->wan) {
        (void)cli_error("The removal of \"%s\" was requested. `%s members -wan` shows the result.",
                        call->args[0], call->program);
    } else {
        force_leave_report(call, call->args[0]);
    }
    return 0;
}

const struct cli_command cli_force_leave = {
    .name = "force-leave",
    .args = "[options] NAME",
    .min_args = 1,
    .max_args = 1,
    .args_error = "A single node name must be specified to force leave",
    .synopsis = "Mark a failed member as having left the cluster",
    .help =
        "Declares that the failed server NAME will not return, so that the cluster stops waiting "
        "for it. If NAME is a failed client agent, its node and services are removed from the "
        "catalog. An agent that is still running remains a member. The command then prints a "
        "warning, and still exits with 0. All messages go to standard error.",
    .example = "rollcall force-leave -prune registry-3",
    .flags = force_flags,
    .values_size = sizeof(struct force_values),
    .api = CLI_AGENT_API,
    .run = force_leave_run,
};

struct reload_values {
    const char *pid;
};

static const struct flag reload_flags[] = {
    {"pid", FLAG_STRING, offsetof(struct reload_values, pid), "number",
     "Signal the local agent with this process ID instead of using the HTTP API, and wait for the "
     "result. Needs no token or certificate, but must run as root or as the agent's user."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static int reload_process(const char *pid_text)
{
    char *end;
    const long pid = strtol(pid_text, &end, 10);
    if (*end != '\0' || pid <= 0 || pid > INT_MAX) {
        return cli_error("Error reloading: -pid: \"%s\" is not a process ID", pid_text);
    }
    struct errmsg e = {""};
    enum reload_result result = RELOAD_FAILED;
    if (reload_signal_request((pid_t)pid, &result, &e) != 0) {
        return cli_error("Error reloading: %s", e.text);
    }
    switch (result) {
        case RELOAD_APPLIED:
            return cli_println("Configuration reloaded");
        case RELOAD_NEEDS_RESTART:
            return cli_println(
                "Configuration reloaded. The agent's log names settings that require a restart");
        case RELOAD_FAILED:
            break;
    }
    return cli_error("Error reloading: the agent could not apply the configuration; see its log");
}

static int reload_run(struct cli_call *call)
{
    const struct reload_values *v = call->values;
    if (v->pid != NULL) {
        return reload_process(v->pid);
    }
    struct cli_request *q = cli_request(call, "PUT", "/v1/agent/reload");
    if (!cli_send(q, "Error reloading") || cli_println("Configuration reload triggered") != 0) {
        return 1;
    }
    return cli_print(&q->response.body); /* the settings that need a restart */
}

const struct cli_command cli_reload = {
    .name = "reload",
    .synopsis = "Reload the agent's configuration",
    .help =
        "Makes the agent read its configuration again, as SIGHUP does. The command lists any "
        "changed settings that require a restart.",
    .example = "rollcall reload",
    .flags = reload_flags,
    .values_size = sizeof(struct reload_values),
    .api = CLI_AGENT_API,
    .run = reload_run,
};
