/* Encodes a version of a record as a delta from its next version. Pure. */
#ifndef REGISTRY_HISTORY_MVCC_DIFF_H_
#define REGISTRY_HISTORY_MVCC_DIFF_H_

#include "base/slice.h"

enum {
    MVCC_DIFF_MAX = 4096, /* the size of the largest value that is stored as a delta */
    MVCC_DELTA_SIZE_MAX = MVCC_DIFF_MAX + MVCC_DIFF_MAX / 4 + 16
};

/* Write the delta that turns @newer into @older to @out, whose @size is MVCC_DELTA_SIZE_MAX. Both
 * values have at most MVCC_DIFF_MAX bytes. Returns the delta's length, or 0 on failure. */
int mvcc_diff(struct slice older, struct slice newer, char *out, int size);
/* Apply @delta to @newer, and return the result in @out. Its pointer is NULL if @delta is invalid.
 */
struct slice mvcc_undiff(struct slice delta, struct slice newer, char *out, int size);

#endif
