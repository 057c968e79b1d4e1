/* The store's part of an upgrade. raft/membership/upgrade.h has the rules. */
#ifndef REGISTRY_UPGRADE_H_
#define REGISTRY_UPGRADE_H_

#include "registry/core/store.h"

/* Returns true if the newest entry has a lower feature version than @version, which the next entry
 * will have. It then appends a command that changes nothing to @cmd, so that an idle cluster also
 * gets that version. Any thread. */
bool reg_upgrade_due(const struct reg *r, uint8_t version, struct buf *cmd);

/* Records durably that a program needs the feature version @version to open the store. The recorded
 * version never decreases. Returns 0 or the error of the file system. Any thread but the writer may
 * call it, and waits for a running checkpoint. */
int reg_require_version(struct reg *r, uint8_t version, struct errmsg *e);
/* Returns the recorded version, or 0. It also waits for a running checkpoint. */
uint8_t reg_required_version(struct reg *r);

#endif
