/* The instances in a response of /v1/health/service. An entry is one element of that array, with
 * the members Node, Service and Checks. */
#ifndef CLI_INSTANCE_H_
#define CLI_INSTANCE_H_

#include "cli/request.h"

/* Creates the request for the instances of @service in all zones. */
struct cli_request *instance_request(struct cli_call *call, const char *service);
/* Returns the permission that the token needs if ACLs have hidden instances from the response of
 * @q, and otherwise NULL. */
const char *instance_missing_permission(const struct cli_request *q);

const char *instance_id(const json_t *entry);
const json_t *instance_tags(const json_t *entry);
/* Returns true if all checks of the instance and its node pass. */
bool instance_passes(const json_t *entry);
size_t instance_count_passing(const json_t *entries);
/* Returns "passing", "warning", "critical" or "maintenance". */
const char *instance_health(const json_t *entry);
/* Appends a description of the worst check, without escaping it. Appends nothing if all pass. */
void instance_add_reason(struct buf *out, const json_t *entry);

/* These append the first few of @entries to a message, escaped, and count the others. */

/* Appends the IDs, with commas between them. */
void instance_add_ids(struct buf *out, const json_t *entries);
/* Appends a line feed and an indented description for each instance. */
void instance_add_lines(struct buf *out, const json_t *entries);

#endif
