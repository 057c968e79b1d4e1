/* The parts of the command `maint`. This header is only for cli/maint/. */
#ifndef CLI_MAINT_MAINT_H_
#define CLI_MAINT_MAINT_H_

#include "cli/request.h"

struct maint_values {
    bool enable, disable, all, yes;
    const char *node, *host, *service, *reason, *duration, *period;
};

/* What the command changes, in the terms of /v1/x/maintenance. An unused field is empty. */
struct maint_target {
    const char *node, *host;
    const char *service;   /* the name; without it, the target is the node or the host */
    const char *id;        /* without it, the target is every instance of the service */
    bool is_local;         /* the agent API has the same target */
    bool is_cluster_owned; /* the maintenance of its node does not apply to the instance */
    bool needs_agent; /* only the agent API can change it, because the servers are unreachable */
};

/* ---- maint_target.c ---- */

/* Finds the target of the flags. Returns false after printing an error. */
bool maint_find_target(struct cli_call *call, struct maint_target *out);
/* Creates a request to the agent API's endpoint for the flags. */
struct cli_request *maint_agent_request(struct cli_call *call);
/* Appends the flags that select the instance @id on @host, or else on @node. */
void maint_add_selection(struct buf *out, const char *id, const char *node, const char *host);
/* Returns the start of the command's error messages. */
const char *maint_failure(struct cli_call *call);

/* ---- maint_list.c ---- */

/* Prints all periods, and returns the exit status. */
int maint_list(struct cli_call *call);
/* Returns the periods of @target as an array that the call owns, or NULL after printing an error.
 * Sets the optional @is_filtered if the token cannot read some. */
json_t *maint_periods_of(struct cli_call *call,
                         const struct maint_target *target,
                         bool *is_filtered);

#endif
