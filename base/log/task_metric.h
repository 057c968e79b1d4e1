/* The metric that shows which background tasks are failing. */
#ifndef BASE_LOG_TASK_METRIC_H_
#define BASE_LOG_TASK_METRIC_H_

#include <stdbool.h>

/* Publishes whether the last run of @task failed. The caller logs the error. Any thread. */
void task_set_failing(const char *task, bool failing);
/* Likewise, and reports or clears the task's problem (problems.h). @error is NULL after a success.
 */
void task_set_error(const char *task, const char *error);

#endif
