/* Recent keys are 16-bit tags in sets of four. A new tag shifts the oldest out of its set. Threads
 * can overwrite each other's tags, which only delays growth. */
#include "base/process/cache_budget.h"

#include <sys/param.h>

#include <stdatomic.h>
#include <stdlib.h>

#include "base/log/metrics.h"
#include "base/rand.h"

enum { SETS = 16384, TAG_BITS = 16, RESERVE_PART = 8 };

struct cache_budget {
    uint64_t bytes_max;
    uint64_t seed;
    unsigned metric;
    _Atomic uint64_t bytes;
    atomic_uint caches;            /* that are not empty */
    _Atomic uint64_t recent[SETS]; /* untouched until a cache is full */
};

struct cache_budget *cache_budget_new(uint64_t bytes_max)
{
    struct cache_budget *budget = calloc(1, sizeof *budget);
    if (budget != NULL) {
        budget->bytes_max = bytes_max;
        rand_bytes(&budget->seed, sizeof budget->seed);
        budget->metric = metrics_declare(&(struct metric_spec){
            .kind = METRIC_GAUGE,
            .name = "rollcall.response_cache.bytes",
            .help = "Size of the HTTP and DNS response caches of all threads."});
    }
    return budget;
}

void cache_budget_free(struct cache_budget *budget)
{
    free(budget);
}

uint64_t cache_budget_update(struct cache_budget *budget, uint64_t *reported, uint64_t bytes)
{
    if (*reported == 0 && bytes > 0) {
        atomic_fetch_add(&budget->caches, 1);
    } else if (*reported > 0 && bytes == 0) {
        atomic_fetch_sub(&budget->caches, 1);
    }
    /* The difference wraps around when the cache shrinks. */
    const uint64_t others = atomic_fetch_add(&budget->bytes, bytes - *reported) - *reported;
    metrics_gauge_add(budget->metric, (int64_t)(bytes - *reported));
    *reported = bytes;

    const uint64_t shared = budget->bytes_max - budget->bytes_max / RESERVE_PART;
    const uint64_t equal_share = shared / (atomic_load(&budget->caches) + (bytes == 0));
    const uint64_t unused = shared - MIN(others, shared);
    const uint64_t with_reserve = budget->bytes_max - MIN(others, budget->bytes_max);
    return MAX(unused, MIN(equal_share, with_reserve));
}

uint64_t cache_budget_used(const struct cache_budget *budget)
{
    return atomic_load(&budget->bytes);
}

uint64_t cache_budget_seed(const struct cache_budget *budget)
{
    return budget->seed;
}

bool cache_budget_recurs(struct cache_budget *budget, uint64_t hash)
{
    _Atomic uint64_t *set = &budget->recent[hash % SETS];
    const uint16_t tag = (uint16_t)MAX(hash >> (64 - TAG_BITS), 1); /* 0 marks a free place */
    const uint64_t tags = atomic_load_explicit(set, memory_order_relaxed);
    for (uint64_t rest = tags; rest != 0; rest >>= TAG_BITS) {
        if ((uint16_t)rest == tag) {
            return true;
        }
    }
    atomic_store_explicit(set, tags << TAG_BITS | tag, memory_order_relaxed);
    return false;
}
