/* RELOAD_SIGNAL would kill a process that is not an agent. The requester therefore first reads in
 * /proc whether the process has a handler for it.
 *
 * The reply is SIGURG with the result as its value. Processes ignore that signal by default, so a
 * late reply does not harm a process that has reused the requester's ID. */
#include "base/process/reload_signal.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"

static void reload_signal_handler(int number)
{
    (void)number; /* never called, because the signal is blocked */
}

void reload_signal_announce(void)
{
    (void)signal(RELOAD_SIGNAL, reload_signal_handler); /* cannot fail for this signal */
}

void reload_signal_reply(const siginfo_t *request, enum reload_result result)
{
    if (request->si_signo == RELOAD_SIGNAL && request->si_pid > 0) {
        const union sigval value = {.sival_int = (int)result};
        (void)sigqueue(request->si_pid, SIGURG, value); /* the requester may have exited */
    }
}

/* Returns the first number of @field in the status of @pid, or 0 if it is unavailable. */
static uint64_t reload_signal_read_status(pid_t pid, const char *field, int base)
{
    char text[256];
    (void)snprintf(text, sizeof text, "/proc/%d/status", (int)pid); /* it fits */
    FILE *file = fopen(text, "re");
    if (file == NULL) {
        return 0;
    }
    uint64_t value = 0;
    while (fgets(text, sizeof text, file) != NULL) {
        if (strncmp(text, field, strlen(field)) == 0) {
            value = strtoull(text + strlen(field), NULL, base);
        }
    }
    (void)fclose(file); /* nothing was written */
    return value;
}

static int reload_signal_wait(pid_t pid,
                              const sigset_t *reply,
                              enum reload_result *result,
                              struct errmsg *e)
{
    const struct timespec interval = {.tv_nsec = 100000000};
    const uint64_t end_ms = clock_mono_ms() + (uint64_t)RELOAD_REPLY_S * 1000;
    while (clock_mono_ms() < end_ms) {
        siginfo_t info;
        if (sigtimedwait(reply, &info, &interval) > 0 && info.si_pid == pid) {
            *result = (enum reload_result)info.si_value.sival_int;
            return 0;
        }
        if (kill(pid, 0) != 0) {
            return err_set(e, E_CANCELED, "process %d has exited", (int)pid);
        }
    }
    return err_set(e, E_TIMEOUT, "process %d reported no result within %d s; see its log", (int)pid,
                   RELOAD_REPLY_S);
}

int reload_signal_request(pid_t pid, enum reload_result *result, struct errmsg *e)
{
    const uint64_t handled = reload_signal_read_status(pid, "SigCgt:", 16);
    if (((handled >> (RELOAD_SIGNAL - 1)) & 1) == 0) {
        return err_set(e, E_NOTFOUND,
                       "/proc shows no running Rollcall agent with the process ID %d; check -pid",
                       (int)pid);
    }
    sigset_t reply;
    (void)sigemptyset(&reply); /* these calls cannot fail for a valid signal */
    (void)sigaddset(&reply, SIGURG);
    (void)pthread_sigmask(SIG_BLOCK, &reply, NULL);
    /* An unprivileged agent may signal a process of root only if that has its ID as the saved ID.
     */
    const uid_t user = (uid_t)reload_signal_read_status(pid, "Uid:", 10);
    if ((geteuid() == 0 && setresuid((uid_t)-1, (uid_t)-1, user) != 0) ||
        kill(pid, RELOAD_SIGNAL) != 0) {
        return err_set(e, errno == ESRCH ? E_NOTFOUND : E_DENIED, "cannot signal process %d: %s",
                       (int)pid, strerror(errno));
    }
    return reload_signal_wait(pid, &reply, result, e);
}
