/* Helper threads must be running before the startup continues. The LMDB self-test forks soon
 * afterwards, and its child hangs if a starting thread holds an allocator lock at that moment.
 *
 * Linker wraps produce the worst schedule: a new thread starts only when its creator waits for a
 * semaphore. If the agent changes to another way of waiting, wrap that function as well. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "agent/confine.h"
#include "agent/notify.h"
#include "tests/support/skip.h"

enum thread_state { THREAD_NOT_CREATED = 40, THREAD_STARTING, THREAD_RUNNING };

typedef void *thread_fn(void *arg);

static struct {
    thread_fn *run;
    sem_t may_start;
    atomic_int state;
} helper = {.state = THREAD_NOT_CREATED};

/* NOLINTBEGIN(clang-diagnostic-reserved-identifier) */
int __real_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *run, void *arg);
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *run, void *arg);
int __real_sem_wait(sem_t *semaphore);
int __wrap_sem_wait(sem_t *semaphore);
/* NOLINTEND(clang-diagnostic-reserved-identifier) */

static void *start_late(void *arg)
{
    (void)__real_sem_wait(&helper.may_start);
    helper.state = THREAD_RUNNING;
    return helper.run(arg);
}

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *run, void *arg)
{
    helper.run = run;
    helper.state = THREAD_STARTING;
    return __real_pthread_create(thread, attr, start_late, arg);
}

int __wrap_sem_wait(sem_t *semaphore)
{
    (void)sem_post(&helper.may_start);
    return __real_sem_wait(semaphore);
}

/* Returns the state of the helper thread when @start returns. It uses a child process, because a
 * seccomp filter cannot be removed. */
static int thread_state_after(void (*start)(void))
{
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)sem_init(&helper.may_start, 0, 0);
        start();
        _exit(helper.state);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void start_confinement(void)
{
    (void)confine(false, NULL); /* it creates no thread if it fails */
}

static void confine_waits_for_its_thread(void **state)
{
    (void)state;
    const int thread_state = thread_state_after(start_confinement);
    if (thread_state == THREAD_NOT_CREATED) {
        SKIP("seccomp notifications are unavailable");
    }
    assert_int_equal(thread_state, THREAD_RUNNING);
}

static void notify_start_begin_waits_for_its_thread(void **state)
{
    (void)state;
    /* With an empty address, the thread starts but sends nothing. */
    assert_int_equal(setenv("NOTIFY_SOCKET", "", 1), 0);
    assert_int_equal(thread_state_after(notify_start_begin), THREAD_RUNNING);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(confine_waits_for_its_thread),
        cmocka_unit_test(notify_start_begin_waits_for_its_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
