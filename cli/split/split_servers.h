/* Waits until the servers have applied a change of a split for lookups. A server responds to DNS
 * queries from its own store, also while it is separated from the leader. */
#ifndef CLI_SPLIT_SPLIT_SERVERS_H_
#define CLI_SPLIT_SPLIT_SERVERS_H_

#include "cli/wait.h"

enum split_servers_result {
    SPLIT_SERVERS_ALL,     /* every server has applied the change */
    SPLIT_SERVERS_SKIPPED, /* the others have; a warning has named the skipped servers */
    SPLIT_SERVERS_FAILED   /* an error has been printed */
};

/* Waits until the deadline of @wait for the writes that were committed before this call. It skips
 * servers that are stopped or outside the Raft configuration. An unreachable server may still
 * respond to lookups, so it is skipped only with @skips_unreachable. */
enum split_servers_result split_servers_wait(struct cli_call *call,
                                             struct cli_wait wait,
                                             bool skips_unreachable);
/* Returns the line that reports a @result other than SPLIT_SERVERS_FAILED. */
const char *split_servers_summary(enum split_servers_result result);

#endif
