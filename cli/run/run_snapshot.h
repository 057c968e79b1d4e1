/* The state of the program's processes before a stop signal. A comparison with it shows whether a
 * wrapper has passed that signal on. */
#ifndef CLI_RUN_RUN_SNAPSHOT_H_
#define CLI_RUN_RUN_SNAPSHOT_H_

#include "cli/run/run_process.h"

struct run_snapshot {
    bool is_wrapper;  /* the program is a wrapper */
    bool may_forward; /* a handler may pass a stop signal on to the server */
    pid_t foreground; /* the server that a script runs without `&`, or 0 */

    /* private */
    bool is_read;
    uint16_t port;
    struct run_snapshot_entry {
        pid_t pid;
        uint64_t caught;
        uint64_t ignored;
        bool holds_port;
        bool is_server;   /* it holds the port, or did so in the previous snapshot */
        bool is_ancestor; /* of such a server */
        bool is_helper;   /* another descendant of an ancestor that has no handler for SIGTERM */
        bool is_stopping; /* it received its signal before the snapshot */
    } entries[RUN_PROCESSES_MAX];
    size_t count;
};

/* Records the processes of @tree, except for wrappers and the workers of the process that listens
 * on @port. From now on, none of them counts as a daemon. @out is zeroed or an earlier snapshot. */
void run_snapshot_read(struct process_tree *tree, uint16_t port, struct run_snapshot *out);

/* Returns true if @pid has listened on the port, and was not a worker. */
bool run_snapshot_held_port(const struct run_snapshot *snapshot, pid_t pid);

/* Returns true if @pid has started such a process, directly or through others. */
bool run_snapshot_is_ancestor(const struct run_snapshot *snapshot, pid_t pid);

/* Returns true if a launcher without a handler for SIGTERM has started @pid beside the server. */
bool run_snapshot_is_helper(const struct run_snapshot *snapshot, pid_t pid);

/* Returns true if any process has listened on the port. */
bool run_snapshot_has_server(const struct run_snapshot *snapshot);

/* Records that the servers which have closed the port since the previous snapshot are stopping. */
void run_snapshot_mark_closed(struct run_snapshot *snapshot);

/* Records that the processes which catch @number are stopping. With @includes_default, so are those
 * with the default action, because they may have removed their handler. */
void run_snapshot_mark_signalled(struct run_snapshot *snapshot, int number, bool includes_default);

/* Returns true if a process that listened on the port has begun its shutdown, and still runs. */
bool run_snapshot_server_finishes(const struct run_snapshot *snapshot);

/* Returns true if a process that listened on the port has since begun its shutdown, or exited. */
bool run_snapshot_server_stops(const struct run_snapshot *snapshot);

/* Returns true if @process is marked as stopping, or has since closed the port or removed its
 * handler for @number. */
bool run_snapshot_shows_shutdown(const struct run_snapshot *snapshot,
                                 const struct run_process *process,
                                 int number);

#endif
