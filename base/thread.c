#include "base/thread.h"

#include <errno.h>
#include <signal.h>
#include <time.h>

bool thread_start(pthread_t *t, const char *name, void *(*run)(void *), void *arg)
{
    /* A blocked fault would end the process without the report of a debugger or sanitizer. */
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL};
    sigset_t blocked;
    sigset_t before;
    (void)sigfillset(&blocked); /* the signal functions cannot fail for these arguments */
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        (void)sigdelset(&blocked, faults[i]);
    }
    (void)pthread_sigmask(SIG_SETMASK, &blocked, &before); /* the thread inherits the mask */
    const int rc = pthread_create(t, NULL, run, arg);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc != 0) {
        errno = rc;
    } else if (name != NULL) {
        (void)pthread_setname_np(*t, name); /* only for display */
    }
    return rc == 0;
}

bool thread_cond_init(pthread_cond_t *c)
{
    pthread_condattr_t a;
    if (pthread_condattr_init(&a) != 0) {
        return false;
    }
    bool ok = pthread_condattr_setclock(&a, CLOCK_MONOTONIC) == 0 && pthread_cond_init(c, &a) == 0;
    (void)pthread_condattr_destroy(&a); /* always succeeds */
    return ok;
}

bool thread_wait(pthread_cond_t *c, pthread_mutex_t *m, uint64_t until_ms)
{
    const struct timespec t = {.tv_sec = (time_t)(until_ms / 1000),
                               .tv_nsec = (long)(until_ms % 1000) * 1000000};
    return pthread_cond_timedwait(c, m, &t) != ETIMEDOUT;
}
