/* The timers that run while checks count down to a deregistration.
 *
 * One timer starts the reviews of deregistration.c. The other records the uptime of the cluster
 * (registry/catalog/uptime.h), from which a countdown continues after a restart or a move. Probe
 * thread only; call no function that reads the store inside a read transaction. */
#ifndef HEALTHCHECK_COUNTDOWN_H_
#define HEALTHCHECK_COUNTDOWN_H_

#include "healthcheck/check.h"

/* All members are private. */
struct hc_countdowns {
    struct hc_timer review_timer; /* an idle client agent does not set it */
    struct hc_timer uptime_timer;
    bool (*review)(struct hc *hc);
    bool has_reviewed; /* since the start */
};

/* @review returns false if it had to be skipped. */
void hc_countdowns_start(struct hc *hc, bool (*review)(struct hc *hc));
void hc_countdowns_stop(struct hc *hc);

/* Sets the timers for a countdown that has just started. */
void hc_countdowns_started(struct hc *hc);
/* Reads how long the store has shown @check as critical. Returns zeroes if the countdown of @check
 * is not inherited. */
struct check_downtime hc_countdown_downtime(const struct hc_check *check);
bool hc_countdown_has_expired(const struct hc_check *check);
/* Returns true if an operator's maintenance postpones the removal of the instance of @check. */
bool hc_countdown_awaits_maintenance(const struct hc_check *check);

#endif
