/*     running ── request ──► draining ── the time is up, or a second request ──► stopping
 *        ▲                                                                          │
 *        └──────────────── the program survives a tentative request ────────────────┘
 *
 * A request is tentative if its signal stops only some programs, as SIGQUIT does. */
#include "cli/run/run_stop.h"

#include <sys/wait.h>

#include "base/clock.h"
#include "cli/run/run_log.h"
#include "cli/run/run_port.h"
#include "cli/run/run_signals.h"
#include "cli/run/run_split.h"

enum {
    /* A wrapper passes on a signal that has also reached its whole process group. */
    REPETITION_MS = 1000,
    SURVIVAL_MS = 5000,
    INTERRUPT_MS = 5000,
    SEARCH_MS = 1000,
    /* The time within which a signal for all processes reaches each of them. */
    BROADCAST_MS = 250,
    DRAIN_TICK_MS = 20,
    STOP_TICK_MS = 250,
    IDLE_TICK_MS = 60000
};

/* ---- signals for the program ---- */

/* Returns true if @program is a wrapper through which @number would not reach the server. npm
 * passes signals to a shell, and only SIGTERM ends that. A shell needs a trap. It catches SIGINT by
 * itself, so only a trap for SIGTERM shows that it expects to be stopped. */
static bool run_wrapper_loses(const struct run_process *program, int number)
{
    const uint64_t trap = run_signal_bit(number == SIGINT ? SIGTERM : number);
    return program->is_npm ? number != SIGTERM : program->is_shell && (program->caught & trap) == 0;
}

void run_stop_signal_descendant(struct run_stop *s, pid_t pid, int number)
{
    if (kill(pid, number) == 0 && s->signalled_count < RUN_PROCESSES_MAX) {
        s->signalled[s->signalled_count++] = pid;
    }
}

int run_stop_signal_for(const struct run_stop *s,
                        const struct run_process *server,
                        bool is_repeated)
{
    /* Many runtimes catch SIGINT only to exit at once, so SIGTERM replaces it. */
    const int preferred = s->stop_signal != 0    ? s->stop_signal
                          : s->request == SIGINT ? SIGTERM
                                                 : s->request;
    if (!is_repeated && (run_snapshot_shows_shutdown(&s->snapshot, server, preferred) ||
                         run_snapshot_shows_shutdown(&s->snapshot, server, SIGTERM))) {
        return 0;
    }
    return (server->handled & run_signal_bit(preferred)) != 0 ? preferred : SIGTERM;
}

/* A shell runs a trap only after its foreground command has exited, so it cannot stop that one. */
static void run_signal_foreground(struct run_stop *s, pid_t pid)
{
    struct run_process server;
    s->foreground_ms = 0;
    if (!process_is_descendant(pid) || !run_process_read(pid, &server)) {
        return;
    }
    const int number = run_stop_signal_for(s, &server, pid == s->foreground);
    if (number != 0) {
        run_log("rollcall run: the script waits for process %d (%s); sending %s to that process",
                (int)pid, server.name, run_signal_name(number));
        run_stop_signal_descendant(s, pid, number);
        s->foreground = pid;
    }
}

/* Sends @number to the program, or to the commands of a wrapper that handle it. */
static void run_pass_through_wrapper(struct run_stop *s, int number)
{
    struct run_process program;
    struct run_processes commands = {.count = 0};
    bool is_delivered = false;
    run_process_read_target(&s->program.tree, &program);
    if (run_wrapper_loses(&program, number)) {
        run_processes_read(&s->program.tree, &commands);
    }
    for (size_t i = 0; i < commands.count; i++) {
        if ((commands.items[i].handled & run_signal_bit(number)) != 0) {
            run_stop_signal_descendant(s, commands.items[i].pid, number);
            is_delivered = true;
        }
    }
    if (!is_delivered) {
        run_program_signal(&s->program, number);
    }
}

/* Signals a shell that catches @number. While a shell waits for a foreground command, it discards
 * SIGINT unless that signal also kills the command, so SIGTERM replaces it there. */
static void run_signal_trap(struct run_stop *s, int number)
{
    const bool has_foreground = s->foreground != 0 || s->snapshot.foreground != 0;
    s->snapshot.may_forward = true;
    run_program_signal(&s->program, has_foreground && number == SIGINT ? SIGTERM : number);
    if (s->foreground != 0 && process_is_descendant(s->foreground)) { /* a further request */
        run_signal_foreground(s, s->foreground);
    } else if (s->snapshot.foreground != 0) {
        s->foreground_ms = clock_mono_ms() + RUN_FORWARD_MS;
    }
}

/* The script received its signal before its server listened, so the trap may still be pending. */
static void run_search_foreground(struct run_stop *s)
{
    struct run_snapshot current = s->snapshot;
    run_snapshot_read(&s->program.tree, s->port, &current);
    s->search_ms = clock_mono_ms() + SEARCH_MS;
    if (current.foreground == 0) {
        return;
    }
    s->snapshot = current;
    s->search_ms = 0;
    s->foreground_ms = clock_mono_ms() + RUN_FORWARD_MS;
    if ((s->stop_signal != 0 ? s->stop_signal : s->request) == SIGINT) {
        run_program_signal(&s->program, SIGTERM); /* see run_signal_trap() */
    }
}

