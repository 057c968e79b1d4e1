/* Opens the directory as a server would, so that its lock excludes a running one. */
#include "cli/commands/stopped_server.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "agent/reconciler/raft_id.h"
#include "cli/terminal.h"

int stopped_server_run(struct cli_call *call,
                       const char *path,
                       const char *failure,
                       int (*action)(struct cli_call *call,
                                     const struct stopped_server *server,
                                     struct errmsg *e))
{
    char file[PATH_MAX];
    struct stopped_server server;
    struct errmsg e = {""};
    if (path == NULL || path[0] == '\0') {
        return cli_error("Missing -data-dir=<directory of the stopped agent>");
    }
    const int length = snprintf(file, sizeof file, "%s/node-id", path);
    if (length < 0 || (size_t)length >= sizeof file ||
        access(file, R_OK) != 0) { /* opening would create it */
        return cli_error("%s is not a data directory: cannot read its node-id file: %s", path,
                         strerror(errno));
    }
    int rc = datadir_open(&server.dir, path, DATADIR_SERVER, &e);
    if (rc == 0) {
        rc = datadir_node_id(&server.dir, NULL, server.node_id, &e);
        if (rc == 0) {
            server.id = raft_id_of(slice_str(server.node_id));
            rc = action(call, &server, &e);
        }
        datadir_close(&server.dir);
    }
    if (rc == 0) {
        return cli_flush(call);
    }
    return rc == E_CANCELED ? 1 : cli_error("%s: %s", failure, e.text);
}

void stopped_server_list(struct buf *out,
                         const struct stopped_server *server,
                         const struct recover_server *members,
                         unsigned n)
{
    for (const struct recover_server *member = members; member < members + n; member++) {
        buf_printf(out, "    %s  %s  (raft id %" PRIu64 ")%s\n", member->address,
                   member->voter ? "voter" : "non-voter", member->id,
                   member->id == server->id ? "  this server" : "");
    }
}

void stopped_server_describe(struct buf *out,
                             const struct stopped_server *server,
                             const struct recover_state *log)
{
    buf_printf(out, "Data directory   %s\n", server->dir.path);
    buf_printf(out, "Node ID          %s\n", server->node_id);
    buf_printf(out, "Last log entry   %" PRIu64 ", term %" PRIu64 "\n", log->last_index,
               log->last_term);
    buf_printf(out, "Current term     %" PRIu64 "\n", log->term);
    buf_printf(out, "Log trimmed      up to entry %" PRIu64 "\n", log->snapshot_index);
    buf_printf(out, "Servers          (entry %" PRIu64 ")\n", log->configuration_index);
    stopped_server_list(out, server, log->servers, log->n_servers);
}

int stopped_server_confirm(struct cli_call *call, bool yes)
{
    if (cli_flush(call) != 0) {
        return E_CANCELED;
    }
    if (yes) {
        return 0;
    }
    if (!isatty(STDIN_FILENO)) {
        (void)cli_error(
            "Nothing was changed: use -yes to confirm when standard input is not a terminal");
        return E_CANCELED;
    }
    return terminal_ask("\nChange the data directory?") ? 0 : E_CANCELED;
}
