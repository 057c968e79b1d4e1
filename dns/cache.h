/* Plans that are kept until a change touches what they were made from.
 *
 * Keyed by the lower-cased name and the type of the question; transport, sizes, flags and spelling
 * are matters of rendering. A look-up in the cache reads no store and allocates nothing. The limits
 * start at DNS_CACHE_ENTRIES_MAX entries and DNS_CACHE_BYTES_MAX bytes, or fewer where memory is
 * short. With a budget, they grow for existing names that recur. The oldest unused entry is evicted
 * first.
 *
 * An entry is not found any more when reg_reader_sync() has fired one of its subscriptions; so the
 * owner calls that before it looks here. Used from the reader's thread only. */
#ifndef DNS_CACHE_H_
#define DNS_CACHE_H_

#include "dns/lookup.h"

enum {
    DNS_CACHE_ENTRIES_MAX = 4096,
    DNS_CACHE_BYTES_MAX = 16 * 1024 * 1024,
    DNS_LATE_MAX_MS = 1000
};

struct cache_budget;
struct dns_cache;

/* @bytes_max: 0 or more than DNS_CACHE_BYTES_MAX is that. Returns NULL without memory. */
struct dns_cache *dns_cache_new(struct reg_reader *rd, uint64_t bytes_max);
void dns_cache_free(struct dns_cache *cache); /* NULL is fine */
/* Lets the empty @cache grow within @budget, which must outlive it. Call dns_cache_trim()
 * periodically afterwards. */
void dns_cache_use_budget(struct dns_cache *cache, struct cache_budget *budget);
/* Evicts the entries whose memory other caches of the budget need. */
void dns_cache_trim(struct dns_cache *cache);

/* The kept plan for @ask (initialised, not necessarily parsed), or NULL. Borrowed until the next
 * call of this file or of reg_reader_sync(). */
struct dns_plan *dns_cache_find(struct dns_cache *cache, const struct dns_ask *ask);

/* The plan that was there until something touched it, DNS_LATE_MAX_MS before @now_ns (steady) at
 * most; or NULL. Borrowed as above. */
struct dns_plan *dns_cache_find_late(struct dns_cache *cache,
                                     const struct dns_ask *ask,
                                     uint64_t now_ns);

/* Returns the newer of the plans for the zone of @ask and for all zones, however outdated, or NULL.
 * It is borrowed as above. After an update, pass it to dns_cache_put(). @ask is left unchanged. */
struct dns_plan *dns_cache_find_outdated(struct dns_cache *cache, struct dns_ask *ask);
/* Returns the size of the largest plan that is cached. */
size_t dns_cache_plan_size_max(const struct dns_cache *cache);

/* Keep @plan, which goes over to the cache in any case. Returns it, borrowed like above: when there
 * is no memory to keep it, or it is too large, it lives until the next call just the same. */
struct dns_plan *dns_cache_put(struct dns_cache *cache,
                               const struct dns_ask *ask,
                               struct dns_plan *plan,
                               const struct dns_deps *deps);

/* Forget all plans. */
void dns_cache_clear(struct dns_cache *cache);
size_t dns_cache_entries(const struct dns_cache *cache);
size_t dns_cache_bytes(const struct dns_cache *cache);

#endif
