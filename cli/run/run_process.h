/* Reads from /proc how the program's processes react to signals. */
#ifndef CLI_RUN_RUN_PROCESS_H_
#define CLI_RUN_RUN_PROCESS_H_

#include <stdbool.h>
#include <stdint.h>

#include "cli/process_tree.h"

enum { RUN_PROCESSES_MAX = 1024 }; /* their IDs fill one atomic write to a pipe */

/* The masks are for run_signal_bit(). */
struct run_process {
    pid_t pid;
    pid_t parent;
    char name[16];
    bool is_shell;
    bool is_npm;
    bool is_launcher; /* su, runuser or setsid, which only waits for its child */
    bool has_exited;  /* it is exiting or a zombie, so its kind is unknown */
    bool is_wrapper;  /* one of these four kinds */
    uint64_t caught;
    uint64_t ignored;
    uint64_t handled; /* caught, or read with signalfd() or sigwait() */
};

struct run_processes {
    struct run_process items[RUN_PROCESSES_MAX];
    size_t count;
};

static inline uint64_t run_signal_bit(int number)
{
    return UINT64_C(1) << (number - 1);
}

/* Returns false if /proc is missing or belongs to another PID namespace. */
bool run_proc_is_usable(void);

/* Returns false, and empty masks, if /proc does not show the process @pid. */
bool run_process_read(pid_t pid, struct run_process *out);

/* Reads the process that receives the program's signals: the program, or the command of a launcher.
 * A launcher would lose a signal, or kill its command 2 s later. out->pid is 0 after the exit. */
void run_process_read_target(struct process_tree *tree, struct run_process *out);

/* If standard input is /dev/null, opens it again with a flag that a shell would not set. Call it
 * before starting the program, for run_process_is_foreground(). */
void run_process_mark_input(void);

/* Returns true if @shell has started its descendant @pid without `&`, and false if in doubt. */
bool run_process_is_foreground(pid_t pid, pid_t shell);

/* Lists the program and the adopted orphans, with wrappers replaced by their children.
 * These are the processes that a wrapper has started, without their workers. */
void run_processes_read(struct process_tree *tree, struct run_processes *out);

#endif
