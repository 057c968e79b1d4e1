/* Checks that an undo restores.
 *
 * The status in history says nothing about the target's current health. A restored check is
 * therefore critical, with a fixed output by which the prober knows to run it at once. */
#ifndef REGISTRY_CATALOG_RESTORED_CHECK_H_
#define REGISTRY_CATALOG_RESTORED_CHECK_H_

#include "registry/catalog/maintenance.h"

#define REG_RESTORED_OUTPUT "Restored by an undo, and not run yet"

/* Discards the result of @check. Maintenance is a setting and not a result, so it is kept. */
static inline void reg_check_reset_result(struct reg_check *check)
{
    if (!reg_is_maintenance(check)) {
        check->status = SLICE_LIT("critical");
        check->output = SLICE_LIT(REG_RESTORED_OUTPUT);
    }
}

#endif
