/* Sweeping: what commands left for later is done, some of it in each log entry. For registry/ only.
 *
 * Nobody can tell when: readers see the same before and after (live.h, index_get()). How much an
 * entry does follows from the state alone, so all servers do the same in the same entry. */
#ifndef REGISTRY_GC_COLLECTOR_H_
#define REGISTRY_GC_COLLECTOR_H_

#include "registry/gc/range_tombstone.h"

/* What one entry may do at once of what a command asks, and what it sweeps, in microseconds as the
 * rows of the kind take on a slow machine. What is more than that is left for later entries. All
 * servers must go by the same numbers: others need another FEATURE_VERSION. */
enum {
    GC_INLINE_US = 6000,
    GC_STEP_US = 3000,
    GC_INLINE_ROWS_MIN = 4 /* rows, for which it never pays */
};
enum gc_cost {
    COST_NAME_US = 2,
    COST_KEY_US = 4,
    COST_CHECK_US = 8,
    COST_SESSION_US = 12,
    COST_SERVICE_US = 16
};

/* A long value lies in pages of its own, each of which costs as much as a key without: so many. */
static inline unsigned gc_overflow_pages(struct slice value)
{
    enum { LONG = 2000, PAGE = 4096 };
    return value.len < LONG ? 0 : (unsigned)(value.len / PAGE + 1);
}

/* May a command do its work on @n rows of this cost at once? If so it counts. Always, while there
 * is a server that cannot sweep. */
bool gc_allows_inline(struct reg *r, unsigned n, enum gc_cost each);
/* How many rows to count at most before gc_allows_inline() is asked; UINT32_MAX: it always does. */
unsigned gc_inline_count_max(const struct reg *r, enum gc_cost each);
/* Has this entry done enough at once? */
bool gc_inline_is_full(const struct reg *r);

/* An entry begins. If there is a server that cannot sweep, or not as much as those before could,
 * all is done now, whatever it takes. */
void gc_entry_begin(struct reg *r);
/* At the end of an entry: the next rows. */
void gc_step(struct reg *r);
/* The row @key, which lay in @g, goes for good. */
void gc_collect_row(struct reg *r, const struct range_tombstone *g, struct slice key);
/* Tells apart the tombstones of one command that are written later. */
uint32_t gc_tombstone_seq_next(struct reg *r);
/* The next one, any transaction. */
uint32_t gc_tombstone_seq_peek(struct tx *tx);

/* A command that changes nothing, for an entry that only lets the state go on. */
void gc_command_noop(struct buf *cmd);

#endif
