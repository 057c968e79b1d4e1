#include "api/http/forward/consul_budget.h"

#include <sys/param.h>

#include "base/clock.h"

enum {
    BUDGET_DEFAULT_LIMIT = 200,
    BUDGET_INITIAL_LIMIT = 50,
    BUDGET_WATCHES_MAX = 8192,
    BUDGET_IDLE = 16, /* with the default limit */
    BUDGET_POLL_INTERVAL_MS = 2,
    BUDGET_POLL_BURST_MS = 50
};

/* The slots with the default limit. A lower limit reduces all of them in proportion, and a higher
 * one adds only watches. */
static const unsigned SHARES[CONSUL_SLOTS] = {[CONSUL_SLOT_RENEWAL] = 8,
                                              [CONSUL_SLOT_WRITE] = 20,
                                              [CONSUL_SLOT_READ] = 20,
                                              [CONSUL_SLOT_POLL] = 8,
                                              [CONSUL_SLOT_WATCH] = 100};

static struct {
    atomic_uint limit;
    atomic_uint used[CONSUL_SLOTS];
    atomic_int idle;
    _Atomic uint64_t polled_ms; /* each poll advances it by one interval, up to the present */
    _Atomic uint64_t watches_from_ms;
} budget = {.limit = BUDGET_INITIAL_LIMIT,
            .idle = BUDGET_IDLE * BUDGET_INITIAL_LIMIT / BUDGET_DEFAULT_LIMIT};

static unsigned budget_scale(unsigned share, unsigned limit)
{
    return MAX(share * MIN(limit, BUDGET_DEFAULT_LIMIT) / BUDGET_DEFAULT_LIMIT, 1);
}

void consul_budget_set_limit(unsigned limit)
{
    const unsigned highest = BUDGET_DEFAULT_LIMIT + BUDGET_WATCHES_MAX - SHARES[CONSUL_SLOT_WATCH];
    const unsigned next = limit == 0 ? highest : MIN(limit, highest);
    const unsigned previous = atomic_exchange(&budget.limit, next);
    atomic_fetch_add(&budget.idle, (int)budget_scale(BUDGET_IDLE, next) -
                                       (int)budget_scale(BUDGET_IDLE, previous));
}

void consul_budget_outlast_restart(void)
{
    atomic_store(&budget.watches_from_ms, clock_mono_ms() + CONSUL_BLOCK_END_MS);
}

static unsigned budget_capacity(enum consul_slot slot, bool is_first)
{
    const unsigned limit = atomic_load(&budget.limit);
    const unsigned share = budget_scale(SHARES[slot], limit);
    if (slot == CONSUL_SLOT_WATCH && clock_mono_ms() < atomic_load(&budget.watches_from_ms)) {
        return 0;
    }
    if (slot == CONSUL_SLOT_WATCH) {
        return share + MAX(limit, BUDGET_DEFAULT_LIMIT) - BUDGET_DEFAULT_LIMIT;
    }
    return is_first ? share : share - share / 4;
}

static bool budget_admit_poll(void)
{
    const uint64_t now_ms = clock_mono_ms();
    uint64_t polled_ms = atomic_load(&budget.polled_ms);
    const uint64_t next_ms = MAX(polled_ms + BUDGET_POLL_BURST_MS, now_ms) - BUDGET_POLL_BURST_MS +
                             BUDGET_POLL_INTERVAL_MS;
    return next_ms <= now_ms &&
           atomic_compare_exchange_strong(&budget.polled_ms, &polled_ms, next_ms);
}

bool consul_budget_acquire(enum consul_slot slot, bool is_first)
{
    if (atomic_fetch_add(&budget.used[slot], 1) < budget_capacity(slot, is_first) &&
        (slot != CONSUL_SLOT_POLL || budget_admit_poll())) {
        return true;
    }
    consul_budget_release(slot);
    return false;
}

void consul_budget_release(enum consul_slot slot)
{
    atomic_fetch_sub(&budget.used[slot], 1);
}

atomic_int *consul_budget_idle(void)
{
    return &budget.idle;
}
