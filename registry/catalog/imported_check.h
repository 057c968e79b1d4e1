/* Checks that come from Consul. Pure.
 *
 * A Consul snapshot has the status of an agent's check but not its definition, so nothing runs it.
 * Such a check carries the time until which its status is trusted. An agent that registers the
 * check again replaces the record, and with it that time.
 *
 * A Consul data directory has the definitions, but the status of TTL checks only. Any other check
 * starts as critical, with a fixed output, until it has a result or adopts the status in the
 * catalog. The probe thread runs such a check at once, and an alias check does not repeat its
 * status. */
#ifndef REGISTRY_CATALOG_IMPORTED_CHECK_H_
#define REGISTRY_CATALOG_IMPORTED_CHECK_H_

#include "registry/catalog/maintenance.h"

#define REG_IMPORTED_OUTPUT "Imported from Consul, and has no result yet"
#define REG_IMPORTED_EXPIRED_OUTPUT \
    "Imported from a Consul snapshot, and no Rollcall agent has taken over this check"

/* How long the status of a check from a snapshot is trusted. */
struct reg_import_grace {
    int64_t until_ms;             /* Unix time; 0: the check is not from a snapshot */
    struct reg_deadline deadline; /* if it applies, it takes precedence */
};

/* Marks @check as one from a snapshot. The check then points into @storage, which must be empty. */
void reg_check_set_imported(struct reg_check *check,
                            struct reg_import_grace grace,
                            struct buf *storage);
/* Returns the grace period of @check, or zeros if it has no such mark. */
struct reg_import_grace reg_check_import_grace(const struct reg_check *check);

/* Returns true if @check, on the agent's own node, has a type but nothing to run. A Consul snapshot
 * has such checks, because it lacks their definitions. */
static inline bool reg_check_lacks_definition(const struct reg_check *check)
{
    return check->probe.kind == REG_PROBE_NONE && check->type.len > 0 && !reg_is_maintenance(check);
}

#endif
