/* Programs that commands run for their users: `watch`, `lock`, `run` and `routes render`. */
#ifndef CLI_CHILD_POSIX_H_
#define CLI_CHILD_POSIX_H_

#include <signal.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/err.h"

struct child {
    char *const *args; /* a line for the shell, in pieces; without @shell a program and arguments */
    int n_args;        /* at least 1 */
    bool shell;        /* the one that SHELL names, or /bin/sh */
    const char *variable; /* "NAME=value", added to the environment */
    int input;            /* its standard input; -1: there is none */
    int output;           /* where output and errors go; 0: where ours go */
    bool group;           /* with a process group of its own */
};

/* The flag -shell of such commands, for cli_flag_enabled(). */
#define CHILD_SHELL_HELP                                                                           \
    "Run the program through the shell named by SHELL. The default is true; -shell=false runs it " \
    "directly."

/* Start it; output and errors go where ours go. E_NOTFOUND and others: it does not run, @e says
 * why.
 */
int child_start(const struct child *c, pid_t *pid, struct errmsg *e);

/* Run it to its end, but no longer than @limit_s: then it is ended, as it is when this process is
 * told to end; where there is no terminal with all that it has started. What it prints goes where
 * ours goes; with @said, which is emptied, the end of it goes there. Returns 0 when it ended well;
 * E_TIMEOUT, E_INVAL: @e says how it ended; E_NOTFOUND and others: it did not run. */
enum { CHILD_SAID_MAX = 1000 /* bytes */ };
int child_run(const struct child *c, unsigned limit_s, struct buf *said, struct errmsg *e);

/* SIGINT, SIGTERM and SIGHUP wait from now on, until the second. */
void child_signals_hold(sigset_t *before);
void child_signals_let(const sigset_t *before);

/* Reaps the processes that this one adopts as PID 1, until the next child_start(). Call it after
 * waiting for the child. child_run() does so itself. */
void child_reap_orphans(void);

/* What waitpid() told, in Go's words: "exit status 3", "signal: terminated"; "" for success. */
void child_result(int status, char text[64]);

#endif
