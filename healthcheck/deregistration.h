/* Deregisters instances that have been critical for longer than DeregisterCriticalServiceAfter.
 *
 * check_deregistration_is_due() decides whether a countdown has expired. This module ensures that
 * the decision rests on current data, and proposes it. Probe thread only. */
#ifndef HEALTHCHECK_DEREGISTRATION_H_
#define HEALTHCHECK_DEREGISTRATION_H_

#include "healthcheck/check.h"

/* All members are private. */
struct hc_deregistration {
    uint64_t index;      /* the last review knew all registrations up to this registry index */
    uint64_t stalled_ns; /* hc_stalled_ns() at the last review */
};

/* Reviews all countdowns. Returns false if this node's data may be outdated, and then decides
 * nothing. */
bool hc_deregistration_review(struct hc *hc);
/* Deregisters the instance of @check, whose failure other servers have confirmed, unless its
 * countdown has restarted meanwhile. */
void hc_deregistration_confirmed(struct hc_check *check);

#endif
