#include "base/log/task_metric.h"

#include "base/log/metrics.h"

void task_set_failing(const char *task, bool failing)
{
    const struct metric_spec spec = {
        .kind = METRIC_GAUGE,
        .name = "rollcall.task.failing",
        .help = "1 if the last run of a background task has failed, otherwise 0.",
        .labels = {{"task", task}}};
    metrics_gauge_set(metrics_declare(&spec), failing);
}
