/* Passing and warning both count as success; only critical counts as failure. */
#include "healthcheck/lifecycle/threshold.h"

void hc_threshold_init(struct hc_threshold *threshold, const struct reg_probe *p)
{
    *threshold = (struct hc_threshold){
        .successes = p->success_before_passing,
        .failures = p->failures_before_critical,
        .success_before_passing = p->success_before_passing,
        /* Without this limit, failures have no warning stage. */
        .failures_before_warning = p->failures_before_warning != 0 ? p->failures_before_warning
                                                                   : p->failures_before_critical,
        .failures_before_critical = p->failures_before_critical,
    };
}

void hc_threshold_hold(struct hc_threshold *threshold, enum reg_status held)
{
    /* A warning can come from the target's response or from failures below the critical limit, so
     * both counters restart. */
    if (held != REG_CRITICAL) {
        threshold->failures = 0;
    }
    if (held != REG_PASSING) {
        threshold->successes = 0;
    }
}

void hc_threshold_continue(struct hc_threshold *threshold,
                           const struct hc_threshold *previous,
                           enum reg_status held)
{
    if (held != REG_CRITICAL && previous->failures > threshold->failures) {
        threshold->failures = previous->failures;
    }
    if (held != REG_PASSING && previous->successes > threshold->successes) {
        threshold->successes = previous->successes;
    }
}

bool hc_threshold_step(struct hc_threshold *threshold, enum reg_status in, enum reg_status *out)
{
    if (in == REG_PASSING || in == REG_WARNING) {
        threshold->successes++;
        threshold->failures = 0;
        *out = in;
        return threshold->successes >= threshold->success_before_passing;
    }
    threshold->failures++;
    threshold->successes = 0;
    if (threshold->failures >= threshold->failures_before_critical) {
        *out = REG_CRITICAL;
        return true;
    }
    *out = REG_WARNING;
    return threshold->failures >= threshold->failures_before_warning;
}
