/* The ages of a migration's phase and report, by the monotonic clock of this process.
 *
 * The dates in those records come from a leader's wall clock, so they only identify a change here.
 * An age begins when this process has first observed the change, and begins again after a restart.
 * It is 0 for a change that has not been observed yet. Any thread may call these functions, but the
 * state machine must not. */
#ifndef REGISTRY_OPERATOR_MIGRATION_TIMING_H_
#define REGISTRY_OPERATOR_MIGRATION_TIMING_H_

#include "registry/operator/migration.h"

/* Observes the stored records. The migrator of each server calls it before each step and after
 * each report, outside of a read transaction. */
void migration_timing_observe(struct reg_reader *reader);

int64_t migration_phase_age_ms(const struct reg_migration *state);
/* Returns the time since the comparison of @report. */
int64_t migration_report_age_ms(const struct reg_migration_report *report);

/* Returns the present Unix time by the clock of the leader that wrote @report, in which the
 * deadlines of moving hosts are expressed. Without a comparison, it returns the local time.
 * While @report has an error, the time stands still, because a restarted server does not know the
 * length of the failure. The leader adds that length to the deadlines at its next comparison. */
int64_t migration_leader_time_ms(const struct reg_migration_report *report);

#endif
