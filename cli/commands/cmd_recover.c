/* operator recover: rewrites the Raft configuration in the data directory of a stopped server. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "agent/datadir.h"
#include "agent/reconciler/raft_id.h"
#include "agent/recovery.h"
#include "cli/command.h"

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

static void add_server(struct buf *out, const struct recover_server *s, uint64_t self)
{
    buf_printf(out, "    %s  %s  (raft id %" PRIu64 ")%s\n", s->address,
               s->voter ? "voter" : "non-voter", s->id, s->id == self ? "  this server" : "");
}

static void add_found(struct buf *out,
                      const struct datadir *d,
                      const char *node_id,
                      const struct recover_state *s)
{
    buf_printf(out,
               "Data directory   %s\n"
               "Node ID          %s\n",
               d->path, node_id);
    buf_printf(out, "Last log entry   %" PRIu64 ", term %" PRIu64 "\n", s->last_index,
               s->last_term);
    buf_printf(out, "Current term     %" PRIu64 "\n", s->term);
    buf_printf(out, "Checkpoint       up to entry %" PRIu64 "\n", s->snapshot_index);
    buf_printf(out, "Servers          (entry %" PRIu64 ")\n", s->configuration_index);
    for (unsigned i = 0; i < s->n_servers; i++) {
        add_server(out, &s->servers[i], raft_id_of(slice_str(node_id)));
    }
}

static void add_plan(struct buf *out, const struct recovery_set *set, uint64_t self)
{
    buf_add_str(out,
                "\n"
                "Servers after recovery:\n");
    for (unsigned i = 0; i < set->n; i++) {
        add_server(out, &set->servers[i], self);
    }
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

/* Returns 0 if the user confirms. */
static int recover_confirm(bool yes)
{
    char line[16] = "";
    if (yes) {
        return 0;
    }
    if (!isatty(STDIN_FILENO)) {
        return cli_error(
            "Nothing was changed: use -yes to confirm when standard input is not a terminal");
    }
    (void)fputs(
        "\n"
        "Type yes to continue: ",
        stdout);
    (void)fflush(stdout);
    if (fgets(line, sizeof line, stdin) == NULL || strcmp(line, "yes\n") != 0) {
        return cli_error("Nothing was changed");
    }
    return 0;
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
    *set = (struct recovery_set){.n = 0};
    for (unsigned i = 0; i < s->n_servers; i++) {
        if (s->servers[i].id == self) {
            set->servers[0] = s->servers[i];
            set->servers[0].voter = true;
            set->n = 1;
            return 0;
        }
    }
    return err_set(
        e, E_NOTFOUND,
        "the Raft log does not contain this server's address: specify -servers=NODE_ID=%s",
        "HOST:PORT");
}

static int recover(struct cli_call *call, const struct datadir *d, struct errmsg *e)
{
    const struct recover_values *v = call->values;
    char node_id[UUID_LEN + 1];
    struct recover_state state;
    struct recovery_set set;
    int rc = datadir_node_id(d, NULL, node_id, e);
    uint64_t self = rc == 0 ? raft_id_of(slice_str(node_id)) : 0;
    rc = rc == 0 ? recover_look(d->raft, self, &state, e) : rc;
    rc = rc == 0 ? recover_select_servers(&set, v, &state, self, e) : rc;
    if (rc != 0) {
        return rc;
    }
    add_found(&call->out, d, node_id, &state);
    add_plan(&call->out, &set, self);
    rc = cli_flush(call) == 0 && recover_confirm(v->yes) == 0 ? 0 : E_CANCELED;
    if (rc == 0) {
        rc = recover_apply(d->raft, self, set.servers, set.n, &state, e);
    }
    if (rc == 0) {
        const int status = cli_println(
            "\n"
            "Recovery complete: wrote entry %" PRIu64 " in term %" PRIu64
            ". Start the agent with the data directory %s.",
            state.last_index, state.last_term, d->path);
        rc = status == 0 ? 0 : E_CANCELED;
    }
    return rc;
}

static int recover_run(struct cli_call *call)
{
    const struct recover_values *v = call->values;
    char file[PATH_MAX];
    struct datadir d;
    struct errmsg e = {""};
    if (v->data_dir == NULL || v->data_dir[0] == '\0') {
        return cli_error("Missing -data-dir=<directory of the stopped agent>");
    }
    int n = snprintf(file, sizeof file, "%s/node-id", v->data_dir);
    if (n < 0 || (size_t)n >= sizeof file ||
        access(file, R_OK) != 0) { /* opening would create it */
        return cli_error("%s is not a data directory: cannot read its node-id file: %s",
                         v->data_dir, strerror(errno));
    }
    int rc = datadir_open(&d, v->data_dir, DATADIR_SERVER, &e);
    if (rc == 0) {
        rc = recover(call, &d, &e);
        datadir_close(&d);
    }
    return rc == 0            ? 0
           : rc == E_CANCELED ? 1 /* the reason has been printed */
                              : cli_error("Cannot recover: %s", e.text);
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
