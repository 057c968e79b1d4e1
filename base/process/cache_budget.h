/* The memory that the response caches of all serving threads share.
 *
 * Each cache reports its size, receives a limit, and evicts its own entries. A cache may use any
 * memory that the others leave free. When none is free, the caches below an equal share grow into a
 * reserve of one eighth, and the larger ones shrink at their next update. Every cache must
 * therefore be updated periodically.
 *
 * The budget also records about 65,000 recent keys. A cache grows only for a key that recurs, so
 * unique requests do not enlarge it. All functions are lock-free, and any thread may call them. */
#ifndef BASE_PROCESS_CACHE_BUDGET_H_
#define BASE_PROCESS_CACHE_BUDGET_H_

#include <stdbool.h>
#include <stdint.h>

struct cache_budget;

/* Returns NULL without memory. */
struct cache_budget *cache_budget_new(uint64_t bytes_max);
/* Accepts NULL. Free the caches first. */
void cache_budget_free(struct cache_budget *budget);

/* Changes the reported size of a cache from *@reported, which starts at 0, to @bytes. Returns the
 * size that the cache may have until its next update. */
uint64_t cache_budget_update(struct cache_budget *budget, uint64_t *reported, uint64_t bytes);
/* Returns the sum of the reported sizes. */
uint64_t cache_budget_used(const struct cache_budget *budget);

/* Returns the random seed for the hashes of keys. */
uint64_t cache_budget_seed(const struct cache_budget *budget);
/* Returns true if @hash was passed recently, and records it otherwise. About one in 16,000 new
 * hashes is mistaken for a recent one. */
bool cache_budget_recurs(struct cache_budget *budget, uint64_t hash);

#endif
