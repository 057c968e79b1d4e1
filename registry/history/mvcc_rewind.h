/* Repairs the times in the journal after a wall clock that ran ahead has been corrected. Header for
 * registry/ only. */
#ifndef REGISTRY_HISTORY_MVCC_REWIND_H_
#define REGISTRY_HISTORY_MVCC_REWIND_H_

#include <stdint.h>

struct tx;

/* Call it before the first tx_history_begin() of an entry. @now_ms is the entry's wall time, and
 * @passed_ms the time since the previous entry by the log clock. */
void mvcc_rewind(struct tx *tx, int64_t now_ms, int64_t passed_ms);

#endif
