/* A result that is known at once also passes through the reply queue, so that every waiter is
 * released in the same way. */
#include "registry/shared_barrier.h"

static void shared_barrier_submit(struct shared_barrier *shared)
{
    struct reg_read_barrier *barrier = shared->barrier;
    struct reg_read_barrier_req *request = &shared->request;
    list_splice(&shared->covered, &shared->waiting);
    shared->in_flight = true;
    int status = 0;
    if (!barrier->open(barrier, request->consistent)) {
        status = barrier->submit(barrier, request);
        if (status == 0) {
            return;
        }
    }
    request->status = status;
    (void)queue_push_reply(request->reply.to, &request->reply.link); /* open until it is idle */
}

static void shared_barrier_on_reply(struct reg_reply *reply)
{
    struct shared_barrier *shared = container_of(reply, struct shared_barrier, request.reply);
    for (struct list *link; (link = list_pop(&shared->covered)) != NULL;) {
        struct barrier_waiter *waiter = container_of(link, struct barrier_waiter, link);
        waiter->done(waiter, shared->request.status);
    }
    shared->in_flight = false;
    if (!list_empty(&shared->waiting)) {
        shared_barrier_submit(shared);
    }
}

void shared_barrier_init(struct shared_barrier *shared,
                         struct reg_read_barrier *barrier,
                         struct queue *replies,
                         bool consistent)
{
    *shared = (struct shared_barrier){
        .barrier = barrier,
        .request = {.reply = {.to = replies, .done = shared_barrier_on_reply},
                    .consistent = consistent},
    };
    list_init(&shared->request.reply.link);
    list_init(&shared->covered);
    list_init(&shared->waiting);
}

void shared_barrier_wait(struct shared_barrier *shared, struct barrier_waiter *waiter)
{
    list_push(&shared->waiting, &waiter->link);
    if (!shared->in_flight) {
        shared_barrier_submit(shared);
    }
}

bool shared_barrier_is_idle(const struct shared_barrier *shared)
{
    return !shared->in_flight;
}
