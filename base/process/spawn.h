/* Starts another program as a child process.
 *
 * This module does not wait for the child. The caller reaps it with waitpid(). To run a function
 * of this program in a child process, use isolate.h. */
#ifndef BASE_PROCESS_SPAWN_H_
#define BASE_PROCESS_SPAWN_H_

#include <stdbool.h>
#include <sys/types.h>

struct spawn_options {
    /* The program, its arguments, then NULL. A program without a slash is looked up in PATH. */
    const char *const *argv;
    /* "NAME=value", which is added to the inherited environment and replaces NAME; may be NULL. */
    const char *variable;
    int input_fd;  /* standard input; -1: /dev/null */
    int output_fd; /* standard output and standard error; -1: both are inherited */
    int error_fd;  /* if above 0, standard error in place of output_fd */
    /* The signals that the child must not ignore, then 0; NULL: all signals. A child of a command
     * keeps ignoring the others, so that `nohup` applies to it. */
    const int *default_signals;
    bool new_group;       /* the child leads a new process group */
    bool close_other_fds; /* also close the descriptors above 2 that lack FD_CLOEXEC */
};

/* Starts the program with no signal blocked, and stores its process ID in *@pid. The descriptors
 * stay open in the caller. Returns 0 or a positive errno value, so that each caller can report the
 * error in Consul's words. Any thread may call it. */
int spawn_process(const struct spawn_options *options, pid_t *pid);

#endif
