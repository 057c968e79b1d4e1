/* The messages of `run` on standard error. No caller waits for the reader, so a full pipe cannot
 * delay a drain or a signal. Messages are dropped while the queue is full. */
#ifndef CLI_RUN_RUN_LOG_H_
#define CLI_RUN_RUN_LOG_H_

#include "base/err.h"

/* Starts the thread that writes the messages. */
int run_log_start(struct errmsg *e);

/* Queues one line, with control characters escaped. Any thread may call it. */
void run_log(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Waits up to a second until the queued messages are written. Call it once, before the exit. */
void run_log_stop(void);

#endif