/* No mask shows a trap for SIGINT, so the script gets that signal, and time to stop its server. */
static void run_interrupt_script(struct run_stop *s)
{
    run_signal_trap(s, SIGINT);
    if (s->interrupt_ms == 0) {
        s->interrupt_ms = clock_mono_ms() + INTERRUPT_MS;
    }
}

static void run_end_interrupted_script(struct run_stop *s)
{
    s->interrupt_ms = 0;
    if (!run_snapshot_server_stops(&s->snapshot)) {
        run_log(
            "rollcall run: the script has not stopped its server after SIGINT; sending SIGTERM");
        run_program_signal(&s->program, SIGTERM);
    }
}

/* A script that SIGTERM can end is ended, so that it starts no further command.
 * run_leftovers_stop() then signals its server. */
static void run_signal_stop(struct run_stop *s)
{
    const int number = s->stop_signal != 0 ? s->stop_signal : s->request;
    struct run_process program;
    s->signalled_count = 0;
    s->search_ms = 0;
    run_snapshot_read(&s->program.tree, s->port, &s->snapshot);
    run_process_read_target(&s->program.tree, &program);
    const bool is_script = !s->is_tentative && program.is_shell;
    if (is_script && !run_wrapper_loses(&program, number)) {
        run_signal_trap(s, number);
        s->search_ms = run_snapshot_has_server(&s->snapshot) ? 0 : clock_mono_ms() + SEARCH_MS;
    } else if (!is_script || ((program.caught | program.ignored) & run_signal_bit(SIGTERM)) != 0) {
        run_pass_through_wrapper(s, number);
    } else if (number == SIGINT && (program.caught & run_signal_bit(SIGINT)) != 0 &&
               s->snapshot.foreground == 0) {
        run_interrupt_script(s);
    } else {
        const bool ends_shell = s->request != SIGWINCH && ((program.caught | program.ignored) &
                                                           run_signal_bit(s->request)) == 0;
        run_program_signal(&s->program, ends_shell ? s->request : SIGTERM);
    }
}

/* ---- the states ---- */

static void run_begin_drain(struct run_stop *s)
{
    s->state = RUN_DRAINING;
    s->is_confirmed = false;
    run_snapshot_read(&s->program.tree, s->port, &s->snapshot); /* for an exit during the drain */
}

static void run_end_drain(struct run_stop *s)
{
    s->state = RUN_STOPPING;
    s->signal_ms = clock_mono_ms();
    s->was_listening = s->is_tentative && run_port_is_in_use(s->address, s->port);
    run_signal_stop(s);
    run_snapshot_mark_closed(&s->snapshot);
}

static void run_continue_drain(struct run_stop *s)
{
    uint64_t end_ms = 0;
    const enum supervision_drain drain = supervision_drain(s->supervision, s->drain_ms, &end_ms);
    if (drain == SUPERVISION_DRAIN_CONFIRMED && !s->is_confirmed) {
        s->is_confirmed = true;
        run_log("rollcall run: draining for %.32s; a second signal skips the wait", s->drain);
        run_split_on_drained();
    }
    if (drain == SUPERVISION_DRAIN_UNNECESSARY) {
        run_end_drain(s);
    } else if (clock_mono_ms() >= end_ms) {
        if (!s->is_confirmed) {
            run_log(
                "rollcall run: the registry did not confirm the removal from lookups; "
                "stopping the program");
        }
        run_end_drain(s);
    }
}

/* A program that has closed its port is finishing its requests, however long that takes. */
bool run_stop_is_survived(const struct run_stop *s)
{
    return s->is_tentative && clock_mono_ms() >= s->signal_ms + SURVIVAL_MS &&
           (!s->was_listening || run_port_is_in_use(s->address, s->port));
}

static void run_resume(struct run_stop *s)
{
    s->state = RUN_RUNNING;
    supervision_resume(s->supervision);
    if (s->is_confirmed) { /* a program that is still starting may not have its handlers yet */
        s->survived |= run_signal_bit(s->request);
    }
    run_log(
        "rollcall run: the program still runs after %s, so the drain ends; set "
        "-stop-signal=TERM to pass on this signal without a drain",
        run_signal_name(s->request));
}

/* ---- signals for the command ---- */

static enum run_meaning run_meaning_of(struct run_stop *s, struct run_signal signal)
{
    const int number = signal.number;
    if (number == SIGTERM || number == SIGINT) {
        return RUN_STOP;
    }
    if (number == 0 || signal.from_terminal) {
        return RUN_NO_STOP;
    }
    if (s->stop_signal != 0) {
        return number == s->stop_signal ? RUN_STOP : RUN_NO_STOP;
    }
    if (s->state != RUN_RUNNING) {
        return number != s->request ? RUN_NO_STOP : s->is_tentative ? RUN_POSSIBLE_STOP : RUN_STOP;
    }
    if (!run_signal_is_ambiguous(number) || (s->survived & run_signal_bit(number)) != 0) {
        return RUN_NO_STOP;
    }
    struct run_processes processes;
    run_processes_read(&s->program.tree, &processes);
    return run_signal_meaning(number, &processes);
}

