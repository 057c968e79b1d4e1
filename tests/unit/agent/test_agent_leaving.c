/* agent/leaving.h: who asks to leave is answered when the server has left. */
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include <cmocka.h>

#include "agent/leaving.h"

static atomic_int answers;

static void *client(void *arg)
{
    leaving_ask();
    atomic_fetch_add(&answers, 1);
    leaving_answered();
    return arg;
}

/* A second TERM would end the process in the middle of the leaving. */
static void all_who_ask_are_one_signal_and_the_end_waits_for_their_answers(void **state)
{
    (void)state;
    enum { CLIENTS = 3 };
    const struct timespec none = {0, 0};
    pthread_t threads[CLIENTS];
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGTERM);
    assert_int_equal(pthread_sigmask(SIG_BLOCK, &set, NULL), 0);
    assert_false(leaving_asked());
    assert_int_equal(pthread_create(&threads[0], NULL, client, NULL), 0);
    int sig = 0;
    assert_int_equal(sigwait(&set, &sig), 0);
    assert_true(leaving_asked());
    for (int i = 1; i < CLIENTS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, client, NULL), 0);
    }
    assert_int_equal(atomic_load(&answers), 0);
    leaving_end();
    assert_true(atomic_load(&answers) >= 1);
    for (int i = 0; i < CLIENTS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_int_equal(atomic_load(&answers), CLIENTS);
    assert_int_equal(sigtimedwait(&set, NULL, &none), -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_who_ask_are_one_signal_and_the_end_waits_for_their_answers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
