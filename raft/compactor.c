#include "raft/compactor.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/log/log.h"

/* After a failure it waits longer each time, up to RETRY_MAX_S. But a full disk needs soon what can
 * be had without a new file. */
enum { LOOK_S = 1, FULL_S = 3, RETRY_S = 5, RETRY_MAX_S = 600, TELL_MS = 60 * 1000 };

/* False: it is over. */
static bool compactor_wait(struct compactor *c, unsigned seconds)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_MONOTONIC, &until); /* never fails */
    until.tv_sec += (time_t)seconds;
    pthread_mutex_lock(&c->lock);
    while (!c->stopping && pthread_cond_timedwait(&c->stop, &c->lock, &until) != ETIMEDOUT) {
    }
    bool more = !c->stopping;
    pthread_mutex_unlock(&c->lock);
    return more;
}

static void compactor_tell(const struct errmsg *why, uint64_t *next_ms)
{
    const uint64_t now_ms = clock_mono_ms();
    if (now_ms >= *next_ms) {
        log_warn("raft", "Cannot reclaim unused disk space, will retry: error=\"%s\"", why->text);
        *next_ms = now_ms + TELL_MS;
    }
}

static void *compactor_thread(void *arg)
{
    struct compactor *c = arg;
    struct errmsg why;
    unsigned retry_s = RETRY_S;
    unsigned wait_s = LOOK_S;
    uint64_t tell_ms = 0;
    while (compactor_wait(c, wait_s)) {
        int rc = reg_give_back_due(c->store) ? reg_give_back(c->store, &why) : 0;
        wait_s = LOOK_S;
        if (rc == 0) {
            retry_s = RETRY_S;
        } else if (rc != E_BUSY) {
            wait_s = rc == E_NOSPACE ? FULL_S : retry_s;
            retry_s = 2 * retry_s < RETRY_MAX_S ? 2 * retry_s : RETRY_MAX_S;
            compactor_tell(&why, &tell_ms);
        }
    }
    return NULL;
}

int compactor_start(struct compactor *c, struct reg *store)
{
    pthread_condattr_t steady;
    memset(c, 0, sizeof *c);
    c->store = store;
    /* These fail only for attributes that do not exist. */
    (void)pthread_condattr_init(&steady);
    (void)pthread_condattr_setclock(&steady, CLOCK_MONOTONIC);
    (void)pthread_mutex_init(&c->lock, NULL);
    (void)pthread_cond_init(&c->stop, &steady);
    (void)pthread_condattr_destroy(&steady);
    if (pthread_create(&c->thread, NULL, compactor_thread, c) != 0) {
        return E_NOMEM;
    }
    (void)pthread_setname_np(c->thread, "raft-compact"); /* only for display */
    return 0;
}

void compactor_stop(struct compactor *c)
{
    reg_give_back_leave(c->store);
    pthread_mutex_lock(&c->lock);
    c->stopping = true;
    pthread_cond_signal(&c->stop);
    pthread_mutex_unlock(&c->lock);
    (void)pthread_join(c->thread, NULL); /* fails only for a thread that does not exist */
    pthread_mutex_destroy(&c->lock);
    pthread_cond_destroy(&c->stop);
}
