/* Relates a traffic split to the instances of its service, as /v1/health/service returns them
 * (instance.h), and warns about passing instances that receive no requests.
 *
 * A warning never changes the exit status. It is omitted if the split cannot be read. */
#ifndef CLI_SPLIT_NOTICE_H_
#define CLI_SPLIT_NOTICE_H_

#include "cli/request.h"
#include "registry/routes/route_split.h"

/* Parses @response, which is from /v1/routes/split/SERVICE. Returns false, and leaves @out without
 * groups, if it is NULL or the split is invalid. */
bool split_notice_parse(struct cli_call *call, const json_t *response, struct route_split *out);
/* Returns the position of the group of an instance with @tags, as route_split_group() does. */
unsigned split_notice_group(const struct route_split *split, const json_t *tags);

/* Sends @q for a warning, with a short timeout. Returns its result, or NULL. */
const json_t *split_notice_send(struct cli_request *q);

/* Warns on standard error if the split of @service gives no requests to passing instances among
 * @entries. */
void split_notice_unused(struct cli_call *call, const char *service, const json_t *entries);

/* These return the text of a warning about @service, or NULL. The call owns it. */

/* The warning says that the caller's own instance, which has @tags, receives no requests. */
const char *split_notice_own(struct cli_call *call, const char *service, const json_t *tags);
/* The warning says that the split leaves a route or the lookups without a usable instance. */
const char *split_notice_outage(struct cli_call *call, const char *service);

#endif
