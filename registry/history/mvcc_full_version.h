/* Which versions of a record are kept whole, so that the way back to any other one is short. Header
 * for registry/ only.
 *
 * One of so many changes, in turn: with the same number of them, drawn by lot, the mean way would
 * be twice as long. The changes are counted in memory. What is read does not depend on which
 * versions are whole, so servers need not agree on it, and a count may get lost. */
#ifndef REGISTRY_PAST_WHOLE_H_
#define REGISTRY_PAST_WHOLE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

enum { PAST_COUNTS = 1 << 16 }; /* records whose changes are counted at a time */

struct past_count {
    uint32_t whose; /* a part of the record's hash; 0: nobody's */
    uint32_t changes;
};

/* Of PAST_COUNTS, which begin with zeros: has the record @key of @table changed @every times since
 * a version of it was kept whole? @number is that of the change. */
bool past_whole_is_due(struct past_count *counts,
                       unsigned table,
                       struct slice key,
                       uint64_t number,
                       unsigned every);

#endif
