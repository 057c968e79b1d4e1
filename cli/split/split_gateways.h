/* Decides from their reports whether the gateways have applied a split. @index is the index at
 * which the split was stored or deleted. The service is the command's first argument. */
#ifndef CLI_SPLIT_SPLIT_GATEWAYS_H_
#define CLI_SPLIT_SPLIT_GATEWAYS_H_

#include "cli/request.h"

#define SPLIT_GATEWAYS_HIDDEN "the token lacks service:read for the name of a gateway"

/* Creates the request for the reports. */
struct cli_request *split_gateways_request(struct cli_call *call);
/* Returns true if ACLs have hidden a report from the response of @q. */
bool split_gateways_are_hidden(const struct cli_request *q);
/* Returns the names and states of the gateways in the response of @q that lack the split, or "". */
const char *split_gateways_late(const struct cli_request *q, uint64_t index);

/* Sets @index to that of the last change of routes. The command's first argument is a service that
 * the token can read. Returns false after it has printed an error. */
bool split_gateways_read_index(struct cli_call *call, uint64_t *index);
/* Waits until all gateways have applied the split. Returns 0, or 1 after it has printed an error.
 */
int split_gateways_wait(struct cli_call *call, uint64_t index, int64_t timeout_ns);
/* Warns about the gateways that lack the split. */
void split_gateways_warn(struct cli_call *call, uint64_t index);

#endif
