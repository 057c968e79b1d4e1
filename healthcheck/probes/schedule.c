/* A pairing heap: set is O(1), taking the earliest O(log n) amortised, and nothing is allocated.
 * The two merging passes loop instead of recursing, so a long list of children costs no stack. */
#include "healthcheck/probes/schedule.h"

#include <assert.h>

void hc_schedule_init(struct hc_schedule *schedule)
{
    *schedule = (struct hc_schedule){0};
}

void hc_timer_init(struct hc_timer *timer, void (*fire)(struct hc_timer *timer, uint64_t now_ns))
{
    *timer = (struct hc_timer){.due_ns = HC_NEVER, .fire = fire};
}

/* Join two heaps; either may be NULL. The later root becomes the first child of the earlier. */
static struct hc_timer *meld(struct hc_timer *a, struct hc_timer *b)
{
    if (a == NULL) {
        return b;
    }
    if (b == NULL) {
        return a;
    }
    if (b->due_ns < a->due_ns) {
        struct hc_timer *timer = a;
        a = b;
        b = timer;
    }
    b->prev = a;
    b->next = a->child;
    if (a->child != NULL) {
        a->child->prev = b;
    }
    a->child = b;
    a->next = NULL;
    a->prev = NULL;
    return a;
}

/* Join a list of siblings: pairs from left to right, then the pairs from right to left. */
static struct hc_timer *meld_all(struct hc_timer *first)
{
    struct hc_timer *pairs = NULL;
    while (first != NULL) {
        struct hc_timer *a = first;
        struct hc_timer *b = a->next;
        first = b == NULL ? NULL : b->next;
        a->next = NULL;
        a->prev = NULL;
        if (b != NULL) {
            b->next = NULL;
            b->prev = NULL;
        }
        a = meld(a, b);
        a->next = pairs;
        pairs = a;
    }
    struct hc_timer *root = NULL;
    while (pairs != NULL) {
        struct hc_timer *next = pairs->next;
        pairs->next = NULL;
        root = meld(root, pairs);
        pairs = next;
    }
    return root;
}

void hc_schedule_clear(struct hc_schedule *schedule, struct hc_timer *timer)
{
    if (!timer->set) {
        return;
    }
    if (timer == schedule->root) {
        schedule->root = meld_all(timer->child);
    } else {
        if (timer->prev->child == timer) {
            timer->prev->child = timer->next;
        } else {
            timer->prev->next = timer->next;
        }
        if (timer->next != NULL) {
            timer->next->prev = timer->prev;
        }
        schedule->root = meld(schedule->root, meld_all(timer->child));
    }
    timer->child = NULL;
    timer->next = NULL;
    timer->prev = NULL;
    timer->set = false;
    assert(schedule->count > 0);
    schedule->count--;
}

void hc_schedule_set(struct hc_schedule *schedule, struct hc_timer *timer, uint64_t due_ns)
{
    assert(timer->fire != NULL);
    hc_schedule_clear(schedule, timer);
    timer->due_ns = due_ns;
    timer->set = true;
    schedule->root = meld(schedule->root, timer);
    schedule->count++;
}

uint64_t hc_schedule_next(const struct hc_schedule *schedule)
{
    return schedule->root == NULL ? HC_NEVER : schedule->root->due_ns;
}

unsigned hc_schedule_step(struct hc_schedule *schedule, uint64_t now_ns, unsigned max)
{
    unsigned n = 0;
    while (n < max && schedule->root != NULL && schedule->root->due_ns <= now_ns) {
        struct hc_timer *timer = schedule->root;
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
