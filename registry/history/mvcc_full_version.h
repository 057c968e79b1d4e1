/* Which versions of a record are kept whole, so that the way back to any other one is short. Header
 * for registry/ only.
 *
 * One of so many changes, in turn: with the same number of them, drawn by lot, the mean way would
 * be twice as long. The changes are counted in memory. What is read does not depend on which
 * versions are whole, so servers need not agree on it, and a count may get lost. */
#ifndef REGISTRY_HISTORY_MVCC_FULL_VERSION_H_
#define REGISTRY_HISTORY_MVCC_FULL_VERSION_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { MVCC_COUNTS = 1 << 16 }; /* records whose changes are counted at a time */

struct mvcc_count {
    uint32_t whose; /* a part of the record's hash; 0: nobody's */
    uint32_t changes;
};

/* Of MVCC_COUNTS, which begin with zeros: has the record @key of @table changed @every times since
 * a version of it was kept whole? @number is that of the change. */
bool mvcc_full_version_is_due(struct mvcc_count *counts,
                              unsigned table,
                              struct slice key,
                              uint64_t number,
                              unsigned every);

#endif
