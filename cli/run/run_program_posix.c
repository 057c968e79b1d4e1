/* The guard reads the program's ID from a pipe. The end of that pipe means that the command has
 * died, because a command that exits normally kills the guard first. */
#include "cli/run/run_program.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/net/ip.h"
#include "cli/child_posix.h"

enum { GRACE_MS = 5000, KILL_WAIT_MS = 1000, TICK_MS = 50 };
enum { STATUS_NOT_EXECUTABLE = 126, STATUS_NOT_FOUND = 127 };

/* ---- the guard ---- */

static void run_guard(int fd, bool has_own_group)
{
    pid_t program = 0;
    char end;
    (void)setpgid(0, 0); /* it must survive a SIGKILL for the command's group */
    if (read(fd, &program, sizeof program) == (ssize_t)sizeof program && read(fd, &end, 1) == 0) {
        process_tree_kill(program);
        if (has_own_group) {
            (void)kill(-program, SIGKILL); /* reaches orphans; the group may be empty */
        }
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

static void run_stop_guard(struct run_program *p)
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
    static const int handled[] = {SIGCHLD, SIGTERM,  SIGINT,  SIGHUP,  SIGQUIT, SIGUSR1,
                                  SIGUSR2, SIGWINCH, SIGALRM, SIGABRT, SIGPWR};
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
    (void)sigprocmask(SIG_BLOCK, &p->signals, NULL);
    (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid() reports no exit */
    if (run_variable_is_own_pid("WATCHDOG_PID")) {
        (void)unsetenv("WATCHDOG_PID"); /* without it, systemd's watchdog applies to the program */
    }
    p->had_children = waitpid(-1, NULL, WNOHANG) >= 0;
    /* When PID 1 dies, the kernel kills the other processes. */
    const int rc = getpid() == 1 ? 0 : run_start_guard(p, e);
    process_tree_init(&p->tree);
    return rc;
}

bool run_program_inherits_sockets(void)
{
    return run_variable_is_own_pid("LISTEN_PID");
}

/* LISTEN_PID must be the program's own ID, which only the child knows. A shell sets it there. */
static void run_pass_sockets(struct cli_call *call, struct child *child)
{
    static const char *const shell[] = {"/bin/sh", "-c", "LISTEN_PID=$$ exec \"$@\"",
                                        "rollcall run"};
    const size_t n_shell = sizeof shell / sizeof shell[0];
    char **args = cli_alloc(call, (n_shell + (size_t)call->n_args) * sizeof *args, free);
    memcpy(args, shell, sizeof shell);
    memcpy(args + n_shell, call->args, (size_t)call->n_args * sizeof *args);
    child->args = args;
    child->n_args += (int)n_shell;
}

int run_program_start(struct run_program *p, struct cli_call *call)
{
    struct child child = {.args = call->args,
                          .n_args = call->n_args,
                          .input = STDIN_FILENO,
                          .group = !p->shares_group};
    struct errmsg e;
    if (run_program_inherits_sockets()) {
        run_pass_sockets(call, &child);
    }
    const int rc = child_start(&child, &p->tree.program, &e);
    if (rc != 0) {
        p->tree.program = 0;
        (void)cli_error("Error starting the program: %s", e.text);
        return rc == E_NOTFOUND ? STATUS_NOT_FOUND : STATUS_NOT_EXECUTABLE;
    }
    if (p->guard > 0) { /* if the guard was killed, the program runs without one */
        (void)!write(p->guard_fd, &p->tree.program, sizeof p->tree.program);
    }
    return 0;
}

void run_program_signal(const struct run_program *p, int signal)
{
    if (p->tree.program > 0) {
        (void)kill(p->tree.program, signal); /* it may have exited */
    }
}

static void run_reap(struct run_program *p)
{
    int status = 0;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        if (pid == p->guard) {
            p->guard = 0;
        } else if (pid == p->tree.program) {
            p->tree.program = 0;
            p->status = status;
            run_stop_guard(p); /* another process can get the program's ID */
        }
    }
}

int run_program_wait(struct run_program *p, unsigned timeout_ms)
{
    const struct timespec timeout = {timeout_ms / 1000, (long)(timeout_ms % 1000) * 1000000};
    siginfo_t info;
    const int number = sigtimedwait(&p->signals, &info, &timeout);
    run_reap(p);
    /* The terminal signals the whole group, but a hangup reaches only the session's leader. */
    if (number < 0 || number == SIGCHLD ||
        (p->shares_group && info.si_code == SI_KERNEL && number != SIGHUP &&
         getpgid(p->tree.program) == getpgrp())) {
        return 0;
    }
    if (number == SIGTERM || number == SIGINT) {
        return number;
    }
    run_program_signal(p, number);
    return 0;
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

void run_program_fini(struct run_program *p)
{
    const size_t left = process_tree_signal(&p->tree, SIGTERM);
    uint64_t kill_ms = clock_mono_ms() + GRACE_MS;
    if (left > 0) {
        (void)cli_error(
            "rollcall run: the program left %zu running process%s; sending SIGTERM, and SIGKILL "
            "after %d s",
            left, left == 1 ? "" : "es", GRACE_MS / 1000);
    }
    while (left > 0 && clock_mono_ms() < kill_ms + KILL_WAIT_MS &&
           process_tree_signal(&p->tree, clock_mono_ms() >= kill_ms ? SIGKILL : 0) > 0) {
        if (run_program_wait(p, TICK_MS) != 0) {
            kill_ms = clock_mono_ms();
        }
    }
    run_stop_guard(p);
    if (!p->had_children && run_children_remain(p)) {
        (void)cli_error(
            "rollcall run: the program left a detached process, which is not supervised; "
            "run the program in the foreground, not as a daemon");
    }
}

void run_program_repeat_interrupt(const struct run_program *p)
{
    if (p->shares_group) { /* if these calls fail, the caller exits with 130 */
        (void)signal(SIGINT, SIG_DFL);
        (void)raise(SIGINT);
        (void)sigprocmask(SIG_UNBLOCK, &p->signals, NULL);
    }
}

/* ---- the port ---- */

/* Sockets with SO_REUSEADDR conflict only with a listener, so this test disturbs no other bind. */
static bool run_bind_fails(const char *host, uint16_t port)
{
    struct sockaddr_storage address;
    const int on = 1;
    (void)sockaddr_parse(slice_str(host), port, &address); /* the caller has validated it */
    const int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const bool in_use = setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                        bind(fd, (struct sockaddr *)&address, sockaddr_size(&address)) != 0 &&
                        errno == EADDRINUSE;
    (void)close(fd); /* never connected */
    return in_use;
}

bool run_port_is_in_use(const char *address, uint16_t port)
{
    return ip_version(slice_str(address)) != 0
               ? run_bind_fails(address, port)
               : run_bind_fails("0.0.0.0", port) || run_bind_fails("::", port);
}
