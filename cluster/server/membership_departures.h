/* The client agents that left within the last day, which agent/members still lists.
 *
 * The leader records each removal, and the other servers copy its records. The list is in memory,
 * and survives a change of the leader. One thread writes it, and any thread may read it. */
#ifndef CLUSTER_SERVER_MEMBERSHIP_DEPARTURES_H_
#define CLUSTER_SERVER_MEMBERSHIP_DEPARTURES_H_

#include <pthread.h>

#include "cluster/server/membership_protocol.h"

enum {
    DEPARTURES_MAX = 4096, /* beyond it, the oldest record is dropped */
    DEPARTURES_KEEP_MS = 24 * 3600 * 1000
};

struct departures {
    pthread_mutex_t lock;
    struct list records; /* ordered by their numbers */
    size_t count;
    uint64_t next_number;
};

void departures_init(struct departures *departures);
void departures_fini(struct departures *departures);

/* Replaces the record of the same name with a copy of @departure. Without memory it is dropped. */
void departures_add(struct departures *departures,
                    const struct member_departure *departure,
                    uint64_t now_ms);
/* Appends the records from number @first on to @out, and returns the number of the next record. */
uint64_t departures_encode(struct departures *departures,
                           uint64_t first,
                           uint64_t now_ms,
                           struct buf *out);
/* Calls @each for every listed agent, while it holds the lock. */
void departures_each(struct departures *departures,
                     uint64_t now_ms,
                     void (*each)(void *arg, const struct reg_member *member),
                     void *arg);

#endif
