/* The rendered instance lists of one serving loop, which instance_list.c updates after a change.
 *
 * Unlike a cached response, a list is kept when it is outdated. The loop and its thread for large
 * reads share the cache: a list is taken out while it is used. */
#ifndef API_HTTP_READ_LIST_CACHE_H_
#define API_HTTP_READ_LIST_CACHE_H_

#include "api/http/read/list_blocks.h"
#include "registry/zones/zone_decision.h"

struct list_cache;

struct cached_list {
    struct list_blocks list;
    uint64_t position; /* reg_change_position() of the read that it shows */
    struct zone_decision decision;
};

/* Returns NULL if memory is exhausted. */
struct list_cache *list_cache_new(uint64_t bytes_max);
void list_cache_free(struct list_cache *cache); /* accepts NULL */
uint64_t list_cache_bytes_max(const struct list_cache *cache);

/* Moves the list of the request @key to @out. Returns false if there is none. */
bool list_cache_take(struct list_cache *cache, struct slice key, struct cached_list *out);
/* Takes ownership of @list, and evicts the least recently used lists to stay within the limit. */
void list_cache_put(struct list_cache *cache, struct slice key, struct cached_list *list);
/* Frees the lists that were not used for a minute. */
void list_cache_expire(struct list_cache *cache);

#endif
