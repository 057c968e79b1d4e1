/* Runs a function in a child process, so that a crash in it does not end the caller. */
#ifndef BASE_ISOLATE_H_
#define BASE_ISOLATE_H_

#include "base/err.h"

struct isolated {
    int (*run)(void *arg, struct errmsg *e); /* its changes to memory are lost */
    void *arg;
    const char *area;    /* of the log line that is written every 5 s while it runs */
    const char *waiting; /* the text of that line */
};

/* Returns the result and the message of task->run. Returns E_CORRUPT if the child crashed or
 * exited early, and E_NOMEM if it was killed, which is how the kernel ends a process when memory
 * runs out. Where no process can be started, the function runs in the calling process.
 *
 * The function must not need a lock that another thread may hold, so call this during startup. */
int isolate_run(const struct isolated *task, struct errmsg *e);

#endif
