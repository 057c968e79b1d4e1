/* The pictures that a server keeps while somebody looks: the newest, and some of the past.
 *
 * A read asks for the one of its moment. It is there, or it is made from the nearest one, on the
 * thread of a long read (api/http/read/long_read.h), never on a serving loop. Who has not asked for a
 * minute costs nothing. Any thread. */
#ifndef API_CONSOLE_PICTURES_H_
#define API_CONSOLE_PICTURES_H_

#include "api/console/health/health_snapshot.h"
#include "api/console/health/trail.h"

struct pictures;
struct pictures *pictures_new(void);     /* NULL: no memory */
void pictures_free(struct pictures *ps); /* NULL is fine */

/* What is to be seen: the moment of @rd, a reader of @store in its bracket. */
struct pictures_moment {
    struct reg *store;
    struct reg_reader *rd;
    int64_t ms; /* the time that is asked for (Unix) */
    bool rough; /* will a rough picture do? */
};
/* The picture of it, to be unreferenced. NULL: there is none yet and not @may_wait; or there is no
 * memory. @ps may be NULL: then none is kept. */
struct picture *pictures_get(struct pictures *ps, const struct pictures_moment *m, bool may_wait);

/* The same of one service, made at once: quicker than all, where there is no picture yet. */
struct picture *pictures_get_of(struct pictures *ps,
                                const struct pictures_moment *m,
                                struct slice name);

/* The trail that goes with them; NULL without @ps. */
struct trail *pictures_trail(struct pictures *ps);

/* Call it now and then: forget them if nobody has asked for a minute before @now_ms (monotonic). */
void pictures_tidy(struct pictures *ps, uint64_t now_ms);

#endif
