/* The program of `run`, and the signals for it.
 *
 * If standard input is a terminal, the program stays in the command's process group, so that it can
 * read there and job control applies to both. Otherwise it has its own group, so that a signal for
 * the command's group cannot bypass the drain. */
#ifndef CLI_RUN_RUN_PROGRAM_H_
#define CLI_RUN_RUN_PROGRAM_H_

#include <signal.h>

#include "cli/command.h"
#include "cli/process_tree.h"

struct run_program {
    struct process_tree tree; /* tree.program is 0 unless the program runs */
    int status;               /* from waitpid(), after the exit */
    /* private */
    sigset_t signals;
    bool shares_group;
    bool had_children; /* before the start, as after `helper & exec rollcall run` */
    pid_t guard;       /* 0: there is none */
    int guard_fd;
};

/* Blocks the signals that run_program_wait() handles, and starts a guard process, which kills the
 * program if this process dies. Call it before starting a thread. */
int run_program_init(struct run_program *program, struct errmsg *e);

/* Starts the program in the arguments of @call. Returns 0, or the exit status of a shell, 126 or
 * 127, after printing an error. */
int run_program_start(struct run_program *program, struct cli_call *call);

/* Waits up to @timeout_ms for a signal or an exit, and reaps all exited children. Returns SIGTERM
 * or SIGINT if it is a request to stop, and otherwise 0. It passes on the other signals. */
int run_program_wait(struct run_program *program, unsigned timeout_ms);

/* Sends @signal to the program, but not to its descendants. */
void run_program_signal(const struct run_program *program, int signal);

/* Stops the descendants that have outlived the program, and the guard. */
void run_program_fini(struct run_program *program);

/* In a terminal, ends this process with SIGINT. A shell stops its loop or script only then. */
void run_program_repeat_interrupt(const struct run_program *program);

/* Returns true if systemd has passed listening sockets to this process. */
bool run_program_inherits_sockets(void);

/* Returns true if a process listens on the TCP port @port, at @address if that is an IP address,
 * and otherwise at any address. */
bool run_port_is_in_use(const char *address, uint16_t port);

#endif
