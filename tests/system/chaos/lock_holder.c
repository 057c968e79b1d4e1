/* The program that holds a lock in the partial-fault suite.
 *
 *     lock_holder MS STOP_FILE              as the child of `rollcall lock`
 *     lock_holder MS STOP_FILE ADDRESS KEY  acquires KEY through the C library
 *
 * It runs for MS milliseconds, or until STOP_FILE exists or the library reports the lock as lost.
 * Meanwhile it prints "held NANOSECONDS" (CLOCK_MONOTONIC) ten times a second. The first and the
 * last line lie within the time that it held the lock, however late the test reads them. */
#include <err.h>
#include <rollcall.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { NS_PER_MS = 1000000, NS_PER_S = 1000000000, TICK_MS = 100, WAIT_MS = 600000 };

static int64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t); /* cannot fail for this clock */
    return ((int64_t)t.tv_sec * NS_PER_S) + t.tv_nsec;
}

/* Prints timestamps until one of the stop conditions is true. @lock may be NULL. */
static void hold(int64_t duration_ms, const char *stop_file, struct rollcall_lock *lock)
{
    const struct timespec tick = {.tv_nsec = (long)TICK_MS * NS_PER_MS};
    const int64_t end = now_ns() + (duration_ms * NS_PER_MS);
    for (int64_t now = now_ns(); now < end && access(stop_file, F_OK) != 0; now = now_ns()) {
        if (lock != NULL && !rollcall_locked(lock)) {
            return;
        }
        if (dprintf(STDOUT_FILENO, "held %lld\n", (long long)now) < 0) {
            return;
        }
        (void)nanosleep(&tick, NULL); /* a shorter sleep only prints more lines */
    }
}

int main(int argc, char **argv)
{
    if (argc != 3 && argc != 5) {
        errx(2, "usage: lock_holder MS STOP_FILE [ADDRESS KEY]");
    }
    const int64_t duration_ms = strtoll(argv[1], NULL, 10);
    if (argc == 3) {
        /* This is the worst case for `rollcall lock`: only SIGKILL stops the child. */
        (void)signal(SIGTERM, SIG_IGN);
        hold(duration_ms, argv[2], NULL);
        return 0;
    }
    const struct rollcall_options options = {.size = sizeof options, .addresses = argv[3]};
    struct rollcall *client = NULL;
    struct rollcall_lock *lock = NULL;
    struct rollcall_error e = {""};
    if (rollcall_new(&options, &client, &e) != 0 ||
        rollcall_lock(client, argv[4], NULL, WAIT_MS, NULL, NULL, &lock, &e) != 0) {
        errx(1, "%s", e.text);
    }
    hold(duration_ms, argv[2], lock);
    rollcall_unlock(lock);
    rollcall_free(client);
    return 0;
}
