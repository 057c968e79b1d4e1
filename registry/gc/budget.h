/* The budgets that decide whether a command does its work immediately or defers it to garbage
 * collection. Only registry/ may use this header, on the writer thread.
 *
 * The amount of work depends only on the state, so all servers collect the same rows in the same
 * entry. */
#ifndef REGISTRY_GC_BUDGET_H_
#define REGISTRY_GC_BUDGET_H_

#include "registry/gc/range_tombstone.h"

/* Budgets and costs are estimated microseconds on a slow machine. All servers must use the same
 * values, so changing one requires a new feature version. */
enum {
    GC_INLINE_US = 6000,   /* the work that the commands of one entry do immediately */
    GC_STEP_US = 3000,     /* the garbage collection of one entry */
    GC_INLINE_ROWS_MIN = 4 /* this many rows are never deferred */
};
enum gc_cost {
    COST_NAME_US = 2,
    COST_KEY_US = 4,
    COST_CHECK_US = 8,
    COST_SESSION_US = 12,
    COST_SERVICE_US = 16
};

/* Return the number of overflow pages of @value. Freeing one costs as much as deleting a key. */
static inline unsigned gc_overflow_pages(struct slice value)
{
    enum { LONG = 2000, PAGE = 4096 };
    return value.len < LONG ? 0 : (unsigned)(value.len / PAGE + 1);
}

/* Return whether a command may process @n rows immediately, and if so charge them to the entry.
 * Always true in a client agent's cache, which has no later entries to complete the work. */
bool gc_allows_inline(struct reg *r, unsigned n, enum gc_cost row_cost_us);
/* Return the number of rows at which a caller can stop counting for gc_allows_inline(), or
 * UINT32_MAX if any number is allowed. */
unsigned gc_inline_count_max(const struct reg *r, enum gc_cost row_cost_us);
/* Return whether the entry has used its budget for immediate work. */
bool gc_inline_is_full(const struct reg *r);

/* Return the initial state, or NULL if memory is exhausted. free() releases it. */
struct gc_state *gc_state_new(void);
/* Start the budget of an entry. */
void gc_budget_reset(struct reg *r);
/* Return the budget for the garbage collection at the end of an entry. */
unsigned gc_step_budget_us(const struct reg *r);

/* Record whether any work awaits garbage collection (state_lags()). */
void gc_set_lag(struct reg *r, bool lags);
/* Return whether work awaited garbage collection at some time during this entry. */
bool gc_has_lagged(const struct reg *r);

/* Allocate a sequence number, which distinguishes the key tombstones that are written later for one
 * command. */
uint32_t gc_tombstone_seq_next(struct reg *r);
/* Return the next sequence number without allocating it. It works in any transaction. */
uint32_t gc_tombstone_seq_peek(struct tx *tx);

/* Append a command without effect, for an entry whose only purpose is to do deferred work. */
void gc_command_noop(struct buf *cmd);

#endif
