/* A thread that writes to another process, and may therefore block for ever. The command does not
 * depend on its end. */
#ifndef CLI_RUN_RUN_THREAD_H_
#define CLI_RUN_RUN_THREAD_H_

#include <pthread.h>
#include <stdbool.h>

#include "base/err.h"

/* It needs static storage, because the thread can outlive any function. */
struct run_thread {
    /* private */
    void (*run)(void);
    pthread_t id;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool is_started;
    bool has_returned;
};

/* Starts a thread that calls @run. */
int run_thread_start(struct run_thread *thread,
                     const char *name,
                     void (*run)(void),
                     struct errmsg *e);

/* Waits up to a second for the thread, if it was started, and otherwise abandons it. */
void run_thread_finish(struct run_thread *thread);

#endif
