#include "base/log/task_metric.h"

#include "base/log/metrics.h"
#include "base/log/problems.h"

void task_set_failing(const char *task, bool failing)
{
    const struct metric_spec spec = {
        .kind = METRIC_GAUGE,
        .name = "rollcall.task.failing",
        .help = "1 if the last run of a background task has failed, otherwise 0.",
        .labels = {{"task", task}}};
    metrics_gauge_set(metrics_declare(&spec), failing);
}

void task_set_error(const char *task, const char *error)
{
    task_set_failing(task, error != NULL);
    if (error != NULL) {
        problem_report(FROM_COMPONENT, CONDITION_TASK_FAILING, slice_str(task),
                       "The background task %s fails: %s", task, error);
    } else {
        problem_clear(CONDITION_TASK_FAILING, slice_str(task));
    }
}
