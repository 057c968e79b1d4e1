/* Describes the difference between two registrations of an instance. Pure. */
#ifndef API_HISTORY_REVISION_H_
#define API_HISTORY_REVISION_H_

#include "registry/model.h"

/* Appends the most significant difference, such as "version changed from 1.0 to 2.0". @before is
 * NULL for a new instance. Appends nothing if no field of interest differs. */
void revision_describe(struct buf *out,
                       const struct reg_service *before,
                       const struct reg_service *after);

#endif
