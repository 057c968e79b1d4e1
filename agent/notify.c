/* One datagram; a failure is logged only, since the service goes on without its manager. */
#include "agent/notify.h"

#include <errno.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/worker.h"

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

enum { EXTEND_FIRST_MS = 1000, EXTEND_EVERY_MS = 5000, EXTEND_TOTAL_MS = 3600 * 1000 };

static struct {
    struct worker worker;
    sem_t thread_runs;
    uint64_t end_ms; /* 0 before the first step */
} extender;

static uint64_t extend_timeout(struct worker *worker)
{
    (void)worker;
    const uint64_t now_ms = clock_mono_ms();
    if (extender.end_ms == 0) {
        extender.end_ms = now_ms + EXTEND_TOTAL_MS;
        (void)sem_post(&extender.thread_runs); /* cannot fail */
        return now_ms + EXTEND_FIRST_MS;
    }
    notify("EXTEND_TIMEOUT_USEC=60000000");
    const uint64_t due_ms = now_ms + EXTEND_EVERY_MS;
    return due_ms < extender.end_ms ? due_ms : WORKER_UNTIL_WOKEN;
}

void notify_start_begin(void)
{
    if (getenv("NOTIFY_SOCKET") == NULL) {
        return;
    }
    (void)sem_init(&extender.thread_runs, 0, 0); /* cannot fail for these arguments */
    extender.end_ms = 0;
    worker_init(&extender.worker, extend_timeout);
    if (worker_start(&extender.worker, NULL) != 0) {
        log_warn("agent", "Cannot extend the start timeout: error=\"%s\"", strerror(errno));
        return;
    }
    /* A starting thread can hold an allocator lock, which isolate_run() must not copy. */
    (void)TEMP_FAILURE_RETRY(sem_wait(&extender.thread_runs));
}

void notify_start_end(void)
{
    worker_stop(&extender.worker);
}
