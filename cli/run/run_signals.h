/* Decides which signals ask the program to stop. It makes no system call. */
#ifndef CLI_RUN_RUN_SIGNALS_H_
#define CLI_RUN_RUN_SIGNALS_H_

#include "base/err.h"
#include "cli/run/run_process.h"

enum run_meaning {
    RUN_NO_STOP,
    RUN_POSSIBLE_STOP, /* it stops some programs, and others survive it */
    RUN_STOP
};

/* Parses the value of -stop-signal, such as "QUIT" or "SIGQUIT". Returns 0 or E_INVAL. */
int run_signal_parse(const char *text, int *number, struct errmsg *e);

/* Returns a name such as "SIGQUIT" for each signal that can be a stop signal, and otherwise NULL.
 */
const char *run_signal_name(int number);

/* Returns true if @number is the stop signal of a common base image, other than SIGTERM and SIGINT.
 * Its meaning depends on the program. */
bool run_signal_is_ambiguous(int number);

/* Returns the meaning of an ambiguous signal for the processes in @list, which may be empty. */
enum run_meaning run_signal_meaning(int number, const struct run_processes *list);

#endif
