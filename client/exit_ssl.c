/* Whoever holds it reads; the end of the program writes, once. What is registered for exit() runs
 * backwards, so OpenSSL's own part has to be there first. */
#include "client/exit.h"

#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "client/fork_guard.h"

enum { EXIT_WAIT_MS = 1000, EXIT_POLL_MS = 5 };

static pthread_rwlock_t held = PTHREAD_RWLOCK_INITIALIZER;
static atomic_bool over;

static void wait_for_all(void)
{
    atomic_store(&over, true);
    /* It polls, because the deadline of pthread_rwlock_timedwrlock() is on the wall clock. */
    for (int waited_ms = 0; waited_ms < EXIT_WAIT_MS; waited_ms += EXIT_POLL_MS) {
        if (pthread_rwlock_trywrlock(&held) == 0) {
            (void)pthread_rwlock_unlock(&held);
            return;
        }
        const struct timespec pause = {.tv_nsec = EXIT_POLL_MS * 1000000L};
        (void)nanosleep(&pause, NULL); /* a signal only shortens the wait */
    }
}

static void watch_exit(void)
{
    /* Without memory for either the program ends as it would without this. */
    (void)OPENSSL_init_ssl(0, NULL);
    (void)atexit(wait_for_all);
}

bool openssl_hold(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    fork_guard_enter();
    (void)pthread_once(&once, watch_exit); /* fails only for a bad argument */
    (void)pthread_rwlock_rdlock(&held);    /* fails only with too many readers */
    if (atomic_load(&over)) {
        openssl_release();
        return false;
    }
    return true;
}

void openssl_release(void)
{
    (void)pthread_rwlock_unlock(&held);
    fork_guard_leave();
}
