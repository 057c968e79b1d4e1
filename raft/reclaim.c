#include "raft/reclaim.h"

#include <string.h>
#include <time.h>

#include "base/err.h"
#include "base/log/log.h"

/* Sleep until there is something to do; false: it is over. */
static bool reclaim_wait(struct reclaim *r, bool *overdue)
{
    pthread_mutex_lock(&r->lock);
    while (!r->wanted && !r->stopping) {
        pthread_cond_wait(&r->more, &r->lock);
    }
    *overdue = r->overdue;
    r->wanted = false;
    r->overdue = false;
    bool more = !r->stopping;
    pthread_mutex_unlock(&r->lock);
    return more;
}

static void *reclaim_thread(void *arg)
{
    struct reclaim *r = arg;
    struct errmsg why;
    bool overdue;
    uint64_t index;
    uint64_t term;
    while (reclaim_wait(r, &overdue)) {
        if (overdue && reg_checkpoint(r->store, &index, &term, &why) != 0) {
            log_warn("raft", "Cannot write a checkpoint, the next start will be slow: error=\"%s\"",
                     why.text);
        }
        if (!overdue && reg_reclaim(r->store, &why) != 0) {
            log_warn("raft",
                     "Cannot reuse free pages, the state file will grow until the next checkpoint: "
                     "error=\"%s\"",
                     why.text);
            (void)nanosleep(&(struct timespec){.tv_sec = 1}, NULL); /* a shorter one does no harm */
        }
    }
    return NULL;
}

int reclaim_start(struct reclaim *r, struct reg *store)
{
    memset(r, 0, sizeof *r);
    r->store = store;
    (void)pthread_mutex_init(&r->lock, NULL); /* these fail only for attributes */
    (void)pthread_cond_init(&r->more, NULL);
    if (pthread_create(&r->thread, NULL, reclaim_thread, r) != 0) {
        return E_NOMEM;
    }
    (void)pthread_setname_np(r->thread, "raft-reclaim"); /* only for display */
    return 0;
}

void reclaim_stop(struct reclaim *r)
{
    pthread_mutex_lock(&r->lock);
    r->stopping = true;
    pthread_cond_signal(&r->more);
    pthread_mutex_unlock(&r->lock);
    (void)pthread_join(r->thread, NULL); /* fails only for a thread that does not exist */
    pthread_mutex_destroy(&r->lock);
    pthread_cond_destroy(&r->more);
}

void reclaim_wake(struct reclaim *r, bool overdue)
{
    pthread_mutex_lock(&r->lock);
    r->wanted = true;
    r->overdue = r->overdue || overdue;
    pthread_cond_signal(&r->more);
    pthread_mutex_unlock(&r->lock);
}
