/* Preloaded by tests of nearly full disks. While the file $SHIM_DISK_LOW exists, statvfs() reports
 * 50 MiB of free space. While the file $SHIM_DISK_FULL exists, statvfs() and fstatvfs() report
 * 1 MiB. */
#include <dlfcn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

static bool marker_exists(const char *variable)
{
    const char *marker = getenv(variable);
    return marker != NULL && access(marker, F_OK) == 0;
}

int statvfs(const char *restrict file, struct statvfs *restrict buf)
{
    int (*next)(const char *, struct statvfs *) = NULL;
    *(void **)&next = dlsym(RTLD_NEXT, "statvfs");
    const int rc = next(file, buf);
    if (rc == 0 && marker_exists("SHIM_DISK_LOW")) {
        buf->f_bavail = (50UL << 20) / buf->f_frsize;
    }
    if (rc == 0 && marker_exists("SHIM_DISK_FULL")) {
        buf->f_bavail = (1UL << 20) / buf->f_frsize;
    }
    return rc;
}

int fstatvfs(int fildes, struct statvfs *buf)
{
    int (*next)(int, struct statvfs *) = NULL;
    *(void **)&next = dlsym(RTLD_NEXT, "fstatvfs");
    const int rc = next(fildes, buf);
    if (rc == 0 && marker_exists("SHIM_DISK_FULL")) {
        buf->f_bavail = (1UL << 20) / buf->f_frsize;
    }
    return rc;
}
