/* Warns when a traffic split gives the instance no requests, and when its drain leaves only
 * instances with 0%. A thread reads the split once after each of these events, so no caller waits.
 */
#ifndef CLI_RUN_RUN_SPLIT_H_
#define CLI_RUN_RUN_SPLIT_H_

#include "cli/command.h"

/* Starts the thread for the definition @service. It copies what it needs of both arguments. */
int run_split_start(const struct cli_call *call, const json_t *service, struct errmsg *e);

/* These report that the instance has begun to pass, and that lookups omit it for a drain. Any
 * thread may call them. */
void run_split_on_passing(void);
void run_split_on_drained(void);

/* Waits up to a second for the warning about a drain, and cancels any other request. Call it once,
 * before run_log_stop(). */
void run_split_stop(void);

#endif