/* Returns false for a copy of the last request. Each press of Ctrl-C is a request of its own. */
static bool run_accept_request(struct run_stop *s, struct run_signal signal)
{
    const uint64_t now_ms = clock_mono_ms();
    if (s->state != RUN_RUNNING && now_ms < s->request_ms + REPETITION_MS &&
        !signal.from_terminal) {
        return false;
    }
    s->request_ms = now_ms;
    return true;
}

static void run_on_request(struct run_stop *s, struct run_signal signal, bool is_tentative)
{
    /* The first definite request replaces a tentative one, and does not shorten its drain. */
    const bool replaces = s->state != RUN_RUNNING && s->is_tentative && !is_tentative;
    if (replaces) {
        s->request_ms = clock_mono_ms();
    } else if (!run_accept_request(s, signal)) {
        return;
    }
    s->request = signal.number;
    s->is_tentative = is_tentative;
    switch (s->state) {
        case RUN_RUNNING:
            run_begin_drain(s);
            break;
        case RUN_DRAINING:
            if (!replaces) {
                run_end_drain(s);
            }
            break;
        case RUN_STOPPING:
            run_signal_stop(s);
            break;
    }
}

static void run_on_signal(struct run_stop *s, struct run_signal signal)
{
    const enum run_meaning meaning = run_meaning_of(s, signal);
    if (meaning != RUN_NO_STOP) {
        run_on_request(s, signal, meaning == RUN_POSSIBLE_STOP);
    } else if (signal.number == SIGQUIT || (signal.number == SIGWINCH && !signal.from_terminal)) {
        /* They take the same path as after a drain. A thread dump must not end the JVM's script. */
        const size_t count = s->signalled_count;
        run_pass_through_wrapper(s, signal.number);
        s->signalled_count = count; /* this was not their stop signal */
    } else if (signal.number != 0) {
        run_program_signal(&s->program, signal.number);
    }
}

static bool run_was_killed_by(const struct run_stop *s, int number)
{
    return WIFSIGNALED(s->program.status) && WTERMSIG(s->program.status) == number;
}

/* A SIGTERM for all processes can kill the program before it reaches the command. */
static void run_wait_for_late_request(struct run_stop *s)
{
    const uint64_t end_ms = clock_mono_ms() + BROADCAST_MS;
    while (s->state == RUN_RUNNING && clock_mono_ms() < end_ms) {
        if (run_stop_wait_for_request(s, DRAIN_TICK_MS)) {
            run_begin_drain(s);
        }
    }
}

/* The program's signal may have reached all processes. If none held the port when the drain began,
 * the server had already closed it, and can be any process that has survived the signal. */
static void run_on_exit_during_drain(struct run_stop *s)
{
    s->snapshot.may_forward = true;
    s->signal_ms = clock_mono_ms();
    if (!run_snapshot_has_server(&s->snapshot)) {
        const bool was_killed = run_was_killed_by(s, s->request);
        s->snapshot.is_wrapper |= was_killed;
        run_snapshot_mark_signalled(&s->snapshot, s->request, was_killed);
    }
    run_log(
        "rollcall run: the program exited before the drain ended, so requests may have "
        "failed; signal only this command, with KillMode=mixed under systemd");
}

void run_stop_wait_for_exit(struct run_stop *s)
{
    while (s->program.tree.program > 0) {
        if (s->state == RUN_DRAINING) {
            run_continue_drain(s);
        } else if (s->state == RUN_STOPPING && run_stop_is_survived(s)) {
            run_resume(s);
        } else if (s->foreground_ms != 0 && clock_mono_ms() >= s->foreground_ms) {
            run_signal_foreground(s, s->snapshot.foreground);
        } else if (s->interrupt_ms != 0 && clock_mono_ms() >= s->interrupt_ms) {
            run_end_interrupted_script(s);
        } else if (s->search_ms != 0 && clock_mono_ms() >= s->search_ms) {
            run_search_foreground(s);
        }
        const unsigned timeout_ms = s->state == RUN_DRAINING   ? DRAIN_TICK_MS
                                    : s->state == RUN_STOPPING ? STOP_TICK_MS
                                                               : IDLE_TICK_MS;
        run_on_signal(s, run_program_wait(&s->program, timeout_ms));
    }
    if (run_was_killed_by(s, SIGTERM)) {
        run_wait_for_late_request(s);
    }
    if (s->state == RUN_DRAINING) {
        run_on_exit_during_drain(s);
    }
}

bool run_stop_wait_for_request(struct run_stop *s, unsigned timeout_ms)
{
    const struct run_signal signal = run_program_wait(&s->program, timeout_ms);
    const enum run_meaning meaning = run_meaning_of(s, signal);
    if (meaning == RUN_NO_STOP || !run_accept_request(s, signal)) {
        return false;
    }
    s->request = signal.number;
    s->is_tentative = meaning == RUN_POSSIBLE_STOP;
    return true;
}
