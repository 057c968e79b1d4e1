/* For api/ only: the memory that one loop holds for its clients.
 *
 * It holds heads and bodies that are not complete, answers that clients do not take, and writes on
 * their way to the log. A connection *owes* when it has more than CLIENT_MEMORY_OWED of the first,
 * or an answer that it does not take. When all together is more than the loop may hold, the
 * connection that has owed longest is closed: a crowd of slow clients cannot take the memory from
 * quick ones.
 *
 * Only counts; conn_uv.c closes. One loop only. */
#ifndef API_HTTP_CLIENT_MEMORY_H_
#define API_HTTP_CLIENT_MEMORY_H_

#include <stdint.h>

#include "base/list.h"

enum {
    CLIENT_MEMORY_FREE = 64 * 1024, /* bytes of a small write */
    CLIENT_MEMORY_OWED = 2048       /* bytes: the default limit divided by the most connections */
};

/* What one connection holds; embedded by it. */
struct client_held {
    struct list link; /* in client_memory.owing, or in no list */
    size_t bytes;
};

struct client_memory {
    struct list owing; /* connections, the longest first */
    uint64_t bytes;    /* of all */
    uint64_t writing;  /* ... of writes on their way to the log */
    uint64_t max;
    uint64_t reserved;     /* for results of writes (reserve.c); not a part of @bytes */
    struct list reserving; /* requests that wait for a reservation */
};

static inline void client_memory_init(struct client_memory *all, uint64_t max)
{
    list_init(&all->owing);
    list_init(&all->reserving);
    all->bytes = all->writing = all->reserved = 0;
    all->max = max;
}

/* It has @bytes now; @owes: and it is the client who must do something. */
static inline void client_memory_hold(struct client_memory *all,
                                      struct client_held *d,
                                      size_t bytes,
                                      bool owes)
{
    all->bytes += bytes;
    all->bytes -= d->bytes;
    d->bytes = bytes;
    if (!owes) {
        list_remove(&d->link);
    } else if (list_empty(&d->link)) {
        list_push(&all->owing, &d->link);
    }
}

static inline bool client_memory_exceeded(const struct client_memory *all)
{
    return all->bytes > all->max;
}

/* Connections are closed once per turn of the loop. Within a turn, each source of work may add this
 * many bytes. */
static inline uint64_t client_memory_burst(const struct client_memory *all)
{
    return all->max / 8;
}

/* True when the limit is exceeded by more than the bursts of a normal turn. */
static inline bool client_memory_overrun(const struct client_memory *all)
{
    return all->bytes > all->max + all->max / 2;
}

/* May a write of @bytes be held on its way to the log? Who writes little is in the way of other
 * writes only: what a crowd holds for requests without an end will have to go. */
static inline bool client_memory_takes(const struct client_memory *all, size_t bytes)
{
    return (bytes > CLIENT_MEMORY_FREE ? all->bytes : all->writing) <= all->max;
}

static inline void client_memory_write(struct client_memory *all, size_t bytes)
{
    all->bytes += bytes;
    all->writing += bytes;
}

static inline void client_memory_written(struct client_memory *all, size_t bytes)
{
    all->bytes -= bytes;
    all->writing -= bytes;
}

/* The connection that has owed longest, if one has to go; it owes no longer. NULL: none has to. */
static inline struct client_held *client_memory_evict(struct client_memory *all)
{
    struct list *l = client_memory_exceeded(all) ? list_pop(&all->owing) : NULL;
    return l == NULL ? NULL : container_of(l, struct client_held, link);
}

#endif
