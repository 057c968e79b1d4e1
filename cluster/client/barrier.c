/* Requests wait for the next call if their call cannot be sent, or if its connection ends. */
#include "cluster/client/barrier.h"

#include "base/clock.h"

enum { BARRIER_REQUESTS_MAX = 4096 };

static void barrier_reply(struct list *read, int status)
{
    struct reg_read_barrier_req *req = container_of(read, struct reg_read_barrier_req, reply.link);
    req->status = status;
    (void)queue_push_reply(req->reply.to, read); /* the requester waits for its replies */
}

static void barrier_on_response(void *arg, int status, struct slice body)
{
    struct barrier_mode *mode = arg;
    (void)body;
    if (status == 0) {
        client_state_confirm(mode->state, clock_mono_ms() - mode->called_ms);
    } else if (status == E_UNKNOWN) {
        list_splice(&mode->shared.waiting, &mode->shared.covered);
    }
    mode->called_ms = 0;
    shared_barrier_complete(&mode->shared, status == 0 ? 0 : E_NOTLEADER);
}

static int barrier_call(struct reg_read_barrier *self, struct reg_read_barrier_req *req)
{
    struct server_link *link = container_of(self, struct client_barrier, server)->link;
    struct barrier_mode *mode = container_of(req, struct barrier_mode, shared.request);
    const char body = req->consistent ? 1 : 0;
    const int rc =
        link->call(link, AGENT_CALL_READ_BARRIER, slice_of(&body, 1), barrier_on_response, mode);
    mode->called_ms = rc == 0 ? clock_mono_ms() : 0;
    return rc;
}

static void barrier_take_requests(struct client_barrier *barrier)
{
    struct list taken;
    list_init(&taken);
    (void)queue_take(&barrier->requests, &taken); /* the list has them */
    for (struct list *link; (link = list_pop(&taken)) != NULL;) {
        const struct reg_read_barrier_req *req =
            container_of(link, struct reg_read_barrier_req, reply.link);
        list_push(&barrier->modes[req->consistent].shared.waiting, link);
    }
}

static void barrier_fail_all(struct client_barrier *barrier, int status)
{
    for (size_t i = 0; i < 2; i++) {
        struct shared_barrier *shared = &barrier->modes[i].shared;
        shared_barrier_release(shared, &shared->covered, status);
        shared_barrier_release(shared, &shared->waiting, status);
    }
}

void client_barrier_update(struct client_barrier *barrier, enum barrier_action action)
{
    barrier_take_requests(barrier);
    switch (action) {
        case BARRIER_CALL:
            /* After an error, the requests wait for a free slot or the end of the connection. */
            (void)shared_barrier_send(&barrier->modes[false].shared);
            (void)shared_barrier_send(&barrier->modes[true].shared);
            return;
        case BARRIER_HOLD:
            return;
        case BARRIER_FAIL:
            barrier_fail_all(barrier, E_NOTLEADER);
            return;
    }
}

uint64_t client_barrier_called_ms(const struct client_barrier *barrier)
{
    const uint64_t a = barrier->modes[0].called_ms;
    const uint64_t b = barrier->modes[1].called_ms;
    return a == 0 || b == 0 ? MAX(a, b) : MIN(a, b);
}

/* A client agent has no lease, so every read that may not be stale needs a call. */
static bool barrier_is_open(struct reg_read_barrier *self, bool consistent)
{
    (void)self;
    (void)consistent;
    return false;
}

/* The cache knows which names it has, so it never denies the existence of others. */
static bool barrier_is_filled(struct reg_read_barrier *self)
{
    (void)self;
    return true;
}

static int barrier_submit(struct reg_read_barrier *self, struct reg_read_barrier_req *req)
{
    return queue_push(&container_of(self, struct client_barrier, port)->requests, &req->reply.link);
}

static struct reg_freshness barrier_freshness(struct reg_read_barrier *self)
{
    return client_state_freshness(container_of(self, struct client_barrier, port)->state);
}

void client_barrier_init(struct client_barrier *barrier,
                         struct client_state *state,
                         struct server_link *link,
                         void (*wake)(void *),
                         void *wake_arg)
{
    *barrier = (struct client_barrier){.port = {.open = barrier_is_open,
                                                .filled = barrier_is_filled,
                                                .submit = barrier_submit,
                                                .freshness = barrier_freshness},
                                       .server = {.submit = barrier_call},
                                       .state = state,
                                       .link = link};
    queue_init(&barrier->requests, BARRIER_REQUESTS_MAX, wake, wake_arg);
    for (size_t i = 0; i < 2; i++) {
        barrier->modes[i].state = state;
        shared_barrier_init(&barrier->modes[i].shared, &barrier->server, NULL, i, barrier_reply);
    }
}

void client_barrier_stop(struct client_barrier *barrier)
{
    queue_close(&barrier->requests);
    barrier_take_requests(barrier);
    barrier_fail_all(barrier, E_CANCELED);
}

void client_barrier_fini(struct client_barrier *barrier)
{
    queue_fini(&barrier->requests);
}
