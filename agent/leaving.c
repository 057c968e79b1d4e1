/* The first asker sends TERM to ourselves; a second TERM would end the process at once. */
#include "agent/leaving.h"

#include <pthread.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

static struct {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned asked, answered;
    bool ended;
} leaving = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static struct timespec in_seconds(int s)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_MONOTONIC, &until); /* cannot fail for this clock */
    until.tv_sec += s;
    return until;
}

void leaving_ask(void)
{
    const struct timespec until = in_seconds(LEAVING_WAIT_S);
    (void)pthread_mutex_lock(&leaving.lock);
    if (leaving.asked++ == 0) {
        (void)kill(getpid(), SIGTERM); /* our own process: cannot fail */
    }
    for (int rc = 0; !leaving.ended && rc == 0;) {
        rc = pthread_cond_clockwait(&leaving.changed, &leaving.lock, CLOCK_MONOTONIC, &until);
    }
    (void)pthread_mutex_unlock(&leaving.lock);
}

void leaving_answered(void)
{
    (void)pthread_mutex_lock(&leaving.lock);
    leaving.answered++;
    (void)pthread_cond_broadcast(&leaving.changed);
    (void)pthread_mutex_unlock(&leaving.lock);
}

bool leaving_asked(void)
{
    (void)pthread_mutex_lock(&leaving.lock);
    const bool asked = leaving.asked > 0;
    (void)pthread_mutex_unlock(&leaving.lock);
    return asked;
}

void leaving_end(void)
{
    const struct timespec until = in_seconds(LEAVING_ANSWER_S);
    (void)pthread_mutex_lock(&leaving.lock);
    leaving.ended = true;
    (void)pthread_cond_broadcast(&leaving.changed);
    for (int rc = 0; leaving.answered < leaving.asked && rc == 0;) {
        rc = pthread_cond_clockwait(&leaving.changed, &leaving.lock, CLOCK_MONOTONIC, &until);
    }
    (void)pthread_mutex_unlock(&leaving.lock);
}
