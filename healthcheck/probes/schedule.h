/* The schedule: every deadline of the probe thread in one heap, so that one timer of the loop
 * serves tens of thousands of checks.
 *
 * Timers are embedded and never allocated, so setting one cannot fail. Reads no clock: the caller
 * brings the time. Used inside this folder only.
 *
 * Invariants: a timer is in the heap once or not at all; a timer that fires is out of the heap. */
#ifndef HEALTHCHECK_SCHEDULE_H_
#define HEALTHCHECK_SCHEDULE_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/intrusive/heap.h"

#define HC_NEVER UINT64_MAX

struct hc_timer {
    struct heap_node node; /* in nanoseconds */
    /* The time has come; @now_ns is that of hc_schedule_step(). May set or clear any timer and free
     * the memory of this one. */
    void (*fire)(struct hc_timer *timer, uint64_t now_ns);
};

/* When the loop wakes later than this after the time that was set, time was lost: the thread, or
 * the whole machine, stood still. */
#define HC_STALL_NS ((uint64_t)20000000)
#define HC_FROZEN_NS ((uint64_t)1000000000)

struct hc_schedule {
    struct heap timers;
    size_t count;
    uint64_t lost_ns; /* in all, as hc_schedule_woke() found it */
    uint64_t frozen_ns; /* the part of it that was lost in delays of at least HC_FROZEN_NS */
};

void hc_schedule_init(struct hc_schedule *schedule);
/* Prepare @timer, which is then not set. */
void hc_timer_init(struct hc_timer *timer, void (*fire)(struct hc_timer *timer, uint64_t now_ns));

/* Fire @timer at @due_ns; replaces an earlier setting. */
void hc_schedule_set(struct hc_schedule *schedule, struct hc_timer *timer, uint64_t due_ns);
/* Harmless when @timer is not set. */
void hc_schedule_clear(struct hc_schedule *schedule, struct hc_timer *timer);
/* When the next timer is due; HC_NEVER without one. */
uint64_t hc_schedule_next(const struct hc_schedule *schedule);
/* Fire what is due at @now_ns, earliest first, at most @max timers: the bound on the work of one
 * turn of the loop. Returns how many fired. */
unsigned hc_schedule_step(struct hc_schedule *schedule, uint64_t now_ns, unsigned max);

/* The caller wakes at @now_ns, and wanted to by @by_ns: hc_schedule_next(), when it went to
 * wait. */
void hc_schedule_woke(struct hc_schedule *schedule, uint64_t by_ns, uint64_t now_ns);
/* What others were given time for until now: the time that was lost since then is owed to them,
 * else we would take our own standstill for theirs. Once: a second call returns 0, so that no
 * overload puts an end off for ever. @mark holds lost_ns of the beginning. */
uint64_t hc_schedule_owed(const struct hc_schedule *schedule, uint64_t *mark);

/* Returns the time by which a deadline moves because the server was stalled, at most @max_ns.
 * @stalled_ns is the total of all stalls. *@mark_ns is that total when the deadline was set, and is
 * updated. */
static inline uint64_t hc_stall_extension(uint64_t *mark_ns, uint64_t stalled_ns, uint64_t max_ns)
{
    const uint64_t extension_ns = stalled_ns - *mark_ns;
    *mark_ns = stalled_ns;
    return extension_ns < max_ns ? extension_ns : max_ns;
}

#endif
