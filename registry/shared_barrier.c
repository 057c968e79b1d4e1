/* For a struct barrier_waiter, a result that is known at once also passes through the reply queue,
 * so that every waiter is released in the same way. */
#include "registry/shared_barrier.h"

void shared_barrier_release(struct shared_barrier *shared, struct list *reads, int status)
{
    for (struct list *read; (read = list_pop(reads)) != NULL;) {
        if (shared->release != NULL) {
            shared->release(read, status);
        } else {
            struct barrier_waiter *waiter = container_of(read, struct barrier_waiter, link);
            waiter->done(waiter, status);
        }
    }
}

static int shared_barrier_submit(struct shared_barrier *shared)
{
    struct reg_read_barrier *port = shared->port;
    struct reg_read_barrier_req *request = &shared->request;
    if (shared->release != NULL) {
        return port->submit(port, request);
    }
    const bool is_open = port->open(port, request->consistent);
    const int status = is_open ? 0 : port->submit(port, request);
    if (is_open || status != 0) {
        request->status = status;
        (void)queue_push_reply(request->reply.to, &request->reply.link); /* open until it is idle */
    }
    return 0;
}

int shared_barrier_send(struct shared_barrier *shared)
{
    if (shared->in_flight || list_empty(&shared->waiting)) {
        return 0;
    }
    const int rc = shared_barrier_submit(shared);
    if (rc == 0) {
        shared->in_flight = true;
        list_splice(&shared->covered, &shared->waiting);
    }
    return rc;
}

void shared_barrier_complete(struct shared_barrier *shared, int status)
{
    /* The request stays in flight meanwhile, so that a read that waits again is not covered. */
    shared_barrier_release(shared, &shared->covered, status);
    shared->in_flight = false;
}

void shared_barrier_on_reply(struct reg_reply *reply)
{
    struct shared_barrier *shared = container_of(reply, struct shared_barrier, request.reply);
    shared_barrier_complete(shared, shared->request.status);
    const int rc = shared_barrier_send(shared);
    if (rc != 0) {
        shared_barrier_release(shared, &shared->waiting, rc);
    }
}

void shared_barrier_wait(struct shared_barrier *shared, struct barrier_waiter *waiter)
{
    list_push(&shared->waiting, &waiter->link);
    (void)shared_barrier_send(shared); /* an error arrives through the reply queue */
}

void shared_barrier_init(struct shared_barrier *shared,
                         struct reg_read_barrier *port,
                         struct queue *replies,
                         bool consistent,
                         barrier_release_fn *release)
{
    *shared = (struct shared_barrier){
        .port = port,
        .request = {.reply = {.to = replies, .done = shared_barrier_on_reply},
                    .consistent = consistent},
        .release = release,
    };
    list_init(&shared->request.reply.link);
    list_init(&shared->covered);
    list_init(&shared->waiting);
}
