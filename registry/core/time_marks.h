/* A table of bounded size that relates registry indexes to times. Only registry/ may use this
 * header.
 *
 * When the table is full, the mark that adds the least precision is removed. The distance between
 * marks therefore grows with their age, and the error stays a small fraction of a duration. The
 * first mark is never removed.
 *
 * A table is one row of T_META, which snapshots do not contain:
 *
 *     i64 log clock of the newest mark, then (u64 index, u64 time in ms), oldest first */
#ifndef REGISTRY_CORE_TIME_MARKS_H_
#define REGISTRY_CORE_TIME_MARKS_H_

#include "registry/core/state.h"

enum { TIME_MARKS_MAX = 250 };

struct time_mark {
    uint64_t index;
    uint64_t ms;
};

struct time_marks {
    int64_t clock_ns;
    unsigned n;
    struct time_mark at[TIME_MARKS_MAX];
};

/* Reads the oldest @count marks of the row @key, or as many as it has. A missing row has none. */
void time_marks_load(struct tx *tx, struct slice key, unsigned count, struct time_marks *marks);

/* Adds @mark, which is not earlier than the others, and writes @marks to the row @key. The table
 * keeps at most @limit marks, which is from 3 to TIME_MARKS_MAX. Writer thread only. */
void time_marks_add(struct reg *r,
                    struct slice key,
                    struct time_marks *marks,
                    struct time_mark mark,
                    unsigned limit);

#endif
