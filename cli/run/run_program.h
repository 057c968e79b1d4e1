/* The process of the program of `run`: its start, its exit, and the signals that arrive for it.
 *
 * If standard input is a terminal, the program stays in the command's process group, so that it can
 * read there and job control applies to both. Otherwise it has its own group, so that a signal for
 * the command's group cannot bypass the drain. */
#ifndef CLI_RUN_RUN_PROGRAM_H_
#define CLI_RUN_RUN_PROGRAM_H_

#include <signal.h>

#include "cli/command.h"
#include "cli/process_tree.h"
#include "cli/run/run_process.h"

struct run_program {
    struct process_tree tree; /* tree.program is 0 unless the program runs */
    int status;               /* from waitpid(), after the exit */
    bool had_children;        /* before the start, as after `helper & exec rollcall run` */
    /* private */
    sigset_t signals;
    bool shares_group;
    pid_t guard; /* 0: there is none */
    int guard_fd;
};

struct run_signal {
    int number;         /* 0: none has arrived */
    bool from_terminal; /* a key, a hangup, or a possible change of the window size */
};

/* Blocks the signals that run_program_wait() handles, and starts a guard process, which kills the
 * program if this process dies. Call it before starting a thread. */
int run_program_init(struct run_program *program, struct errmsg *e);

/* Starts the program in the arguments of @call. Returns 0, or the exit status of a shell, 126 or
 * 127, after logging an error. */
int run_program_start(struct run_program *program, struct cli_call *call);

/* Makes the child @pid the program, and informs the guard. 0 means that the program has exited. */
void run_program_set(struct run_program *program, pid_t pid);

/* Makes the guard kill @orphans if this process dies. Call it after the program's exit. */
void run_program_guard_orphans(const struct run_program *program,
                               const struct run_processes *orphans);

/* Waits up to @timeout_ms for a signal or an exit, and reaps all exited children. It does not
 * return a signal that the terminal has also sent to the program. */
struct run_signal run_program_wait(struct run_program *program, unsigned timeout_ms);

/* Sends @signal to the process of run_process_read_target(), but not to its descendants. */
void run_program_signal(struct run_program *program, int signal);

/* Stops the guard. */
void run_program_fini(struct run_program *program);

/* Ends this process with the signal that has killed the program, if its parent needs that: a shell
 * stops its loop after Ctrl-C, and systemd applies Restart=on-abort after a crash. Otherwise it
 * returns. */
void run_program_repeat_fatal_signal(const struct run_program *program, bool was_stopped);

/* Returns true if systemd has passed listening sockets to this process. */
bool run_program_inherits_sockets(void);

#endif
