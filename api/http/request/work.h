/* Runs a function on a new thread, which reports its end through a reply queue. */
#ifndef API_HTTP_REQUEST_WORK_H_
#define API_HTTP_REQUEST_WORK_H_

#include <pthread.h>

#include "registry/port.h"

struct work {
    struct reg_reply reply; /* its `done` must call work_end() */
    void (*run)(void *arg);
    void *arg;
    pthread_t thread;
};

/* Starts the thread. Returns false if the system cannot create it. */
bool work_begin(struct work *w);
/* Joins the thread, whose last action was to send the reply. */
void work_end(struct work *w);

#endif
