/* What a record was, told by what differs from the next version of it. Pure. */
#ifndef REGISTRY_HISTORY_MVCC_DIFF_H_
#define REGISTRY_HISTORY_MVCC_DIFF_H_

#include "base/slice.h"

enum {
    MVCC_DIFF_MAX = 4096, /* bytes of a value that is told by what differs */
    MVCC_DIFF_ROOM = MVCC_DIFF_MAX + MVCC_DIFF_MAX / 4 + 16 /* of a diff */
};

/* Write to @out, which has @size bytes (MVCC_DIFF_ROOM), what makes @was of @now; both have at most
 * MVCC_DIFF_MAX. Returns the length; 0: it cannot be told so. */
int mvcc_diff(struct slice was, struct slice now, char *out, int size);
/* Make it, in @size bytes at @out. NULL: @diff is none. */
struct slice mvcc_undiff(struct slice diff, struct slice now, char *out, int size);

#endif
