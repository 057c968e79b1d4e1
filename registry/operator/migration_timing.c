/* A process has one migration, so the observations are static. */
#include "registry/operator/migration_timing.h"

#include <pthread.h>

#include "base/clock.h"

struct observation {
    int64_t date_ms;  /* the stored date */
    uint8_t phase;    /* distinguishes two phases that began in one millisecond */
    uint64_t seen_ms; /* clock_mono_ms(); 0: nothing has been observed */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct observation last_phase, last_report;

static bool observation_is_of(const struct observation *last, int64_t date_ms, uint8_t phase)
{
    return last->seen_ms != 0 && last->date_ms == date_ms && last->phase == phase;
}

static void observation_update(struct observation *last, int64_t date_ms, uint8_t phase)
{
    pthread_mutex_lock(&lock);
    if (!observation_is_of(last, date_ms, phase)) {
        *last = (struct observation){date_ms, phase, clock_mono_ms()};
    }
    pthread_mutex_unlock(&lock);
}

static int64_t observation_age_ms(const struct observation *last, int64_t date_ms, uint8_t phase)
{
    pthread_mutex_lock(&lock);
    const uint64_t age_ms =
        observation_is_of(last, date_ms, phase) ? clock_mono_ms() - last->seen_ms : 0;
    pthread_mutex_unlock(&lock);
    return (int64_t)age_ms;
}

void migration_timing_observe(struct reg_reader *reader)
{
    struct reg_migration state;
    struct reg_migration_report report;
    reg_read_begin(reader);
    reg_migration_get(reader, &state);
    reg_migration_get_report(reader, &report);
    reg_read_end(reader);
    observation_update(&last_phase, state.since_ms, state.phase);
    observation_update(&last_report, report.synced_ms, 0);
}

int64_t migration_phase_age_ms(const struct reg_migration *state)
{
    return observation_age_ms(&last_phase, state->since_ms, state->phase);
}

int64_t migration_report_age_ms(const struct reg_migration_report *report)
{
    return observation_age_ms(&last_report, report->synced_ms, 0);
}

int64_t migration_leader_time_ms(const struct reg_migration_report *report)
{
    if (report->synced_ms == 0) {
        return clock_wall_ns() / 1000000;
    }
    return report->synced_ms + (report->error.len > 0 ? 0 : migration_report_age_ms(report));
}
