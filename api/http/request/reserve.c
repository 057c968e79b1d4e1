/* Admission of writes whose results can be large.
 *
 * The state machine builds the result of a write, and cannot refuse it for lack of memory on one
 * server. A request therefore reserves the largest possible size before it proposes. Reservations
 * of a loop total at most half of its client memory, and further requests wait in order. */
#include "api/http/request/request.h"

static bool reservation_fits(const struct client_memory *memory, size_t bytes)
{
    return memory->reserved == 0 || memory->reserved + bytes <= memory->max / 2;
}

static void reservation_grant(struct request *r)
{
    r->loop->client_memory.reserved += r->reservation.bytes;
    r->reservation.granted = true;
}

/* Release the reservation of a finished or abandoned request, and admit waiting requests. */
static void reservation_end(void *arg)
{
    struct request *r = arg;
    struct client_memory *memory = &r->loop->client_memory;
    memory->reserved -= r->reservation.granted ? r->reservation.bytes : 0;
    r->reservation = (struct request_reservation){.bytes = 0};
    while (!list_empty(&memory->reserving)) {
        /* NOLINTNEXTLINE(bugprone-casting-through-void): container_of() */
        struct request *next = container_of(memory->reserving.next, struct request, wait.link);
        if (!reservation_fits(memory, next->reservation.bytes)) {
            return;
        }
        reservation_grant(next);
        read_barrier_resume(next);
    }
}

void api_await_memory(struct api_req *r, size_t bytes, api_call_fn then)
{
    struct request *request = request_of(r);
    struct client_memory *memory = &request->loop->client_memory;
    if (bytes == 0 || request->reservation.granted) {
        then(r);
        return;
    }
    request->reservation.bytes = bytes;
    api_at_end(r, reservation_end, request);
    if (list_empty(&memory->reserving) && reservation_fits(memory, bytes)) {
        reservation_grant(request);
        then(r);
    } else if (read_barrier_suspend(request, &memory->reserving, then) != 0) {
        request_busy(r);
    }
}
