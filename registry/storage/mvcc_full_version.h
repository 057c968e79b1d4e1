/* Chooses the versions of a record that are stored in full, so that its chain of deltas stays
 * short. Header for registry/ only.
 *
 * Every Nth version is chosen, because a random choice would double the mean chain length. The
 * counters are in memory. The choice affects no result, so servers can differ or lose a counter. */
#ifndef REGISTRY_STORAGE_MVCC_FULL_VERSION_H_
#define REGISTRY_STORAGE_MVCC_FULL_VERSION_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { MVCC_COUNTS = 1 << 16 };

struct mvcc_count {
    uint32_t owner; /* part of the record's hash, or 0 if the counter is free */
    uint32_t changes;
};

/* Count the change @number of the record @key, and return true about once in @every changes.
 * @counts is an array of MVCC_COUNTS counters that is initially zero. */
bool mvcc_full_version_is_due(struct mvcc_count *counts,
                              unsigned table,
                              struct slice key,
                              uint64_t number,
                              unsigned every);

#endif
