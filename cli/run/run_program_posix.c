/* The guard reads lists of process IDs from a pipe: the program, and after its exit the orphans.
 * The end of that pipe means that the command has died, because a command that exits normally kills
 * the guard first. */
#include "cli/run/run_program.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/process/spawn.h"
#include "cli/run/run_log.h"

enum { STATUS_NOT_EXECUTABLE = 126, STATUS_NOT_FOUND = 127 };

/* ---- the guard ---- */

static void run_guard(int fd, bool has_own_group)
{
    pid_t pids[RUN_PROCESSES_MAX] = {0};
    pid_t group = 0;
    (void)setpgid(0, 0); /* it must survive a SIGKILL for the command's group */
    while (read(fd, pids, sizeof pids) == (ssize_t)sizeof pids) {
        group = group == 0 ? pids[0] : group;
    }
    for (size_t i = 0; i < RUN_PROCESSES_MAX && pids[i] > 0; i++) {
        process_tree_kill(pids[i], true);
    }
    if (has_own_group && group > 0) {
        (void)kill(-group, SIGKILL); /* reaches orphans; the group may be empty */
    }
    _exit(0);
}

static int run_start_guard(struct run_program *p, struct errmsg *e)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return err_set(e, err_from_errno(errno), "cannot create a pipe: %s", strerror(errno));
    }
    const pid_t guard = fork();
    const int error = errno;
    if (guard == 0) {
        (void)close(ends[1]); /* the command's end */
        run_guard(ends[0], !p->shares_group);
    }
    (void)close(ends[0]);  /* the guard's end */
    p->guard_fd = ends[1]; /* open until the command exits */
    p->guard = guard > 0 ? guard : 0;
    return guard > 0
               ? 0
               : err_set(e, err_from_errno(error), "cannot start a process: %s", strerror(error));
}

static void run_inform_guard(const struct run_program *p, const pid_t pids[RUN_PROCESSES_MAX])
{
    if (p->guard > 0) { /* if the guard was killed, the program runs without one */
        (void)!write(p->guard_fd, pids, RUN_PROCESSES_MAX * sizeof *pids); /* at most PIPE_BUF */
    }
}

void run_program_set(struct run_program *p, pid_t pid)
{
    const pid_t pids[RUN_PROCESSES_MAX] = {pid};
    p->tree.program = pid;
    run_inform_guard(p, pids);
}

void run_program_guard_orphans(const struct run_program *p, const struct run_processes *orphans)
{
    pid_t pids[RUN_PROCESSES_MAX] = {0};
    for (size_t i = 0; i < orphans->count; i++) {
        pids[i] = orphans->items[i].pid;
    }
    run_inform_guard(p, pids);
}

void run_program_fini(struct run_program *p)
{
    if (p->guard > 0) {
        (void)kill(p->guard, SIGKILL); /* it is not reaped yet, so the ID is still its own */
        (void)waitpid(p->guard, NULL, 0);
        p->guard = 0;
    }
}

/* ---- the program ---- */

static bool run_variable_is_own_pid(const char *name)
{
    const char *text = getenv(name);
    return text != NULL && strtol(text, NULL, 10) == getpid();
}

int run_program_init(struct run_program *p, struct errmsg *e)
{
    static const int handled[] = {SIGCHLD,  SIGTERM, SIGINT,  SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2,
                                  SIGWINCH, SIGALRM, SIGABRT, SIGPWR, SIGTTIN, SIGTTOU, SIGCONT};
    *p = (struct run_program){.shares_group = isatty(STDIN_FILENO) == 1, .guard_fd = -1};
    (void)sigemptyset(&p->signals); /* these calls cannot fail for valid signals */
    for (size_t i = 0; i < sizeof handled / sizeof handled[0]; i++) {
        (void)sigaddset(&p->signals, handled[i]);
    }
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) {
        (void)sigaddset(&p->signals, number);
    }
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0) { /* the program must not get one of this command's files */
            (void)open("/dev/null", O_RDWR); /* it returns the lowest free descriptor */
        }
    }
    run_process_mark_input();
    (void)sigprocmask(SIG_BLOCK, &p->signals, NULL);
    (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid() reports no exit */
    if (run_variable_is_own_pid("WATCHDOG_PID")) {
        (void)unsetenv("WATCHDOG_PID"); /* without it, systemd's watchdog applies to the program */
    }
    if (run_program_inherits_sockets()) {
        (void)unsetenv("LISTEN_PIDFDID"); /* it names this process, and is optional */
    }
    p->had_children = waitpid(-1, NULL, WNOHANG) >= 0;
    /* When PID 1 dies, the kernel kills the other processes. */
    const int rc = getpid() == 1 ? 0 : run_start_guard(p, e);
    process_tree_init(&p->tree);
    p->tree.spans_sessions = true;
    return rc;
}

bool run_program_inherits_sockets(void)
{
    return run_variable_is_own_pid("LISTEN_PID");
}

