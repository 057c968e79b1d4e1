/* The inputs may come from a log entry or a stored row, so the arithmetic saturates. */
#include "base/jump_filter.h"

static int64_t difference(int64_t a, int64_t b)
{
    int64_t result;
    if (__builtin_sub_overflow(a, b, &result)) {
        return a > b ? INT64_MAX : INT64_MIN;
    }
    return result;
}

bool jump_filter_update(struct jump_filter *filter, int64_t wall_ns, int64_t steady_ns)
{
    const int64_t offset_ns = difference(wall_ns, steady_ns);
    const int64_t jump_ns = difference(offset_ns, filter->trusted_offset_ns);
    const bool pending = filter->pending_offset_ns != filter->trusted_offset_ns;
    if (!filter->started || jump_ns <= JUMP_TOLERANCE_NS) {
        /* Jitter is not recorded, so that a stored filter rarely changes. */
        if (filter->started && !pending && jump_ns > -JUMP_TOLERANCE_NS / 2 &&
            jump_ns < JUMP_TOLERANCE_NS / 2) {
            return false;
        }
        *filter = (struct jump_filter){true, offset_ns, offset_ns, 0};
        return true;
    }
    if (pending && difference(steady_ns, filter->pending_since_ns) < JUMP_CONFIRM_NS) {
        return false;
    }
    /* Only the part of the jump that has lasted is confirmed. The rest is a new jump. */
    if (pending) {
        const bool grown = difference(offset_ns, filter->pending_offset_ns) > JUMP_TOLERANCE_NS;
        filter->trusted_offset_ns = grown ? filter->pending_offset_ns : offset_ns;
    }
    filter->pending_offset_ns = offset_ns;
    filter->pending_since_ns = steady_ns;
    return true;
}

int64_t jump_filter_time(const struct jump_filter *filter, int64_t wall_ns, int64_t steady_ns)
{
    const int64_t jump_ns = difference(difference(wall_ns, steady_ns), filter->trusted_offset_ns);
    return filter->started && jump_ns > JUMP_TOLERANCE_NS ? difference(wall_ns, jump_ns) : wall_ns;
}
