/* Imported checks: checks of Consul's agents that a restore has copied from a Consul snapshot.
 *
 * The snapshot has their status but not their definition, so nothing runs them. Each carries the
 * time until which its status is trusted. An agent that registers the check again replaces the
 * record, and with it that time. Pure. */
#ifndef REGISTRY_CATALOG_IMPORTED_H_
#define REGISTRY_CATALOG_IMPORTED_H_

#include "registry/model.h"

#define REG_IMPORTED_EXPIRED_OUTPUT \
    "Imported from a Consul snapshot, and no Rollcall agent has taken over this check"

/* Marks @check as imported and trusted until the Unix time @until_ms. The check then points into
 * @storage, which must be empty. */
void reg_check_set_imported(struct reg_check *check, int64_t until_ms, struct buf *storage);
/* Returns the time until which the status of @check is trusted, or 0 if it is not imported. */
int64_t reg_check_imported_until_ms(const struct reg_check *check);

#endif
