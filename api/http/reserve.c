/* Admission of writes whose results can be large.
 *
 * The state machine builds the result of a write, and cannot refuse it for lack of memory on one
 * server. A request therefore reserves the largest possible size before it proposes. Reservations
 * of a loop total at most half of its client memory, and further requests wait in order. */
#include "api/http/request.h"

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
        struct request *next = container_of(memory->reserving.next, struct request, wait.link);
        if (!reservation_fits(memory, next->reservation.bytes)) {
            return;
        }
        reservation_grant(next);
        read_barrier_resume(next);
    }
}

void api_await_memory(struct api_req *pub, size_t bytes, api_call_fn then)
{
    struct request *r = request_of(pub);
    struct client_memory *memory = &r->loop->client_memory;
    if (bytes == 0 || r->reservation.granted) {
        then(pub);
        return;
    }
    r->reservation.bytes = bytes;
    api_at_end(pub, reservation_end, r);
    if (list_empty(&memory->reserving) && reservation_fits(memory, bytes)) {
        reservation_grant(r);
        then(pub);
    } else if (read_barrier_suspend(r, &memory->reserving, then) != 0) {
        request_busy(pub);
    }
}
