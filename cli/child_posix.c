/* The child stays in our process group, so that a terminal's Ctrl-C reaches both, as in Consul, and
 * it may ask for a password there. One that is bounded has a group of its own where there is no
 * terminal, which ends as a whole. */
#include "cli/child_posix.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/process/spawn.h"

/* What is run: @args, or a shell with them as one line, which @line keeps. */
static const char **child_args(const struct child *c, struct buf *line)
{
    const char **out = calloc((size_t)c->n_args + 4, sizeof *out);
    if (out == NULL) {
        return NULL;
    }
    for (int i = 0; i < c->n_args; i++) {
        out[i] = c->args[i];
        buf_add_str(line, i > 0 ? " " : "");
        buf_add_str(line, c->args[i]);
    }
    buf_add_char(line, '\0');
    if (c->shell) {
        const char *shell = getenv("SHELL");
        out[0] = shell != NULL && shell[0] != '\0' ? shell : "/bin/sh";
        out[1] = "-c";
        out[2] = line->p;
        out[3] = NULL;
    }
    return out;
}

int child_start(const struct child *c, pid_t *pid, struct errmsg *e)
{
    static const int default_signals[] = {SIGPIPE, SIGTERM, SIGINT, SIGCHLD, 0};
    struct buf line = BUF_INIT;
    const char **args = child_args(c, &line);
    int rc = args == NULL || !buf_ok(&line) ? err_set(e, E_NOMEM, "out of memory") : 0;
    if (rc == 0) {
        const struct spawn_options options = {.argv = args,
                                              .variable = c->variable,
                                              .input_fd = c->input,
                                              .output_fd = c->output > 0 ? c->output : -1,
                                              .default_signals = default_signals,
                                              .new_group = c->group,
                                              .keep_other_fds = true};
        (void)signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid() reports no exit */
        int sys = spawn_process(&options, pid);
        rc = sys == 0 ? 0 : err_set(e, err_from_errno(sys), "%s: %s", args[0], strerror(sys));
    }
    free(args);
    buf_fini(&line);
    return rc;
}

void child_reap_orphans(void)
{
    (void)signal(SIGCHLD, SIG_IGN); /* the kernel then reaps the processes that exit later */
    spawn_reap_orphans();
}

/* ---- with a bound ---- */

static const int ending[] = {SIGINT, SIGTERM, SIGHUP};

static void child_endings(sigset_t *set)
{
    (void)sigemptyset(set); /* these cannot fail for such signals */
    for (size_t i = 0; i < sizeof ending / sizeof ending[0]; i++) {
        (void)sigaddset(set, ending[i]);
    }
}

void child_signals_hold(sigset_t *before)
{
    sigset_t set;
    child_endings(&set);
    (void)sigprocmask(SIG_BLOCK, &set, before); /* cannot fail */
}

void child_signals_let(const sigset_t *before)
{
    (void)sigprocmask(SIG_SETMASK, before, NULL); /* cannot fail */
}

/* The next piece from the pipe @fd, of which the end stays in @said. False: there is none now. */
static bool child_hear(int fd, struct buf *said)
{
    char piece[4096];
    const ssize_t n = read(fd, piece, sizeof piece);
    if (n <= 0) {
        return false;
    }
    buf_add(said, piece, (size_t)n);
    if (buf_ok(said) && said->len > CHILD_SAID_MAX) {
        memmove(said->p, said->p + said->len - CHILD_SAID_MAX, CHILD_SAID_MAX);
        said->len = CHILD_SAID_MAX;
    }
    return true;
}

/* Wait until the process @pid ends, or has to. What it prints is read from @out; -1: it is not. */
static int child_await(const struct child *c,
                       pid_t pid,
                       int out,
                       unsigned limit_s,
                       struct buf *said,
                       int *status)
{
    enum { EXIT, SIGNAL, OUTPUT, TICK_MS = 1000, DRAIN = 64 };
    sigset_t set;
    child_endings(&set);
    const uint64_t end_ms = clock_mono_ms() + (uint64_t)limit_s * 1000;
    struct pollfd fds[] = {[EXIT] = {(int)syscall(SYS_pidfd_open, pid, 0), POLLIN, 0},
                           [SIGNAL] = {signalfd(-1, &set, SFD_CLOEXEC), POLLIN, 0},
                           [OUTPUT] = {out, POLLIN, 0}};
    /* Without a pidfd, which old systems lack, the end is seen a little later. */
    const int tick_ms = fds[EXIT].fd < 0 ? TICK_MS / 50 : TICK_MS;
    bool late = false;
    while (waitpid(pid, status, WNOHANG) == 0) {
        if (late || clock_mono_ms() >= end_ms || fds[SIGNAL].revents != 0) {
            late = true;
            (void)kill(c->group ? -pid : pid, SIGKILL); /* it may have ended by itself */
        }
        (void)poll(fds, 3, late ? 1 : tick_ms); /* whatever woke us is looked at */
        if (fds[OUTPUT].revents != 0 && !child_hear(out, said)) {
            fds[OUTPUT].fd = -1; /* it has closed it */
        }
    }
    for (int i = 0; fds[OUTPUT].fd >= 0 && i < DRAIN && child_hear(out, said); i++) {
    }
    for (int i = EXIT; i <= SIGNAL; i++) {
        if (fds[i].fd >= 0) {
            (void)close(fds[i].fd); /* only waited for */
        }
    }
    return late ? E_TIMEOUT : 0;
}

int child_run(const struct child *asked, unsigned limit_s, struct buf *said, struct errmsg *e)
{
    struct child c = *asked;
    char how[64];
    int ends[2] = {-1, -1};
    int status = 0;
    pid_t pid;
    sigset_t before;
    if (said != NULL) {
        buf_reset(said);
        if (pipe2(ends, O_CLOEXEC) != 0) {
            return err_set(e, err_from_errno(errno), "%s", strerror(errno));
        }
        (void)fcntl(ends[0], F_SETFL, O_NONBLOCK); /* a pipe has that */
        c.output = ends[1];
    }
    c.group = isatty(STDIN_FILENO) == 0;
    child_signals_hold(&before);
    int rc = child_start(&c, &pid, e);
    if (ends[1] >= 0) {
        (void)close(ends[1]); /* the child has its own */
    }
    if (rc == 0) {
        rc = child_await(&c, pid, ends[0], limit_s, said, &status);
        child_result(status, how);
        rc = rc != 0          ? err_set(e, rc, "timed out after %us", limit_s)
             : how[0] != '\0' ? err_set(e, E_INVAL, "%s", how)
                              : 0;
    }
    if (ends[0] >= 0) {
        (void)close(ends[0]); /* only read from */
    }
    child_reap_orphans();
    child_signals_let(&before);
    return rc;
}

void child_result(int status, char text[64])
{
    text[0] = '\0';
    if (WIFSIGNALED(status)) {
        (void)snprintf(text, 64, "signal: %s", strsignal(WTERMSIG(status))); /* they are short */
        text[8] = (char)tolower((unsigned char)text[8]);
    } else if (WEXITSTATUS(status) != 0) {
        (void)snprintf(text, 64, "exit status %d", WEXITSTATUS(status)); /* fits */
    }
}
