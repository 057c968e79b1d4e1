#include "raft/stall.h"

static bool stall_in_progress(const struct stall_detector *detector, uint64_t now_ms)
{
    return detector->step_ms != 0 && now_ms >= detector->step_ms + REG_STALL_MS;
}

struct reg_stalls stall_read(const struct stall_detector *detector, uint64_t now_ms)
{
    if (!stall_in_progress(detector, now_ms)) {
        return detector->past;
    }
    return (struct reg_stalls){
        .total_ms = detector->past.total_ms + (now_ms - detector->step_ms),
        .began_ms = detector->step_ms,
        .ended_ms = now_ms,
    };
}

bool stall_step(struct stall_detector *detector, uint64_t now_ms)
{
    const bool stalled = stall_in_progress(detector, now_ms);
    detector->past = stall_read(detector, now_ms);
    detector->step_ms = now_ms;
    return stalled;
}

bool stall_is_draining(const struct stall_detector *detector, uint64_t now_ms)
{
    const struct reg_stalls stalls = stall_read(detector, now_ms);
    return stalls.total_ms > 0 && now_ms < stalls.ended_ms + STALL_DRAIN_MS;
}
