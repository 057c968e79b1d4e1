/* What a record was, told by what differs from the next version of it. Pure. */
#ifndef REGISTRY_PAST_DIFF_H_
#define REGISTRY_PAST_DIFF_H_

#include "base/slice.h"

enum {
    PAST_DIFF_MAX = 4096, /* bytes of a value that is told by what differs */
    PAST_DIFF_ROOM = PAST_DIFF_MAX + PAST_DIFF_MAX / 4 + 16 /* of a diff */
};

/* Write to @out, which has @size bytes (PAST_DIFF_ROOM), what makes @was of @now; both have at most
 * PAST_DIFF_MAX. Returns the length; 0: it cannot be told so. */
int past_diff(struct slice was, struct slice now, char *out, int size);
/* Make it, in @size bytes at @out. NULL: @diff is none. */
struct slice past_undiff(struct slice diff, struct slice now, char *out, int size);

#endif
