/* Admission of writes whose results can be large.
 *
 * The state machine builds the result of a write, and cannot refuse it for lack of memory on one
 * server. A request therefore reserves the largest possible size before it proposes. Reservations
 * of a loop total at most half of its client memory, and further requests wait in order. */
#include "api/http/request/request.h"

/* Reserves the memory that @r has requested. Returns false if it is not available. */
static bool reservation_grant(struct request *r)
{
    struct client_memory *memory = &r->loop->client_memory;
    r->is_reserved = memory->reserved == 0 || memory->reserved + r->reservation <= memory->max / 2;
    memory->reserved += r->is_reserved ? r->reservation : 0;
    return r->is_reserved;
}

/* Releases the reservation of a finished or abandoned request, and admits waiting requests. */
static void reservation_end(void *request)
{
    const struct request *r = request;
    struct client_memory *memory = &r->loop->client_memory;
    memory->reserved -= r->is_reserved ? r->reservation : 0;
    while (!list_empty(&memory->reserving)) {
        struct request *next = container_of(memory->reserving.next, struct request, wait.link);
        if (!reservation_grant(next)) {
            return;
        }
        request_wake(next, 0);
    }
}

void api_await_memory(struct api_req *r, size_t bytes, api_call_fn then)
{
    static const struct wait_type type = {
        .resume = request_continue_call, .cancel = request_dequeue, .reauthorize = true};
    struct request *request = request_of(r);
    struct list *queue = &request->loop->client_memory.reserving;
    if (bytes == 0 || request->is_reserved) {
        then(r);
        return;
    }
    request->reservation = bytes;
    api_at_end(r, reservation_end, request);
    if (list_empty(queue) && reservation_grant(request)) {
        then(r);
    } else if (request_queues_are_full(request->loop)) {
        request_reject_busy(request);
    } else {
        request->then.call = then;
        request_enqueue(request, queue, &type);
    }
}
