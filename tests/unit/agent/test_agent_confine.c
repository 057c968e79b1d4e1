/* agent/confine: each test runs in a child, since there is no way back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "agent/confine.h"
#include "base/log/log.h"
#include "tests/support/skip.h"

enum { FINE = 40, UNSUPPORTED = 41 };

/* How the child ended that is confined and then does @act; @log: what it logged. */
static int confined(bool programs, int (*act)(void), char *log, size_t size)
{
    int ends[2];
    int status = 0;
    assert_int_equal(pipe(ends), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        struct errmsg e;
        log_setup(ends[1], LOG_LEVEL_INFO, false);
        _exit(confine(programs, &e) == 0 ? act() : UNSUPPORTED);
    }
    (void)close(ends[1]);
    size_t n = 0;
    ssize_t got;
    while (n < size - 1 && (got = read(ends[0], log + n, size - 1 - n)) > 0) {
        n += (size_t)got;
    }
    log[n] = '\0';
    (void)close(ends[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static int start_program(void)
{
    static char name[] = "/bin/true";
    char *const args[] = {name, NULL};
    (void)execve(name, args, NULL);
    return errno == EPERM ? FINE : 1;
}

static int leave_namespace(void)
{
    return unshare(CLONE_NEWNS) != 0 && errno == EPERM ? FINE : 1;
}

/* As unshare(), but of a new process; 0 is the process. */
static int begin_in_a_namespace(void)
{
    long pid = syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, NULL, NULL, NULL, NULL);
    return pid < 0 && errno == EPERM ? FINE : 1;
}

static void *nothing(void *arg)
{
    return arg;
}

static int work_on(void)
{
    pthread_t thread;
    const pid_t child = fork();
    if (child == 0) {
        _exit(0); /* another thread may have held a lock of the sanitizer during the fork */
    }
    return child > 0 && getppid() > 0 && pthread_create(&thread, NULL, nothing, NULL) == 0 &&
                   pthread_join(thread, NULL) == 0
               ? FINE
               : 1;
}

/* As libraries' threads do. */
static void *call_without_signals(void *arg)
{
    int *rc = arg;
    sigset_t all;
    sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, NULL);
    *rc = leave_namespace();
    return NULL;
}

static int block_signals(void)
{
    pthread_t thread;
    int rc = 1;
    return pthread_create(&thread, NULL, call_without_signals, &rc) == 0 &&
                   pthread_join(thread, NULL) == 0
               ? rc
               : 1;
}

/* The main thread waits for signals: none may go to a thread that confine() has started. */
static int wait_for_a_signal(void)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGHUP);
    (void)sigprocmask(SIG_BLOCK, &set, NULL);
    (void)kill(getpid(), SIGHUP);
    return sigtimedwait(&set, NULL, &(struct timespec){.tv_sec = 60}) == SIGHUP ? FINE : 1;
}

/* What libraries do without, they must find missing, not forbidden. */
static int try_what_is_new(void)
{
    bool ring = syscall(SYS_io_uring_setup, 1, NULL) < 0 && errno == ENOSYS;
    bool clone = syscall(SYS_clone3, NULL, 0) < 0 && errno == ENOSYS;
    return ring && clone ? FINE : 1;
}

static void what_is_denied_fails_and_is_named(void **state)
{
    (void)state;
    char log[1024];
    int rc = confined(false, start_program, log, sizeof log);
    if (rc == UNSUPPORTED) {
        SKIP("seccomp filters are unavailable");
    }
    assert_int_equal(rc, FINE);
    assert_non_null(strstr(log, "Blocked an unexpected system call"));
    assert_non_null(strstr(log, "call=\"execve\""));
    assert_int_equal(confined(false, leave_namespace, log, sizeof log), FINE);
    assert_non_null(strstr(log, "call=\"unshare\""));
    assert_int_equal(confined(false, begin_in_a_namespace, log, sizeof log), FINE);
    assert_non_null(strstr(log, "call=\"clone\""));
    assert_int_equal(confined(false, work_on, log, sizeof log), FINE);
    assert_string_equal(log, "");
    assert_int_equal(confined(false, wait_for_a_signal, log, sizeof log), FINE);
    assert_int_equal(confined(false, try_what_is_new, log, sizeof log), FINE);
    assert_string_equal(log, "");
}

static void no_denied_call_ends_the_process(void **state)
{
    (void)state;
    char log[1024];
    int rc = confined(false, block_signals, log, sizeof log);
    if (rc == UNSUPPORTED) {
        SKIP("seccomp filters are unavailable");
    }
    assert_int_equal(rc, FINE);
    assert_non_null(strstr(log, "call=\"unshare\""));
    assert_int_equal(confined(true, block_signals, log, sizeof log), FINE);
}

static void programs_run_where_they_are_wanted(void **state)
{
    (void)state;
    char log[1024];
    int rc = confined(true, start_program, log, sizeof log);
    if (rc == UNSUPPORTED) {
        SKIP("seccomp filters are unavailable");
    }
    assert_int_equal(rc, 0); /* true's */
    assert_int_equal(confined(true, leave_namespace, log, sizeof log), FINE);
    assert_int_equal(confined(true, begin_in_a_namespace, log, sizeof log), FINE);
    assert_int_equal(confined(true, work_on, log, sizeof log), FINE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_denied_fails_and_is_named),
        cmocka_unit_test(no_denied_call_ends_the_process),
        cmocka_unit_test(programs_run_where_they_are_wanted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
