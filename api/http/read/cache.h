/* Rendered bodies kept for as long as nothing they show has changed.
 *
 * Keyed by the target without its index and wait; each entry subscribes to the watch keys of its
 * resource and drops itself when one is touched. So what is found is current, provided that the
 * reader has processed all announced changes (the caller sees to it). Bounded in bytes: the least
 * recently used goes first. One loop only. */
#ifndef API_HTTP_CACHE_H_
#define API_HTTP_CACHE_H_

#include "api/http/answer.h"
#include "api/http/endpoint.h"

struct cache;
struct cache_budget;

/* NULL without memory. @watch outlives the cache. */
struct cache *cache_new(struct reg_watch *watch, uint64_t bytes_max);
/* Lets the empty cache @c hold compressed entries beyond its @bytes_max, and limits its whole size
 * by @budget, which must outlive it. Call cache_trim() periodically afterwards. */
void cache_use_budget(struct cache *c, struct cache_budget *budget);
/* Evicts the entries whose memory other caches of the budget need. */
void cache_trim(struct cache *c);
void cache_free(struct cache *c);
void cache_clear(struct cache *c);

/* The entry under @key, borrowed until the next call; NULL when there is none. */
struct answer *cache_find(struct cache *c, struct slice key);
/* Keep @a (one more reference) under @key until a key of @res is touched, or its time is over.
 * Keeps nothing when memory is short, @key is empty, @a is cached already, or @a alone is above an
 * eighth of the limit. The buffers of @a may move if the caller holds its only reference. */
void cache_put(struct cache *c, struct slice key, struct answer *a, const struct api_resource *res);

uint64_t cache_hits(const struct cache *c);
uint64_t cache_bytes(const struct cache *c);

#endif
