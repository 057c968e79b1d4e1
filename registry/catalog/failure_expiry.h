/* REG_CMD_EXPIRE_FAILURES removes the stored failures of checks (check_failure.h), so that the last
 * resort no longer uses their instances. It needs FEATURE_LAST_RESORT. */
#ifndef REGISTRY_CATALOG_FAILURE_EXPIRY_H_
#define REGISTRY_CATALOG_FAILURE_EXPIRY_H_

#include "registry/command.h"

struct reg;

enum { REG_EXPIRED_FAILURES_MAX = 1024 }; /* in one command */

struct reg_expire_failures {
    uint64_t decided_index; /* a check whose status has changed later is skipped */
    struct reg_list checks; /* node, check ID, node, check ID, ... */
};

void reg_command_expire_failures(struct buf *out, const struct reg_expire_failures *message);
/* Returns 0 or E_CORRUPT. */
int reg_expire_failures_decode(struct slice in, struct reg_expire_failures *message);
/* Applies the command. For registry/ only. */
void apply_expire_failures(struct reg *r,
                           const struct reg_expire_failures *command,
                           struct reg_result *out);

#endif
