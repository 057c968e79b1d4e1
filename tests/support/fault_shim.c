/* Preloaded into a server of the chaos tests: moves its wall clock, and stops it inside a sync.
 *
 *     CHAOS_CONTROL=FILE    i64 nanoseconds to add to the wall clock | u64 stall | u64 hold |
 *                           u64 held
 *
 * FILE is mapped, so what the test writes to it counts at once. While `stall` is not 0, the next
 * fdatasync() of a file named *.log never returns; before it stops, FILE.stalled tells "LO HI
 * PATH": the bytes of the file that were written since its last sync. If the process is killed
 * then, a power failure could have left anything in those bytes, and in no others.
 *
 * While `hold` is not 0, every fsync() and fdatasync() waits. They complete when it is 0 again.
 * The shim counts those calls in `held`. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { FDS = 4096, PATH_SIZE = 4096 };

struct control {
    _Atomic int64_t offset_ns;
    _Atomic uint64_t stall;
    _Atomic uint64_t hold;
    _Atomic uint64_t held;
};

/* What was written to a descriptor and not synced yet; one thread writes a file at a time. */
struct unsynced {
    uint64_t lo, hi;
};

static struct control nothing;
static struct control *control = &nothing;
static struct unsynced unsynced[FDS];

typedef ssize_t (*pwritev_fn)(int, const struct iovec *, int, off_t);
typedef int (*fd_fn)(int);
static pwritev_fn real_pwritev;
static fd_fn real_fdatasync;
static fd_fn real_fsync;
static fd_fn real_close;

int clock_gettime(clockid_t id, struct timespec *ts);
int gettimeofday(struct timeval *restrict tv, void *restrict tz);
time_t time(time_t *out);
ssize_t pwritev(int fd, const struct iovec *iov, int n, off_t at);
ssize_t pwritev64(int fd, const struct iovec *iov, int n, off_t at);
int fdatasync(int fd);
int fsync(int fd);
int close(int fd);

/* A pointer to data and one to a function are the same size on every system that has dlsym(). */
static void find(const char *name, void *to, size_t size)
{
    void *p = dlsym(RTLD_NEXT, name);
    memcpy(to, &p, size);
}

__attribute__((constructor)) static void begin(void)
{
    find("pwritev", &real_pwritev, sizeof real_pwritev);
    find("fdatasync", &real_fdatasync, sizeof real_fdatasync);
    find("fsync", &real_fsync, sizeof real_fsync);
    find("close", &real_close, sizeof real_close);
    const char *path = getenv("CHAOS_CONTROL");
    int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    void *p = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (p != MAP_FAILED) {
        control = p;
    }
    (void)real_close(fd);
}

/* ---- the wall clock ---- */

int clock_gettime(clockid_t id, struct timespec *ts)
{
    /* The system call, not libc's function: it is callable before begin() has run. */
    int rc = (int)syscall(SYS_clock_gettime, id, ts);
    int64_t offset = atomic_load(&control->offset_ns);
    if (rc == 0 && offset != 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) {
        int64_t ns = (int64_t)ts->tv_sec * 1000000000 + ts->tv_nsec + offset;
        ts->tv_sec = ns / 1000000000;
        ts->tv_nsec = ns % 1000000000;
    }
    return rc;
}

int gettimeofday(struct timeval *restrict tv, void *restrict tz)
{
    (void)tz; /* obsolete, and NULL in all that is written today */
    struct timespec ts;
    int rc = clock_gettime(CLOCK_REALTIME, &ts);
    tv->tv_sec = ts.tv_sec;
    tv->tv_usec = ts.tv_nsec / 1000;
    return rc;
}

time_t time(time_t *out)
{
    struct timespec ts;
    (void)clock_gettime(CLOCK_REALTIME, &ts); /* cannot fail for this clock */
    if (out != NULL) {
        *out = ts.tv_sec;
    }
    return ts.tv_sec;
}

/* ---- a sync that does not come back ---- */

ssize_t pwritev(int fd, const struct iovec *iov, int n, off_t at)
{
    ssize_t done = real_pwritev(fd, iov, n, at);
    if (done > 0 && fd >= 0 && fd < FDS) {
        struct unsynced *u = &unsynced[fd];
        uint64_t lo = (uint64_t)at, hi = lo + (uint64_t)done;
        u->lo = u->hi == 0 || lo < u->lo ? lo : u->lo;
        u->hi = hi > u->hi ? hi : u->hi;
    }
    return done;
}

ssize_t pwritev64(int fd, const struct iovec *iov, int n, off_t at)
{
    return pwritev(fd, iov, n, at);
}

/* Tell what is unsynced and stop for good, if @fd is a segment of the log. */
static void stall(int fd, const struct unsynced *u)
{
    char link[64], path[PATH_SIZE], name[PATH_SIZE], told[PATH_SIZE];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof path - 1);
    if (len < 4 || memcmp(path + len - 4, ".log", 4) != 0) {
        return;
    }
    path[len] = '\0';
    const char *base = getenv("CHAOS_CONTROL");
    if (base == NULL || strlen(base) > sizeof name - 16) {
        return;
    }
    snprintf(name, sizeof name, "%s.stalled", base);
    snprintf(told, sizeof told, "%s.new", base);
    FILE *f = fopen(told, "w");
    if (f == NULL) {
        return;
    }
    fprintf(f, "%llu %llu %s\n", (unsigned long long)u->lo, (unsigned long long)u->hi, path);
    if (fclose(f) == 0 && rename(told, name) == 0) {
        for (;;) {
            pause();
        }
    }
}

static void wait_while_held(void)
{
    const struct timespec pause = {.tv_nsec = 10000000};
    if (atomic_load(&control->hold) != 0) {
        atomic_fetch_add(&control->held, 1);
    }
    while (atomic_load(&control->hold) != 0) {
        (void)nanosleep(&pause, NULL); /* an interrupted sleep only looks earlier */
    }
}

int fsync(int fd)
{
    wait_while_held();
    return real_fsync(fd);
}

int fdatasync(int fd)
{
    wait_while_held();
    struct unsynced *u = fd >= 0 && fd < FDS ? &unsynced[fd] : NULL;
    if (u != NULL && u->hi > 0 && atomic_load(&control->stall) != 0) {
        stall(fd, u);
    }
    int rc = real_fdatasync(fd);
    if (rc == 0 && u != NULL) {
        *u = (struct unsynced){0, 0};
    }
    return rc;
}

int close(int fd)
{
    if (fd >= 0 && fd < FDS) {
        unsynced[fd] = (struct unsynced){0, 0};
    }
    if (real_close == NULL) { /* another library's constructor, before ours */
        find("close", &real_close, sizeof real_close);
    }
    return real_close(fd);
}
