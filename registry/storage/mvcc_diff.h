/* Encodes a version of a record as a delta from its next version. Pure. */
#ifndef REGISTRY_STORAGE_MVCC_DIFF_H_
#define REGISTRY_STORAGE_MVCC_DIFF_H_

#include <lz4.h>

#include "base/slice.h"

enum {
    MVCC_DIFF_MAX = 4096, /* the size of the largest value that is stored as a delta */
    MVCC_DELTA_SIZE_MAX = LZ4_COMPRESSBOUND(MVCC_DIFF_MAX)
};

/* Write the delta that turns @newer into @older to @out, which has MVCC_DELTA_SIZE_MAX bytes, and
 * return it. It is empty if a value is too large. @lz is initialized scratch memory. */
struct slice mvcc_diff(LZ4_stream_t *lz, struct slice older, struct slice newer, char *out);
/* Apply @delta to @newer, and return the result in @out. It is empty if @delta is invalid. */
struct slice mvcc_undiff(struct slice delta, struct slice newer, char out[MVCC_DIFF_MAX]);

#endif
