/* For api/ only: a piece of work on a thread of its own, whose end comes back through a queue. */
#ifndef API_HTTP_WORK_H_
#define API_HTTP_WORK_H_

#include <pthread.h>

#include "registry/port.h"

struct work {
    struct reg_reply reply; /* set before work_begin(); its done() begins with work_end() */
    void (*run)(void *arg); /* on the thread */
    void *arg;
    pthread_t thread;
};

/* False: no thread is to be had; nothing happened. */
bool work_begin(struct work *w);
/* The thread's last act was to reply: wait for its end. */
void work_end(struct work *w);

#endif
