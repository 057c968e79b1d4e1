/* Lets any number of reads share one read barrier request (port.h). One thread uses the barrier.
 *
 *     waiting ─ shared_barrier_send() ─► covered ─ shared_barrier_complete() ─► released
 *
 * At most one request is in flight. It releases only the reads that arrived before it was sent,
 * because its reply may not include the writes that a later read must see. */
#ifndef REGISTRY_SHARED_BARRIER_H_
#define REGISTRY_SHARED_BARRIER_H_

#include "registry/port.h"

/* Receives 0 once the store is current, or the reason why no leader confirmed that. */
typedef void barrier_release_fn(struct list *read, int status);

/* The owner appends reads to @waiting. It may remove a read from either list at any time. */
struct shared_barrier {
    struct list waiting; /* for the next request */
    struct list covered; /* by the request in flight */
    /* The owner may replace its reply.done with a function that wraps shared_barrier_on_reply(). */
    struct reg_read_barrier_req request;
    /* Private. */
    struct reg_read_barrier *port;
    barrier_release_fn *release;
    bool in_flight;
};

/* A read of a barrier that has no release function. */
struct barrier_waiter {
    struct list link; /* list_remove() cancels the wait */
    void (*done)(struct barrier_waiter *waiter, int status);
};

/* The reads are released by reg_replies_run(@replies). Both pointers are borrowed. If @release is
 * NULL, add reads with shared_barrier_wait(). */
void shared_barrier_init(struct shared_barrier *shared,
                         struct reg_read_barrier *port,
                         struct queue *replies,
                         bool consistent,
                         barrier_release_fn *release);
/* Sends a request if reads are waiting and none is in flight. Returns 0, or the error of the port.
 * The reads keep waiting after an error. */
int shared_barrier_send(struct shared_barrier *shared);
/* Releases all @reads, which is one of the two lists. */
void shared_barrier_release(struct shared_barrier *shared, struct list *reads, int status);
/* Ends the request in flight, and releases the reads that it covers. */
void shared_barrier_complete(struct shared_barrier *shared, int status);
/* Handles the reply of the port: completes the request, and sends the next one. */
void shared_barrier_on_reply(struct reg_reply *reply);
/* Adds @waiter, whose `done` never runs inside this call. An open port is sent no request. */
void shared_barrier_wait(struct shared_barrier *shared, struct barrier_waiter *waiter);

/* Returns true if no reply is outstanding. */
static inline bool shared_barrier_is_idle(const struct shared_barrier *shared)
{
    return !shared->in_flight;
}

#endif
