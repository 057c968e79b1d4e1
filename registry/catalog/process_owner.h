/* Instances whose process confirms that it still runs.
 *
 * Another program can get the address and port of a process that was killed. A successful probe of
 * such an instance therefore applies only after a recent confirmation of its process. */
#ifndef REGISTRY_CATALOG_PROCESS_OWNER_H_
#define REGISTRY_CATALOG_PROCESS_OWNER_H_

#include "base/net/owner_stamp.h"
#include "registry/model.h"

enum { REG_OWNER_STAMP_MAX = 63 }; /* bytes */

/* Returns the stamp of the process that confirms @service, or an empty slice if none does. A
 * stored stamp can have only two parts, and its process sends no confirmations. A definition
 * in a file or in the catalog can only have a copy of a stamp. */
static inline struct slice reg_confirming_owner(const struct reg_service *service)
{
    const struct slice stamp = reg_map_value(service->meta, OWNER_STAMP_KEY);
    unsigned dashes = 0;
    for (size_t i = 0; i < stamp.len; i++) {
        dashes += stamp.p[i] == '-';
    }
    const bool is_from_process =
        service->origin == REG_ORIGIN_AGENT || service->origin == REG_ORIGIN_CLUSTER;
    const bool confirms = dashes >= 2 || slice_is(stamp, OWNER_OLDEST_STAMP);
    return is_from_process && confirms && stamp.len <= REG_OWNER_STAMP_MAX ? stamp
                                                                           : slice_of(NULL, 0);
}

#endif
