/* Preloaded by the storage tests. It appends each call that creates a name or syncs a file to the
 * file $SHIM_TRACE. While the file $SHIM_FAIL exists, directory syncs fail. While the file
 * $SHIM_STALL exists, syncs of the state directory block. While the file $SHIM_STALL_CHECKPOINT
 * exists, syncs of the state file block. While the file $SHIM_STALL_COMMIT exists, writes to the
 * state file block, so the store applies no log entry. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool switched_on(const char *variable)
{
    const char *path = getenv(variable);
    return path != NULL && access(path, F_OK) == 0;
}

static void trace(const char *call, const char *path, const char *other)
{
    const char *file = getenv("SHIM_TRACE");
    if (file == NULL) {
        return;
    }
    const int fd = (int)syscall(SYS_openat, AT_FDCWD, file, O_WRONLY | O_APPEND | O_CREAT, 0600);
    if (dprintf(fd, "%s\t%s\t%s\n", call, path, other) < 0 || close(fd) != 0) {
        abort();
    }
}

/* Gets the path of @fd. The caller has zeroed @path. Returns false on failure. */
static bool read_path(int fd, char path[PATH_MAX])
{
    char link[64];
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, PATH_MAX - 1) >= 0;
}

static bool is_state_file(int fd)
{
    char path[PATH_MAX] = "";
    const char *name = read_path(fd, path) ? strrchr(path, '/') : NULL;
    return name != NULL && strstr(name, ".mdb") != NULL;
}

/* Records the sync without performing it. */
static int trace_sync(int fd)
{
    char path[PATH_MAX] = "";
    struct stat st;
    if (!read_path(fd, path) || fstat(fd, &st) != 0) {
        return -1;
    }
    const char *name = strrchr(path, '/');
    while (name != NULL && strcmp(name, "/state") == 0 && switched_on("SHIM_STALL")) {
        (void)usleep(10000);
    }
    while (switched_on("SHIM_STALL_CHECKPOINT") && is_state_file(fd)) {
        (void)usleep(10000);
    }
    if (S_ISDIR(st.st_mode) && switched_on("SHIM_FAIL")) {
        errno = EIO;
        return -1;
    }
    trace("sync", path, "");
    return 0;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int fsync(int fd)
{
    return trace_sync(fd);
}

int fdatasync(int fd)
{
    return trace_sync(fd);
}

ssize_t pwrite(int fd, const void *bytes, size_t len, off_t at)
{
    while (switched_on("SHIM_STALL_COMMIT") && is_state_file(fd)) {
        (void)usleep(10000);
    }
    return syscall(SYS_pwrite64, fd, bytes, len, at);
}

int mkdir(const char *path, mode_t mode)
{
    const int rc = mkdirat(AT_FDCWD, path, mode);
    if (rc == 0) {
        trace("mkdir", path, "");
    }
    return rc;
}

int rename(const char *from, const char *to)
{
    const int rc = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (rc == 0) {
        trace("rename", to, from);
    }
    return rc;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
