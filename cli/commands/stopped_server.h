/* The common steps of the commands that change the data directory of a stopped server. */
#ifndef CLI_COMMANDS_STOPPED_SERVER_H_
#define CLI_COMMANDS_STOPPED_SERVER_H_

#include "agent/datadir.h"
#include "cli/command.h"
#include "raft/membership/recover.h"

struct stopped_server {
    struct datadir dir;
    char node_id[UUID_LEN + 1];
    uint64_t id; /* the Raft ID */
};

/* Locks the directory @path, calls @action, and returns the exit status. @action returns 0,
 * E_CANCELED if it has printed the reason, or an error that is printed after @failure. */
int stopped_server_run(struct cli_call *call,
                       const char *path,
                       const char *failure,
                       int (*action)(struct cli_call *call,
                                     const struct stopped_server *server,
                                     struct errmsg *e));

/* Appends the position and the members of @log. */
void stopped_server_describe(struct buf *out,
                             const struct stopped_server *server,
                             const struct recover_state *log);
/* Appends one line for each of the @n members. */
void stopped_server_list(struct buf *out,
                         const struct stopped_server *server,
                         const struct recover_server *members,
                         unsigned n);

/* Prints the output so far, and asks for a confirmation unless @yes is set. Returns 0 or
 * E_CANCELED. */
int stopped_server_confirm(struct cli_call *call, bool yes);

#endif
