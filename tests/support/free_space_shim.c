/* Preloaded by test_capacity.py. While the file $SHIM_DISK_LOW exists, statvfs() reports 50 MiB of
 * free space. */
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

int statvfs(const char *restrict file, struct statvfs *restrict buf)
{
    int (*next)(const char *, struct statvfs *) = NULL;
    *(void **)&next = dlsym(RTLD_NEXT, "statvfs");
    const char *marker = getenv("SHIM_DISK_LOW");
    const int rc = next(file, buf);
    if (rc == 0 && marker != NULL && access(marker, F_OK) == 0) {
        buf->f_bavail = (50UL << 20) / buf->f_frsize;
    }
    return rc;
}
