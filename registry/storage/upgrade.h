/* Completes an upgrade of an idle cluster.
 *
 * reg_rules() reports the cluster feature version of the newest log entry. Without an entry after
 * the last server was upgraded, the next request would still be handled by the old version. */
#ifndef REGISTRY_UPGRADE_H_
#define REGISTRY_UPGRADE_H_

#include "registry/store.h"

/* Returns true if the newest entry has a lower feature version than @common, the version that all
 * servers support. It then appends a command that changes nothing to @cmd. Any thread. */
bool reg_upgrade_due(const struct reg *r, uint8_t common, struct buf *cmd);

#endif
