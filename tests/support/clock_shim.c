/* A preloaded library that shifts two clocks by the seconds in the file SHIM_CLOCKS: first the wall
 * clock, then CLOCK_BOOTTIME. A jump of the second is how a process observes a suspension. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *offsets_s;

__attribute__((constructor)) static void map_offsets(void)
{
    const char *path = getenv("SHIM_CLOCKS");
    const int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = mmap(NULL, 2 * sizeof *offsets_s, PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        abort();
    }
    offsets_s = mapped;
    (void)close(fd); /* the mapping remains */
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock, now);
    if (rc == 0 && offsets_s != NULL && (clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME)) {
        now->tv_sec += offsets_s[clock == CLOCK_BOOTTIME];
    }
    return rc;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
time_t time(time_t *out)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_REALTIME, &now); /* cannot fail for this clock */
    if (out != NULL) {
        *out = now.tv_sec;
    }
    return now.tv_sec;
}

/* The kernel's packet timestamps are not shifted, so every DNS query would look too old. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int setsockopt(int fd, int level, int name, const void *value, socklen_t size)
{
    if (level == SOL_SOCKET && name == SO_TIMESTAMPNS) {
        return 0;
    }
    return (int)syscall(SYS_setsockopt, fd, level, name, value, size);
}
