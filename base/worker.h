/* A thread that repeats one function, and sleeps between the calls. */
#ifndef BASE_WORKER_H_
#define BASE_WORKER_H_

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define WORKER_UNTIL_WOKEN UINT64_MAX

/* Embed a worker in the data of its step. It holds no resource unless its thread runs. */
struct worker {
    /* Private. */
    uint64_t (*step)(struct worker *w);
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool woken;
    bool running;
    atomic_bool stopping;
};

/* @step returns the clock_mono_ms() time of its next call, or WORKER_UNTIL_WOKEN. */
void worker_init(struct worker *w, uint64_t (*step)(struct worker *w));
/* Starts the thread, which calls the step immediately. Returns 0 or E_NOMEM. */
int worker_start(struct worker *w, const char *name);
/* Requests another step now, or after the current one. Any thread may call it after worker_init(),
 * also while the worker is stopped. */
void worker_wake(struct worker *w);
/* Waits for the current step and ends the thread, if it runs. */
void worker_stop(struct worker *w);

/* Returns true once worker_stop() has been called, so that a long step can return early. */
static inline bool worker_is_stopping(const struct worker *w)
{
    return atomic_load(&w->stopping);
}

#endif
