/* A wall clock for irreversible actions, which ignores a forward jump until it has lasted an hour.
 *
 * The filter compares the wall clock with a steady clock that never runs fast. Its result is never
 * later than the wall clock, so an action that uses it can be late but not early. The filter reads
 * no clock itself. */
#ifndef BASE_JUMP_FILTER_H_
#define BASE_JUMP_FILTER_H_

#include <stdbool.h>
#include <stdint.h>

#define JUMP_TOLERANCE_NS (INT64_C(60) * 1000000000) /* smaller jumps apply at once */
#define JUMP_CONFIRM_NS (INT64_C(3600) * 1000000000)

/* Offsets are the wall clock minus the steady clock. A zeroed filter trusts its first input. */
struct jump_filter {
    bool started;
    int64_t trusted_offset_ns;
    int64_t pending_offset_ns; /* of an unconfirmed jump; otherwise equal to trusted_offset_ns */
    int64_t pending_since_ns;  /* by the steady clock */
};

/* Records a reading of both clocks. Returns true if the filter has changed. */
bool jump_filter_update(struct jump_filter *filter, int64_t wall_ns, int64_t steady_ns);

/* Returns the confirmed time for the last reading. */
int64_t jump_filter_time(const struct jump_filter *filter, int64_t wall_ns, int64_t steady_ns);

#endif
