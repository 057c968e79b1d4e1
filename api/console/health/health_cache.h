/* The pictures that a server keeps while somebody looks: the newest, and some of the past.
 *
 * A read asks for the one of its moment. It is there, or it is made from the nearest one, on the
 * thread of a long read (api/http/read/long_read.h), never on a serving loop. Who has not asked for a
 * minute costs nothing. Any thread. */
#ifndef API_CONSOLE_HEALTH_HEALTH_CACHE_H_
#define API_CONSOLE_HEALTH_HEALTH_CACHE_H_

#include "api/console/health/health_snapshot.h"
#include "api/console/health/trail.h"

struct health_cache;
struct health_cache *health_cache_new(void);     /* NULL: no memory */
void health_cache_free(struct health_cache *ps); /* NULL is fine */

/* What is to be seen: the moment of @rd, a reader of @store in its bracket. */
struct health_cache_moment {
    struct reg *store;
    struct reg_reader *rd;
    int64_t ms; /* the time that is asked for (Unix) */
    bool rough; /* will a rough picture do? */
};
/* The picture of it, to be unreferenced. NULL: there is none yet and not @may_wait; or there is no
 * memory. @ps may be NULL: then none is kept. */
struct health_snapshot *health_cache_get(struct health_cache *ps,
                                         const struct health_cache_moment *m,
                                         bool may_wait);

/* The same of one service, made at once: quicker than all, where there is no picture yet. */
struct health_snapshot *health_cache_get_of(struct health_cache *ps,
                                            const struct health_cache_moment *m,
                                            struct slice name);

/* The trail that goes with them; NULL without @ps. */
struct trail *health_cache_trail(struct health_cache *ps);

/* Call it now and then: forget them if nobody has asked for a minute before @now_ms (monotonic). */
void health_cache_expire(struct health_cache *ps, uint64_t now_ms);

#endif
