#include "base/worker.h"

#include "base/err.h"
#include "base/thread.h"

static void worker_sleep(struct worker *w, uint64_t due_ms)
{
    pthread_mutex_lock(&w->lock);
    while (!w->woken) {
        if (due_ms == WORKER_UNTIL_WOKEN) {
            pthread_cond_wait(&w->changed, &w->lock);
        } else if (!thread_wait(&w->changed, &w->lock, due_ms)) {
            break;
        }
    }
    w->woken = false;
    pthread_mutex_unlock(&w->lock);
}

static void *worker_run(void *arg)
{
    struct worker *w = arg;
    while (!worker_is_stopping(w)) {
        worker_sleep(w, w->step(w));
    }
    return NULL;
}

void worker_init(struct worker *w, uint64_t (*step)(struct worker *w))
{
    *w = (struct worker){.step = step};
    (void)pthread_mutex_init(&w->lock, NULL); /* on Linux, neither call allocates or fails */
    (void)thread_cond_init(&w->changed);
}

int worker_start(struct worker *w, const char *name)
{
    w->running = thread_start(&w->thread, name, worker_run, w);
    return w->running ? 0 : E_NOMEM;
}

void worker_wake(struct worker *w)
{
    pthread_mutex_lock(&w->lock);
    w->woken = true;
    pthread_cond_signal(&w->changed);
    pthread_mutex_unlock(&w->lock);
}

void worker_stop(struct worker *w)
{
    if (w->running) {
        atomic_store(&w->stopping, true);
        worker_wake(w);
        (void)pthread_join(w->thread, NULL); /* the thread is joinable */
        w->running = false;
    }
}
