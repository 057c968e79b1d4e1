/* The result comes through a pipe, because the exit status is lost if SIGCHLD is ignored. */
#include "base/process/isolate.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/log/log.h"

enum { REPORT_S = 5 };

struct outcome {
    int rc;
    struct errmsg message;
};
static_assert(sizeof(struct outcome) <= PIPE_BUF, "one write must deliver the outcome");

static _Noreturn void isolate_child(const struct isolated *task, pid_t parent, int pipe_fd)
{
    struct outcome outcome = {0};
    /* None of these calls can fail. A crash is an expected result and needs no report or core. */
    (void)signal(SIGSEGV, SIG_DFL);
    (void)signal(SIGBUS, SIG_DFL);
    (void)prctl(PR_SET_DUMPABLE, 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* The child holds the parent's file locks. */
    if (getppid() != parent) {
        _exit(1);
    }
    outcome.rc = task->run(task->arg, &outcome.message);
    _exit(write(pipe_fd, &outcome, sizeof outcome) == (ssize_t)sizeof outcome ? 0 : 1);
}

/* Returns false if the child ended without a result. */
static bool isolate_receive(const struct isolated *task, int pipe_fd, struct outcome *outcome)
{
    struct pollfd readable = {.fd = pipe_fd, .events = POLLIN};
    for (unsigned seconds = REPORT_S; poll(&readable, 1, REPORT_S * 1000) == 0;
         seconds += REPORT_S) {
        log_info(task->area, "%s: seconds=%u", task->waiting, seconds);
    }
    return TEMP_FAILURE_RETRY(read(pipe_fd, outcome, sizeof *outcome)) == (ssize_t)sizeof *outcome;
}

int isolate_run(const struct isolated *task, struct errmsg *e)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return task->run(task->arg, e);
    }
    const pid_t parent = getpid();
    const pid_t child = fork();
    if (child == 0) {
        isolate_child(task, parent, ends[1]);
    }
    struct outcome outcome;
    (void)close(ends[1]); /* Closing a pipe cannot lose data. */
    const bool received = child > 0 && isolate_receive(task, ends[0], &outcome);
    (void)close(ends[0]);
    if (child < 0) {
        return task->run(task->arg, e);
    }
    int status = 0;
    (void)TEMP_FAILURE_RETRY(waitpid(child, &status, 0)); /* Without a status it stays 0. */
    if (received) {
        return outcome.rc == 0 ? 0 : err_set(e, outcome.rc, "%s", outcome.message.text);
    }
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) {
        return err_set(e, E_NOMEM, "the child process was killed, probably for lack of memory");
    }
    return err_set(e, E_CORRUPT, "the child process exited without a result");
}
