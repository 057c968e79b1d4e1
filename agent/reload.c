/* A reload is asked for by a signal to ourselves, which the main thread takes in sigwait(). Signals
 * that come together are one; so askers are numbered, and a reload counts for all that had asked
 * when it began. */
#include "agent/reload.h"

#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>
#include <unistd.h>

static struct {
    pthread_mutex_t lock;
    pthread_cond_t ended;
    uint64_t asked; /* the number of the newest asker */
    uint64_t taken; /* ... when the reload under way began */
    uint64_t done;  /* ... when the last one that ended began */
    bool closed;
    int rc; /* of the last one that ended */
    struct errmsg said;
} reloads = {.lock = PTHREAD_MUTEX_INITIALIZER, .ended = PTHREAD_COND_INITIALIZER};

int reload_ask(struct errmsg *e)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_MONOTONIC, &until); /* cannot fail for this clock */
    until.tv_sec += RELOAD_WAIT_S;
    (void)pthread_mutex_lock(&reloads.lock);
    const uint64_t mine = ++reloads.asked;
    (void)kill(getpid(), SIGHUP); /* our own process: cannot fail */
    int timed_out = 0;
    while (reloads.done < mine && !reloads.closed && timed_out == 0) {
        timed_out = pthread_cond_clockwait(&reloads.ended, &reloads.lock, CLOCK_MONOTONIC, &until);
    }
    int rc = 0;
    if (reloads.done < mine) {
        rc = reloads.closed ? err_set(e, E_CANCELED, "the agent is shutting down")
                            : err_set(e, E_TIMEOUT, "the configuration is still being reloaded");
    } else {
        rc = err_set(e, reloads.rc, "%s", reloads.said.text);
    }
    (void)pthread_mutex_unlock(&reloads.lock);
    return rc;
}

void reload_begin(void)
{
    (void)pthread_mutex_lock(&reloads.lock);
    reloads.taken = reloads.asked;
    (void)pthread_mutex_unlock(&reloads.lock);
}

void reload_end(int rc, const struct errmsg *e)
{
    (void)pthread_mutex_lock(&reloads.lock);
    reloads.done = reloads.taken;
    reloads.rc = rc;
    reloads.said = *e;
    (void)pthread_cond_broadcast(&reloads.ended);
    (void)pthread_mutex_unlock(&reloads.lock);
}

void reload_close(void)
{
    (void)pthread_mutex_lock(&reloads.lock);
    reloads.closed = true;
    (void)pthread_cond_broadcast(&reloads.ended);
    (void)pthread_mutex_unlock(&reloads.lock);
}
