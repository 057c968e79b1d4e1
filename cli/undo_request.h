/* The request that `kv undo` and `services undo` send, with its progress and error reporting. */
#ifndef CLI_UNDO_REQUEST_H_
#define CLI_UNDO_REQUEST_H_

#include "cli/request.h"

/* Sends @q, and shows its progress on standard error, counted in @unit, such as "keys". Returns the
 * response, or NULL after it has printed an error. @refusal starts that error if nothing changed.
 */
json_t *undo_request_send(struct cli_request *q,
                          bool dry_run,
                          const char *unit,
                          const char *refusal);

/* Returns true if ACLs have hidden records from the undo. */
bool undo_request_is_filtered(const struct cli_request *q);

#endif
