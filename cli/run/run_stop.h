/* Turns the signals for the command into a drain, followed by a signal for the program. */
#ifndef CLI_RUN_RUN_STOP_H_
#define CLI_RUN_RUN_STOP_H_

#include "cli/run/run_process.h"
#include "cli/run/run_program.h"
#include "cli/run/run_snapshot.h"
#include "client/registration/supervision.h"

/* The time for a server to show that a wrapper has passed the stop signal on. */
enum { RUN_FORWARD_MS = 1000 };

enum run_state {
    RUN_RUNNING,
    RUN_DRAINING,
    RUN_STOPPING /* the program has received its signal */
};

/* The caller zeroes it and sets the first group of fields. */
struct run_stop {
    struct run_program program;
    struct supervision *supervision;
    const char *address; /* of the instance; may be empty */
    uint16_t port;
    const char *drain; /* the text of drain_ms */
    uint64_t drain_ms;
    int stop_signal; /* from -stop-signal, or 0 */

    enum run_state state;
    /* These describe the current stop. */
    int request;       /* the signal that has asked for it */
    bool is_tentative; /* the program may survive that signal */
    struct run_snapshot snapshot;
    pid_t signalled[RUN_PROCESSES_MAX]; /* the descendants that have received a signal */
    size_t signalled_count;

    /* private */
    uint64_t request_ms; /* of the last request that was not a repetition */
    uint64_t signal_ms;
    uint64_t foreground_ms; /* when the foreground server is due for its signal; 0: it is not */
    uint64_t search_ms;     /* when to look for a foreground server again; 0: never */
    uint64_t interrupt_ms;  /* when a script must have reacted to SIGINT; 0: it got none */
    pid_t foreground;       /* the foreground server, after it has received that signal */
    bool is_confirmed;
    bool was_listening; /* before the signal */
    uint64_t survived;  /* the mask of the signals that the program has survived */
};

/* Handles signals until the program has exited. */
void run_stop_wait_for_exit(struct run_stop *stop);

/* Waits up to @timeout_ms after the program's exit. Returns true for a new request to stop. */
bool run_stop_wait_for_request(struct run_stop *stop, unsigned timeout_ms);

/* Sends @number to the descendant @pid, and adds that to stop->signalled if there is room. With 0,
 * it only adds the descendant. */
void run_stop_signal_descendant(struct run_stop *stop, pid_t pid, int number);

/* Returns the signal that stops @server, which runs behind a wrapper. Unless @is_repeated, returns
 * 0 if its shutdown has already begun, because a second signal could cut that short. */
int run_stop_signal_for(const struct run_stop *stop,
                        const struct run_process *server,
                        bool is_repeated);

/* Returns true if the program, or its server, still listens long after a tentative request. */
bool run_stop_is_survived(const struct run_stop *stop);

#endif
