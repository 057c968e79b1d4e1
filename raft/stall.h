/* Detects stalls of the core thread: a blocked write of the vote file, a full state-machine queue,
 * SIGSTOP or a suspended virtual machine.
 *
 * The core runs at least every CORE_BEAT_MS, so a gap of REG_STALL_MS between two steps is a stall.
 * This module reads no clock and takes no lock. */
#ifndef RAFT_STALL_H_
#define RAFT_STALL_H_

#include <stdbool.h>
#include <stdint.h>

#include "registry/port.h"

/* Time that the core needs after a stall to read the messages that arrived during it. */
enum { STALL_DRAIN_MS = 500 };

/* A zeroed struct is ready for use. */
struct stall_detector {
    uint64_t step_ms; /* time of the last step; 0 before the first */
    struct reg_stalls past;
};

/* Records a step of the core at @now_ms. Returns true if the step ends a stall. */
bool stall_step(struct stall_detector *detector, uint64_t now_ms);

/* Returns the stalls up to @now_ms. A stall in progress is included as if it ended now. */
struct reg_stalls stall_read(const struct stall_detector *detector, uint64_t now_ms);

/* Returns true if a message that is read at @now_ms may have waited through a stall. */
bool stall_is_draining(const struct stall_detector *detector, uint64_t now_ms);

#endif
