/* Ends the grace period of checks that were imported from a Consul snapshot and that no agent has
 * taken over (registry/catalog/imported_check.h). The leader runs this. */
#ifndef AGENT_RECONCILER_IMPORTED_CHECKS_H_
#define AGENT_RECONCILER_IMPORTED_CHECKS_H_

#include "registry/core/reader.h"
#include "registry/port.h"

/* Zeroed at first. */
struct imported_checks {
    uint64_t restored_index; /* of the restore whose checks were read */
    int64_t next_ms;         /* when the next grace period ends */
};

/* Returns true if a known grace period has ended by the Unix time @now_ms. */
static inline bool imported_checks_due(const struct imported_checks *state, int64_t now_ms)
{
    return state->restored_index != 0 && now_ms >= state->next_ms;
}

/* Sets the checks whose grace period has ended by the Unix time @now_ms to critical. It reads the
 * checks only after a restore and when a period ends. Returns 0 or the error of a proposal. */
int imported_checks_expire(struct imported_checks *state,
                           struct reg_reader *reader,
                           struct reg_proposer *proposer,
                           int64_t now_ms,
                           struct errmsg *e);

#endif
