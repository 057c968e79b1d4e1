/* Checks that an agent has imported from a Consul data directory.
 *
 * The directory has the status of TTL checks only. Any other check starts as critical, with a fixed
 * output, until it has a result or adopts the status in the catalog. The probe thread runs such a
 * check at once, and an alias check does not repeat its status. */
#ifndef REGISTRY_CATALOG_IMPORTED_CHECK_H_
#define REGISTRY_CATALOG_IMPORTED_CHECK_H_

#include "registry/catalog/maintenance.h"

#define REG_IMPORTED_OUTPUT "Imported from Consul, and has no result yet"

/* Returns true if @check, on the agent's own node, has a type but nothing to run. A Consul snapshot
 * has such checks, because it lacks their definitions. */
static inline bool reg_check_lacks_definition(const struct reg_check *check)
{
    return check->probe.kind == REG_PROBE_NONE && check->type.len > 0 && !reg_is_maintenance(check);
}

#endif
