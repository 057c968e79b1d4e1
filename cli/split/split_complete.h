/* routes split -complete SERVICE TAG: ends a release, and leaves no split behind.
 *
 * The split is deleted only when no instance outside TAG is registered, because such an instance
 * would then receive requests again. A write of another client is never overwritten. */
#ifndef CLI_SPLIT_SPLIT_COMPLETE_H_
#define CLI_SPLIT_SPLIT_COMPLETE_H_

#include "cli/split/split_request.h"

#define SPLIT_COMPLETE_WAIT "10m"

/* Completes the release of the command's two arguments within @timeout_ns, and prints its progress
 * to standard error. Returns 0 if the service has no split afterwards, or 1 after it has printed an
 * error. */
int split_complete(struct cli_call *call, const struct split_write *write, int64_t timeout_ns);

#endif
