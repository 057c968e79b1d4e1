/* A read barrier that any number of waiters share.
 *
 * At most one request to the leader is in flight. A waiter that arrives meanwhile waits for the
 * next request, because the current one may not cover its writes. One thread uses the barrier. */
#ifndef REGISTRY_SHARED_BARRIER_H_
#define REGISTRY_SHARED_BARRIER_H_

#include "registry/port.h"

struct barrier_waiter {
    struct list link; /* list_remove() cancels the wait */
    /* Receives 0 once the store is current, or the reason why no leader confirmed that. */
    void (*done)(struct barrier_waiter *waiter, int status);
};

/* The fields are private. */
struct shared_barrier {
    struct reg_read_barrier *barrier;
    struct reg_read_barrier_req request;
    struct list covered; /* by the request in flight */
    struct list waiting;
    bool in_flight;
};

/* The waiters are released by reg_replies_run(@replies). Both pointers are borrowed. */
void shared_barrier_init(struct shared_barrier *shared,
                         struct reg_read_barrier *barrier,
                         struct queue *replies,
                         bool consistent);
/* Adds @waiter, whose `done` never runs inside this call. */
void shared_barrier_wait(struct shared_barrier *shared, struct barrier_waiter *waiter);
/* Returns true if no reply is outstanding. */
bool shared_barrier_is_idle(const struct shared_barrier *shared);

#endif
