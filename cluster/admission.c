/* Retry times are reservations on a timeline that begins when the queue is half empty. When it
 * is longer than the maximum delay, further agents are spread evenly over its second half. */
#include "cluster/admission.h"

#include <assert.h>

unsigned admission_delay_ms(struct admission *admission, uint64_t now_ms)
{
    const uint64_t earliest_us = (now_ms + ADMISSION_QUEUE_MS / 2) * 1000;
    if (admission->reserved_us < earliest_us) {
        admission->reserved_us = earliest_us;
    }
    const uint64_t delay_ms = admission->reserved_us / 1000 - now_ms;
    if (delay_ms < ADMISSION_DELAY_MAX_MS) {
        admission->reserved_us += admission->cost_us / ADMISSION_SERVERS_ASKED;
        return (unsigned)delay_ms;
    }
    const uint64_t offset_ms =
        admission->overflows++ * admission->cost_us / ADMISSION_SERVERS_ASKED / 1000;
    return ADMISSION_DELAY_MAX_MS - (unsigned)(offset_ms % (ADMISSION_DELAY_MAX_MS / 2));
}

unsigned admission_request(struct admission *admission, bool tunnel, uint64_t now_ms)
{
    const uint64_t limit_ms = ADMISSION_QUEUE_MS - (tunnel ? 0 : ADMISSION_TUNNEL_RESERVE_MS);
    if ((admission->queued + UINT64_C(1)) * admission->cost_us <= limit_ms * 1000) {
        admission->queued++;
        return 0;
    }
    return tunnel ? ADMISSION_TUNNEL_RESERVE_MS : admission_delay_ms(admission, now_ms);
}

void admission_dequeue(struct admission *admission)
{
    assert(admission->queued > 0);
    admission->queued--;
}