/* Starts the arguments of @call, through a shell that runs @script unless that is NULL. Returns 0
 * or an errno value. */
static int run_spawn(struct run_program *p, struct cli_call *call, const char *script)
{
    static const int default_signals[] = {SIGPIPE, SIGTERM, SIGINT, SIGCHLD, 0};
    const char *const shell[] = {"/bin/sh", "-c", script, "rollcall run"};
    const size_t n_shell = script != NULL ? sizeof shell / sizeof shell[0] : 0;
    const size_t n_args = (size_t)call->n_args;
    const char **args = cli_alloc(call, (n_shell + n_args + 1) * sizeof *args, free);
    memcpy(args, shell, n_shell * sizeof *args);
    memcpy(args + n_shell, call->args, n_args * sizeof *args);
    args[n_shell + n_args] = NULL;
    const struct spawn_options options = {.argv = args,
                                          .input_fd = STDIN_FILENO,
                                          .output_fd = -1,
                                          .default_signals = default_signals,
                                          .new_group = !p->shares_group,
                                          .keep_other_fds = true};
    pid_t pid = 0;
    const int error = spawn_process(&options, &pid);
    if (error == 0) {
        run_program_set(p, pid);
    }
    return error;
}

int run_program_start(struct run_program *p, struct cli_call *call)
{
    /* LISTEN_PID must be the program's own ID, which only the child knows. */
    const char *script = run_program_inherits_sockets() ? "LISTEN_PID=$$ exec \"$@\"" : NULL;
    const int error = run_spawn(p, call, script);
    /* A shell runs a file without "#!" as a script. */
    if (error == 0 || (error == ENOEXEC && run_spawn(p, call, "exec \"$@\"") == 0)) {
        return 0;
    }
    run_log("Error starting the program: %s: %s", script != NULL ? "/bin/sh" : call->args[0],
            strerror(error));
    return err_from_errno(error) == E_NOTFOUND ? STATUS_NOT_FOUND : STATUS_NOT_EXECUTABLE;
}

void run_program_signal(struct run_program *p, int signal)
{
    struct run_process target;
    run_process_read_target(&p->tree, &target);
    if (target.pid > 0) {
        (void)kill(target.pid, signal); /* it may have exited */
    }
}

static void run_reap(struct run_program *p)
{
    int status = 0;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (pid == p->guard) {
            p->guard = 0;
        } else if (pid == p->tree.program) {
            p->status = status;
            run_program_set(p, 0); /* another process can get the program's ID */
        }
    }
}

/* ---- signals ---- */

/* Applies the default action of a signal to this process. Nothing happens if a call fails. */
static void run_raise(int number)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, number);
    (void)signal(number, SIG_DFL);
    (void)raise(number);
    (void)pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    (void)pthread_sigmask(SIG_BLOCK, &set, NULL);
}

static bool run_has_terminal(void)
{
    const int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd >= 0) {
        (void)close(fd); /* never used */
    }
    return fd >= 0 || isatty(STDIN_FILENO) || isatty(STDOUT_FILENO) || isatty(STDERR_FILENO);
}

struct run_signal run_program_wait(struct run_program *p, unsigned timeout_ms)
{
    const struct timespec timeout = {timeout_ms / 1000, (long)(timeout_ms % 1000) * 1000000};
    const struct run_signal none = {.number = 0};
    siginfo_t info;
    const int number = sigtimedwait(&p->signals, &info, &timeout);
    run_reap(p);
    if (number < 0 || number == SIGCHLD) {
        return none;
    }
    const bool from_kernel = info.si_code == SI_KERNEL;
    if (from_kernel && (number == SIGTTIN || number == SIGTTOU)) {
        run_raise(number); /* the shell must see that its background job has stopped */
        return none;
    }
    /* The terminal signals the whole group, but a hangup reaches only the session's leader. */
    if (from_kernel && p->shares_group && number != SIGHUP &&
        getpgid(p->tree.program) == getpgrp()) {
        return none;
    }
    /* A wrapper can pass on a resize. A container's runtime is in another PID namespace: ID 0. */
    const bool may_be_resize = number == SIGWINCH && info.si_pid != 0 && run_has_terminal();
    return (struct run_signal){.number = number, .from_terminal = from_kernel || may_be_resize};
}

void run_program_repeat_fatal_signal(const struct run_program *p, bool was_stopped)
{
    const int number = WIFSIGNALED(p->status) ? WTERMSIG(p->status) : 0;
    /* systemd counts these signals as a clean exit. Units rely on their status, such as 143. */
    const bool is_crash = number != 0 && number != SIGHUP && number != SIGINT &&
                          number != SIGTERM && number != SIGPIPE && !was_stopped;
    if ((number == SIGINT && p->shares_group) ||
        (is_crash && run_variable_is_own_pid("SYSTEMD_EXEC_PID"))) {
        (void)prctl(PR_SET_DUMPABLE, 0); /* only the program's core dump is useful */
        run_raise(number);
    }
}
