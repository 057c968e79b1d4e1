/* The leader's decision that the last resort must no longer use an instance.
 *
 * The last resort is for instances that have failed together. The stored failure of a check
 * therefore expires once another instance of its service has passed beside it for two minutes, as
 * after the demotion of a primary. A silent instance may be gone, so its failure also expires after
 * an hour, and as soon as a newer instance or node has its address. */
#ifndef REGISTRY_SELECTION_LAST_RESORT_EXPIRY_H_
#define REGISTRY_SELECTION_LAST_RESORT_EXPIRY_H_

#include "registry/query/query.h"

/* Returns true and appends a REG_CMD_EXPIRE_FAILURES to @command if failures have expired at the
 * Unix time @now_ms. Call it inside a read transaction that shows at least @index. */
bool last_resort_expiry_command(struct reg_reader *rd,
                                uint64_t index,
                                int64_t now_ms,
                                struct buf *command);

#endif
