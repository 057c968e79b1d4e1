/* A leftover is a server if it handles the stop signal, and held the port, started the process that
 * held it, or was started by a wrapper. Its workers receive no signal from the command, and helpers
 * such as `tee` run until the servers have exited. */
#include "cli/run/run_leftovers.h"

#include <sys/wait.h>

#include "base/clock.h"
#include "cli/run/run_log.h"
#include "cli/run/run_port.h"
#include "cli/run/run_signals.h"

enum { GRACE_MS = 5000, KILL_WAIT_MS = 1000, TICK_MS = 50, SERVER_TICK_MS = 200 };

bool run_leftovers_adopt_successor(struct run_stop *s)
{
    if (s->state != RUN_RUNNING || s->program.status != 0) {
        return false;
    }
    struct run_processes orphans;
    pid_t successor = 0;
    size_t count = 0;
    run_processes_read(&s->program.tree, &orphans);
    for (size_t i = 0; i < orphans.count; i++) {
        const struct run_process *orphan = &orphans.items[i];
        siginfo_t info;
        /* A helper can inherit the socket, but seldom handles SIGTERM. Only a child can be reaped.
         */
        if ((orphan->handled & run_signal_bit(SIGTERM)) != 0 &&
            waitid(P_PID, (id_t)orphan->pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
            run_port_is_held_by(orphan->pid, s->port)) {
            successor = orphan->pid;
            count++;
        }
    }
    if (count != 1) { /* several processes are the workers of the program */
        return false;
    }
    run_program_set(&s->program, successor);
    run_log(
        "rollcall run: the program exited and left its port to process %d, which is now "
        "supervised",
        (int)successor);
    return true;
}

static bool run_was_signalled(const struct run_stop *s, pid_t pid)
{
    for (size_t i = 0; i < s->signalled_count; i++) {
        if (s->signalled[i] == pid) {
            return true;
        }
    }
    return false;
}

static bool run_leads_to_port(const struct run_stop *s, pid_t pid)
{
    return run_snapshot_held_port(&s->snapshot, pid) || run_snapshot_is_ancestor(&s->snapshot, pid);
}

/* Returns true if @orphan is a server. Ensures that it gets one stop signal, which the command
 * sends only if @is_due. */
static bool run_stop_server(struct run_stop *s, const struct run_process *orphan, bool is_due)
{
    if (run_snapshot_is_helper(&s->snapshot, orphan->pid) ||
        (!s->snapshot.is_wrapper && !run_leads_to_port(s, orphan->pid))) {
        return false;
    }
    if (run_was_signalled(s, orphan->pid)) {
        return true;
    }
    const int number = run_stop_signal_for(s, orphan, false);
    if (s->signalled_count == RUN_PROCESSES_MAX ||
        (number != 0 && (orphan->handled & run_signal_bit(number)) == 0)) {
        return false;
    }
    if (number == 0) {
        run_log(
            "rollcall run: the program left process %d (%s), which is stopping; waiting for "
            "its exit",
            (int)orphan->pid, orphan->name);
    } else if (is_due) {
        run_log(
            "rollcall run: the program left process %d (%s); sending %s and waiting for "
            "its exit",
            (int)orphan->pid, orphan->name, run_signal_name(number));
    } else {
        return true;
    }
    run_stop_signal_descendant(s, orphan->pid, number);
    return run_was_signalled(s, orphan->pid);
}

static void run_repeat_signal(const struct run_stop *s, const struct run_process *server)
{
    const int number = run_stop_signal_for(s, server, true);
    run_log("rollcall run: passing a further %s to process %d (%s)", run_signal_name(number),
            (int)server->pid, server->name);
    (void)kill(server->pid, number); /* it may have exited */
}

/* Returns true if the signal must go to the server behind @process instead: @process would not pass
 * it on, or would pass on a second one. */
static bool run_is_bypassed(const struct run_stop *s, const struct run_process *process)
{
    if (!run_snapshot_is_ancestor(&s->snapshot, process->pid) ||
        run_was_signalled(s, process->pid)) {
        return false;
    }
    const int number = run_stop_signal_for(s, process, false);
    return (number != 0 && (process->handled & run_signal_bit(number)) == 0) ||
           run_snapshot_server_finishes(&s->snapshot);
}

/* One visit of the leftovers. */
struct run_pass {
    struct run_stop *stop;
    struct run_processes orphans;
    uint64_t due_ms;  /* when a server that shows no shutdown gets its signal */
    bool is_repeated; /* a further request has arrived */
    bool has_server;
};

static bool run_is_candidate(const struct run_pass *pass, pid_t pid)
{
    for (size_t i = 0; i < pass->orphans.count; i++) {
        if (pass->orphans.items[i].pid == pid) {
            return true;
        }
    }
    return run_leads_to_port(pass->stop, pid);
}

static bool run_visit_leftover(void *arg, pid_t pid, bool is_zombie)
{
    struct run_pass *pass = arg;
    struct run_stop *s = pass->stop;
    struct run_process process;
    if (is_zombie || !run_process_read(pid, &process)) {
        return false;
    }
    if (process.is_wrapper || run_is_bypassed(s, &process)) {
        return true;
    }
    if (!run_is_candidate(pass, pid)) {
        return false;
    }
    const bool was_signalled = run_was_signalled(s, pid);
    if (pass->is_repeated && was_signalled) {
        run_repeat_signal(s, &process);
    }
    pass->has_server |=
        run_stop_server(s, &process, pass->is_repeated || clock_mono_ms() >= pass->due_ms);
    if (!was_signalled && run_was_signalled(s, pid) &&
        run_snapshot_is_ancestor(&s->snapshot, pid)) {
        pass->due_ms = clock_mono_ms() + RUN_FORWARD_MS; /* it may pass the signal on and exit */
    }
    return false;
}

/* Returns true if a server still runs. */
static bool run_stop_servers(struct run_pass *pass)
{
    struct run_program *program = &pass->stop->program;
    pass->has_server = false;
    run_processes_read(&program->tree, &pass->orphans);
    run_program_guard_orphans(program, &pass->orphans);
    process_tree_visit(&program->tree, run_visit_leftover, pass);
    return pass->has_server || run_snapshot_server_finishes(&pass->stop->snapshot);
}

static void run_wait_for_servers(struct run_stop *s)
{
    struct run_pass pass = {
        .stop = s, .due_ms = clock_mono_ms() + (s->snapshot.may_forward ? RUN_FORWARD_MS : 0)};
    while (run_stop_servers(&pass) && !run_stop_is_survived(s)) {
        pass.is_repeated = run_stop_wait_for_request(s, SERVER_TICK_MS);
    }
    if (s->signalled_count == RUN_PROCESSES_MAX) {
        run_log("rollcall run: waited for %d processes of the wrapper, which is the limit",
                RUN_PROCESSES_MAX);
    }
}

static void run_terminate_all(struct run_program *p)
{
    const size_t left = process_tree_signal(&p->tree, SIGTERM);
    const uint64_t kill_ms = clock_mono_ms() + GRACE_MS;
    if (left > 0) {
        run_log(
            "rollcall run: the program left %zu running process%s; sending SIGTERM, and "
            "SIGKILL after %d s",
            left, left == 1 ? "" : "es", GRACE_MS / 1000);
    }
    while (left > 0 && clock_mono_ms() < kill_ms + KILL_WAIT_MS &&
           process_tree_signal(&p->tree, clock_mono_ms() >= kill_ms ? SIGKILL : 0) > 0) {
        (void)run_program_wait(p, TICK_MS); /* the command is already stopping */
    }
}

/* A process with several threads leaves the tree shortly before it can be reaped. */
static bool run_children_remain(struct run_program *p)
{
    const uint64_t end_ms = clock_mono_ms() + KILL_WAIT_MS;
    while (waitpid(-1, NULL, WNOHANG) >= 0) {
        if (clock_mono_ms() >= end_ms) {
            return true;
        }
        (void)run_program_wait(p, TICK_MS); /* the command is already stopping */
    }
    return false;
}

void run_leftovers_stop(struct run_stop *s)
{
    if (s->state != RUN_RUNNING) {
        run_wait_for_servers(s);
    }
    run_terminate_all(&s->program);
    run_program_fini(&s->program); /* the guard is a child too */
    if (s->program.had_children || !run_children_remain(&s->program)) {
        return;
    }
    if (!run_proc_is_usable()) {
        run_log(
            "rollcall run: cannot signal the processes that the program left, because /proc is "
            "missing or belongs to another PID namespace; mount /proc for this namespace");
    } else {
        run_log(
            "rollcall run: the program left a detached process, which is not supervised; "
            "run the program in the foreground, not as a daemon");
    }
}
