/* For api/console/ only: what a registration changed, as people say it. Pure. */
#ifndef API_HISTORY_REVISION_H_
#define API_HISTORY_REVISION_H_

#include "registry/model.h"

/* Append what @after has that @before had not, the most telling only: "runs 2.0 instead of 1.0",
 * "has port 81 instead of 80". @before: NULL if it was not there. Nothing: they differ in nothing
 * that anybody follows. */
void revision_tell(struct buf *out,
                   const struct reg_service *before,
                   const struct reg_service *after);

#endif
