/* One datagram; a failure is logged only, since the service goes on without its manager. */
#include "agent/notify.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "base/log/log.h"
#include "base/thread.h"

void notify(const char *state)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    size_t n = path == NULL ? 0 : strlen(path);
    if (n == 0 || n >= sizeof to.sun_path) {
        return;
    }
    memcpy(to.sun_path, path, n);
    if (path[0] == '@') {
        to.sun_path[0] = '\0'; /* abstract name */
    }
    socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || sendto(fd, state, strlen(state), MSG_NOSIGNAL, (struct sockaddr *)&to, len) < 0) {
        log_warn("agent", "Cannot notify the service manager: error=%s", strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd); /* a datagram socket keeps nothing back */
    }
}

/* ---- extending the start timeout ---- */

enum { EXTEND_FIRST_S = 1, EXTEND_EVERY_S = 5, EXTEND_TOTAL_S = 3600 };

static struct {
    pthread_t thread;
    sem_t thread_runs;
    sem_t started;
    bool running;
} extender;

static void *extend_timeout(void *arg)
{
    struct timespec due;
    (void)sem_post(&extender.thread_runs);      /* cannot fail */
    (void)clock_gettime(CLOCK_MONOTONIC, &due); /* cannot fail for this clock */
    const time_t end = due.tv_sec + EXTEND_TOTAL_S;
    due.tv_sec += EXTEND_FIRST_S;
    while (due.tv_sec < end && sem_clockwait(&extender.started, CLOCK_MONOTONIC, &due) != 0) {
        notify("EXTEND_TIMEOUT_USEC=60000000");
        due.tv_sec += EXTEND_EVERY_S;
    }
    return arg;
}

void notify_start_begin(void)
{
    if (getenv("NOTIFY_SOCKET") == NULL) {
        return;
    }
    (void)sem_init(&extender.started, 0, 0); /* cannot fail for these arguments */
    (void)sem_init(&extender.thread_runs, 0, 0);
    extender.running = thread_start(&extender.thread, NULL, extend_timeout, NULL);
    if (!extender.running) {
        log_warn("agent", "Cannot extend the start timeout: error=\"%s\"", strerror(errno));
        return;
    }
    /* A starting thread can hold an allocator lock, which isolate_run() must not copy. */
    (void)TEMP_FAILURE_RETRY(sem_wait(&extender.thread_runs));
}

void notify_start_end(void)
{
    if (extender.running) {
        (void)sem_post(&extender.started); /* neither call can fail */
        (void)pthread_join(extender.thread, NULL);
        extender.running = false;
    }
}
