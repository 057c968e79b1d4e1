/* Warnings on standard error that a command's data is old or incomplete.
 *
 * cli_try() passes every response to this module, so a command needs no code for them. Each warning
 * is printed once, and none changes the exit status. A long-running command calls
 * notice_update() or reports for itself. */
#ifndef CLI_NOTICE_H_
#define CLI_NOTICE_H_

#include "cli/request.h"

/* The bits of cli_call.notices. */
enum notice {
    NOTICE_STALE_PRINTED = 1,
    NOTICE_FILTERED = 2, /* ACLs have hidden results */
    NOTICE_FILTERED_PRINTED = 4
};

#define NOTICE_TOKEN_HINT "Use -token or CONSUL_HTTP_TOKEN with a token that can read them."

/* Warns if the response of @q is stale, and records whether ACLs have filtered it. */
void notice_response(const struct cli_request *q);
/* Warns when the results of a long-running command become stale or filtered. */
void notice_update(struct cli_call *call, const struct http_answer *response);
/* Warns about filtered results, unless the command has done so. Call it after the command. */
void notice_finish(struct cli_call *call);

#endif
