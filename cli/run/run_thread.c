/* A condition variable limits the wait, because pthread_timedjoin_np() uses the wall clock. */
#include "cli/run/run_thread.h"

#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"

enum { FINISH_MS = 1000 };

static void *run_thread_main(void *arg)
{
    struct run_thread *t = arg;
    t->run();
    (void)pthread_mutex_lock(&t->lock);
    t->has_returned = true;
    (void)pthread_cond_signal(&t->changed);
    (void)pthread_mutex_unlock(&t->lock);
    return NULL;
}

int run_thread_start(struct run_thread *t, const char *name, void (*run)(void), struct errmsg *e)
{
    *t = (struct run_thread){.run = run, .lock = PTHREAD_MUTEX_INITIALIZER};
    if (!thread_cond_init(&t->changed) || !thread_start(&t->id, name, run_thread_main, t)) {
        return err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(errno));
    }
    t->is_started = true;
    return 0;
}

void run_thread_finish(struct run_thread *t)
{
    if (!t->is_started) {
        return;
    }
    const uint64_t end_ms = clock_mono_ms() + FINISH_MS;
    (void)pthread_mutex_lock(&t->lock);
    while (!t->has_returned && thread_wait(&t->changed, &t->lock, end_ms)) {
        /* The wait can end early. */
    }
    const bool has_returned = t->has_returned;
    (void)pthread_mutex_unlock(&t->lock);
    (void)(has_returned ? pthread_join(t->id, NULL) : pthread_detach(t->id)); /* cannot fail */
    t->is_started = false;
}
