/* The metric that shows which background tasks are failing. */
#ifndef BASE_LOG_TASK_METRIC_H_
#define BASE_LOG_TASK_METRIC_H_

#include "base/log/metrics.h"

/* Publishes whether the last run of @task failed. The caller logs the error. Any thread. */
static inline void task_set_failing(const char *task, bool failing)
{
    const struct metric_spec spec = {
        .kind = METRIC_GAUGE,
        .name = "rollcall.task.failing",
        .help = "1 if the last run of a background task has failed, otherwise 0.",
        .labels = {{"task", task}}};
    metrics_gauge_set(metrics_declare(&spec), failing);
}

#endif
