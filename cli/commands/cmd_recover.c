/* operator recover: rewrites the Raft configuration in the data directory of a stopped server. */
#include <inttypes.h>

#include "agent/recovery.h"
#include "cli/commands/stopped_server.h"

struct recover_values {
    const char *data_dir;
    bool yes;
    const char *servers;
};

static const struct flag recover_flags[] = {
    {"data-dir", FLAG_STRING, offsetof(struct recover_values, data_dir), "path",
     "Data directory of the stopped agent."},
    {"servers", FLAG_STRING, offsetof(struct recover_values, servers), "id=host:port,...",
     "Node IDs and addresses of the servers that form the recovered cluster. The default is this "
     "server alone. If you list several servers, run the same command on each of them."},
    {"yes", FLAG_BOOL, offsetof(struct recover_values, yes), NULL, "Do not ask for confirmation."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

static void add_plan(struct buf *out,
                     const struct recovery_set *set,
                     const struct stopped_server *server)
{
    buf_add_str(out,
                "\n"
                "Servers after recovery:\n");
    stopped_server_list(out, server, set->servers, set->n);
    buf_add_str(out,
                "\n"
                "Recovery commits every entry in this server's log, including entries that the old "
                "cluster may\n"
                "not have committed. Writes that this server never received are lost, and it "
                "cannot tell how\n"
                "many there are. Before you continue, compare the last log entry on all surviving "
                "servers.\n"
                "Recover the server with the highest term and, if the terms are equal, the highest "
                "index.\n\n"
                "Never start an unlisted server with its old data: delete its data directory "
                "before it joins.\n"
                "The unlisted servers could otherwise elect their own leader, and the two clusters "
                "would have\n"
                "the same cluster ID.\n");
}

/* Fills @set from -servers, or with this server at its address in the log. */
static int recover_select_servers(struct recovery_set *set,
                                  const struct recover_values *v,
                                  const struct recover_state *s,
                                  uint64_t self,
                                  struct errmsg *e)
{
    if (v->servers != NULL) {
        return recovery_parse_flag(set, v->servers, e);
    }
    const struct recover_server *member = recover_find_server(s, self);
    if (member != NULL) {
        *set = (struct recovery_set){.servers = {*member}, .n = 1};
        set->servers[0].voter = true;
        return 0;
    }
    return err_set(
        e, E_NOTFOUND,
        "the Raft log does not contain this server's address: specify -servers=NODE_ID=%s",
        "HOST:PORT");
}

static int recover(struct cli_call *call, const struct stopped_server *server, struct errmsg *e)
{
    const struct recover_values *v = call->values;
    struct recover_state state;
    struct recovery_set set;
    int rc = recover_look(server->dir.raft, server->id, &state, e);
    rc = rc == 0 ? recover_select_servers(&set, v, &state, server->id, e) : rc;
    if (rc != 0) {
        return rc;
    }
    stopped_server_describe(&call->out, server, &state);
    add_plan(&call->out, &set, server);
    rc = stopped_server_confirm(call, v->yes);
    rc = rc == 0 ? recover_apply(server->dir.raft, server->id, set.servers, set.n, &state, e) : rc;
    if (rc == 0) {
        buf_printf(&call->out,
                   "\nRecovery complete: wrote entry %" PRIu64 " in term %" PRIu64
                   ". Start the agent with the data directory %s.\n",
                   state.last_index, state.last_term, server->dir.path);
    }
    return rc;
}

static int recover_run(struct cli_call *call)
{
    const struct recover_values *v = call->values;
    return stopped_server_run(call, v->data_dir, "Cannot recover", recover);
}

const struct cli_command cli_operator_recover = {
    .name = "operator recover",
    .synopsis = "Recover a cluster that has permanently lost quorum",
    .help =
        "Rewrites the Raft configuration in the data directory of a surviving server, so that it "
        "can elect a leader without the lost servers. Use it only when quorum is lost permanently. "
        "Stop the agent first. The command shows the server's Raft state and the planned change, "
        "and asks for confirmation.",
    .example = "rollcall operator recover -data-dir=/var/lib/rollcall",
    .flags = recover_flags,
    .values_size = sizeof(struct recover_values),
    .run = recover_run,
};
