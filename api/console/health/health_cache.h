/* The health snapshots that a server keeps for consoles and scrapers: the current snapshot, and the
 * most recently built historical snapshots. A missing snapshot is derived from the nearest cached
 * snapshot on the worker for large reads, never on a serving loop. Any thread. */
#ifndef API_CONSOLE_HEALTH_HEALTH_CACHE_H_
#define API_CONSOLE_HEALTH_HEALTH_CACHE_H_

#include "api/console/health/health_snapshot.h"

struct health_cache;
struct health_cache *health_cache_new(void);        /* NULL if memory is exhausted */
void health_cache_free(struct health_cache *cache); /* accepts NULL */

struct health_query {
    struct reg *store;
    struct reg_reader *rd; /* inside a read; its index selects the snapshot */
    int64_t ms;            /* the requested Unix time, which ends the window for flapping */
    bool rough;            /* a historical snapshot can be rough */
};

/* Return a reference to the snapshot. Returns NULL if it is not cached and @may_build is false, or
 * if memory is exhausted. A NULL @cache builds the snapshot each time, without flapping. */
struct health_snapshot *health_cache_get(struct health_cache *cache,
                                         const struct health_query *query,
                                         bool may_build);

/* Return the cache for transitions_load(). */
struct transition_cache *health_cache_transitions(struct health_cache *cache);

/* Keep the current snapshot for the next five minutes, so that the next scrape only updates it.
 * Accepts NULL. */
void health_cache_note_scrape(struct health_cache *cache);

/* Free the cached data after a minute without requests, except the data that a scrape keeps. Only
 * historical reads keep historical snapshots. Call it periodically with the monotonic time. */
void health_cache_expire(struct health_cache *cache, uint64_t now_ms);

#endif
