/* Ends the grace period of checks that were imported from a Consul snapshot and that no agent has
 * taken over (registry/catalog/imported_check.h). The leader runs this. */
#ifndef AGENT_RECONCILER_IMPORTED_CHECKS_H_
#define AGENT_RECONCILER_IMPORTED_CHECKS_H_

#include "registry/core/reader.h"
#include "registry/port.h"

/* Zeroed at first. */
struct imported_checks {
    uint64_t restored_index; /* of the restore whose checks were read */
    int64_t next_until_ms;   /* the earliest date of the checks without a deadline, or INT64_MAX */
    int64_t next_clock_ms;   /* the earliest deadline of the other checks, or INT64_MAX */
};

/* Returns true if a known grace period is running. */
static inline bool imported_checks_pending(const struct imported_checks *state)
{
    return state->restored_index != 0 &&
           (state->next_until_ms != INT64_MAX || state->next_clock_ms != INT64_MAX);
}

/* Sets the checks whose grace period has ended to critical. It reads the checks only after a
 * restore and when a period ends. Returns 0 or the error of a proposal. */
int imported_checks_expire(struct imported_checks *state,
                           struct reg_reader *reader,
                           struct reg_proposer *proposer,
                           int64_t wall_ns,
                           struct errmsg *e);

#endif
