#include "registry/storage/files.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/log/log.h"

int file_fail(struct errmsg *e, const char *doing, const char *path)
{
    int sys = errno;
    return err_set(e, err_from_errno(sys), "cannot %s \"%s\": %s", doing, path, strerror(sys));
}

int file_join(char out[FILE_PATH_SIZE], const char *dir, const char *name, struct errmsg *e)
{
    int n = snprintf(out, FILE_PATH_SIZE, "%s/%s", dir, name);
    return n < 0 || n >= FILE_PATH_SIZE ? err_set(e, E_TOOBIG, "path too long: \"%s\"", dir) : 0;
}

bool file_exists(const char *path)
{
    return access(path, F_OK) == 0;
}

int file_sync_dir(const char *dir, struct errmsg *e)
{
    return durable_sync_dir(dir) == 0 ? 0 : file_fail(e, "sync", dir);
}

int file_sync(const char *path, struct errmsg *e)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0) {
        return file_fail(e, "open", path);
    }
    int rc = fsync(fd) == 0 ? 0 : file_fail(e, "sync", path);
    (void)close(fd); /* synced, or failed */
    return rc;
}

static int copy_bytes(int in, int out)
{
    char block[65536];
    ssize_t n;
    while ((n = read(in, block, sizeof block)) > 0) {
        errno = ENOSPC; /* what a short write means */
        if (write(out, block, (size_t)n) != n) {
            return -1;
        }
    }
    return n == 0 ? fsync(out) : -1;
}

static int copy_file(const char *from, const char *to, struct errmsg *e)
{
    int in = open(from, O_RDONLY | O_CLOEXEC);
    if (in < 0) {
        return file_fail(e, "open", from);
    }
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int rc = out < 0 ? file_fail(e, "create", to) : 0;
    if (rc == 0 && copy_bytes(in, out) != 0) {
        rc = file_fail(e, "copy to", to);
        (void)unlink(to); /* what stays is removed at the next start */
    }
    (void)close(in);
    if (out >= 0) {
        (void)close(out); /* synced, or failed */
    }
    return rc;
}

int file_link(const char *from, const char *to, struct errmsg *e)
{
    return link(from, to) == 0 ? 0 : copy_file(from, to, e);
}

/* Returns true if @path has a birth time, which it stores in *@born, and a different mtime. */
static bool modified_apart_from_birth(const char *path, struct timespec *born)
{
    const unsigned times = STATX_BTIME | STATX_MTIME;
    struct statx st;
    if (statx(AT_FDCWD, path, 0, times, &st) != 0 || (st.stx_mask & times) != times) {
        return false;
    }
    *born = (struct timespec){.tv_sec = st.stx_btime.tv_sec, .tv_nsec = st.stx_btime.tv_nsec};
    const bool known = born->tv_sec != 0 || born->tv_nsec != 0;
    return known && (st.stx_mtime.tv_sec != born->tv_sec || st.stx_mtime.tv_nsec != born->tv_nsec);
}

static void file_mark_original(const char *path)
{
    struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}};
    if (modified_apart_from_birth(path, &times[1])) {
        (void)utimensat(AT_FDCWD, path, times, 0); /* it then passes for a copy */
    }
}

static int file_remove_entry(const char *path, const struct stat *st, int type, struct FTW *place)
{
    (void)st;
    (void)type;
    (void)place;
    return remove(path);
}

int file_remove_tree(const char *path, struct errmsg *e)
{
    enum { DESCRIPTORS_MAX = 16 };
    if (nftw(path, file_remove_entry, DESCRIPTORS_MAX, FTW_DEPTH | FTW_PHYS) != 0) {
        return errno == ENOENT && !file_exists(path) ? 0 : file_fail(e, "remove", path);
    }
    return durable_sync_parent(path) == 0 ? 0 : file_fail(e, "sync the parent of", path);
}

int file_store(const char *dir, const char *name, struct slice bytes, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    char temporary[FILE_PATH_SIZE + sizeof ".tmp"];
    const int rc = file_join(path, dir, name, e);
    if (rc != 0) {
        return rc;
    }
    struct durable_file file = {.path = path, .suffix = ".tmp"};
    if (durable_prepare(&file, bytes) != 0) {
        return file_fail(e, "write", path);
    }
    (void)snprintf(temporary, sizeof temporary, "%s%s", path, file.suffix); /* it fits */
    file_mark_original(temporary); /* before the rename, so that no crash leaves it unmarked */
    if (durable_commit(&file) == 0) {
        return 0;
    }
    if (file.renamed) { /* either may be there after a crash */
        struct errmsg why;
        (void)file_fail(&why, "sync the directory of", path);
        log_fatal("registry", "Cannot replace a file, exiting: path=%s error=\"%s\"", path,
                  why.text);
    }
    return file_fail(e, "write", path);
}

int file_load(const char *dir,
              const char *name,
              char *out,
              size_t max,
              size_t *len,
              struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    int rc = file_join(path, dir, name, e);
    int fd = rc == 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (rc != 0 || fd < 0) {
        return rc != 0 ? rc : file_fail(e, "open", path);
    }
    ssize_t n = read(fd, out, max);
    rc = n >= 0 ? 0 : file_fail(e, "read", path);
    *len = n >= 0 ? (size_t)n : 0;
    (void)close(fd); /* only read */
    return rc;
}

/* Returns 0 if the file system has no generation numbers. */
static int64_t inode_generation(const char *path)
{
    long generation = 0; /* The request is declared with a long, but file systems store an int. */
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    const bool known = ioctl(fd, FS_IOC_GETVERSION, &generation) == 0;
    (void)close(fd); /* only read */
    return known ? generation : 0;
}

int file_identify(const char *path, struct file_id *out, struct errmsg *e)
{
    struct stat st;
    struct statx more; /* statx() may omit any field, and some container runtimes forbid it. */
    if (stat(path, &st) != 0) {
        return file_fail(e, "stat", path);
    }
    *out = (struct file_id){.inode = st.st_ino};
    if (statx(AT_FDCWD, path, 0, STATX_BTIME, &more) == 0 && (more.stx_mask & STATX_BTIME) != 0) {
        out->born_ns = more.stx_btime.tv_sec * 1000000000 + more.stx_btime.tv_nsec;
    }
    if (out->born_ns == 0) {
        out->born_ns = inode_generation(path);
    }
    return 0;
}

bool file_id_differs(struct file_id a, struct file_id b)
{
    return a.inode != b.inode || (a.born_ns != 0 && b.born_ns != 0 && a.born_ns != b.born_ns);
}

bool file_is_overwritten(const char *path)
{
    struct timespec born;
    return modified_apart_from_birth(path, &born);
}
