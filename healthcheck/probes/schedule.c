/* The timers are in a heap (base/intrusive/heap.h). */
#include "healthcheck/probes/schedule.h"

#include <assert.h>

#include "base/list.h"

void hc_schedule_init(struct hc_schedule *schedule)
{
    *schedule = (struct hc_schedule){0};
}

void hc_timer_init(struct hc_timer *timer, void (*fire)(struct hc_timer *timer, uint64_t now_ns))
{
    *timer = (struct hc_timer){.node.due = HC_NEVER, .fire = fire};
}

void hc_schedule_clear(struct hc_schedule *schedule, struct hc_timer *timer)
{
    schedule->count -= heap_is_set(&timer->node);
    heap_remove(&timer->node);
}

void hc_schedule_set(struct hc_schedule *schedule, struct hc_timer *timer, uint64_t due_ns)
{
    assert(timer->fire != NULL);
    schedule->count += !heap_is_set(&timer->node);
    heap_set(&schedule->timers, &timer->node, due_ns);
}

uint64_t hc_schedule_next(const struct hc_schedule *schedule)
{
    return heap_next_due(&schedule->timers);
}

unsigned hc_schedule_step(struct hc_schedule *schedule, uint64_t now_ns, unsigned max)
{
    unsigned n = 0;
    while (n < max && schedule->timers.first != NULL && schedule->timers.first->due <= now_ns) {
        struct hc_timer *timer = container_of(schedule->timers.first, struct hc_timer, node);
        hc_schedule_clear(schedule, timer);
        n++;
        timer->fire(timer, now_ns); /* our last touch of @t */
    }
    return n;
}

void hc_schedule_woke(struct hc_schedule *schedule, uint64_t by_ns, uint64_t now_ns)
{
    if (now_ns > by_ns && now_ns - by_ns > HC_STALL_NS) {
        schedule->lost_ns += now_ns - by_ns;
        schedule->frozen_ns += now_ns - by_ns >= HC_FROZEN_NS ? now_ns - by_ns : 0;
    }
}

uint64_t hc_schedule_owed(const struct hc_schedule *schedule, uint64_t *mark)
{
    uint64_t owed = *mark < schedule->lost_ns ? schedule->lost_ns - *mark : 0;
    *mark = UINT64_MAX;
    return owed;
}
