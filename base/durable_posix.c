#include "base/durable.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* Copies the directory part of @path to @out. */
static int parent_directory(const char *path, char out[PATH_MAX])
{
    size_t end = strlen(path);
    if (end >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return -1;
    }
    while (end > 1 && path[end - 1] == '/') {
        end--;
    }
    while (end > 0 && path[end - 1] != '/') {
        end--;
    }
    while (end > 1 && path[end - 1] == '/') {
        end--;
    }
    (void)snprintf(out, PATH_MAX, "%.*s", end == 0 ? 1 : (int)end, end == 0 ? "." : path);
    return 0;
}

/* Opens @path for reading and calls @sync on it. */
static int sync_by_name(const char *path, int flags, int (*sync)(int fd))
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | flags);
    if (fd < 0) {
        return -1;
    }
    const int rc = sync(fd);
    const int sys = errno;
    (void)close(fd); /* Nothing was written through it. */
    errno = sys;
    return rc;
}

static int fsync_directory(int fd)
{
    return fsync(fd) == 0 || errno == EINVAL ? 0 : -1;
}

int durable_sync_dir(const char *path)
{
    return sync_by_name(path, O_DIRECTORY, fsync_directory);
}

int durable_sync_parent(const char *path)
{
    char parent[PATH_MAX];
    if (parent_directory(path, parent) != 0) {
        return -1;
    }
    if (durable_sync_dir(parent) == 0) {
        return 0;
    }
    /* A directory that is writable but not readable cannot be opened. Sync its file system. */
    return errno == EACCES ? sync_by_name(path, 0, syncfs) : -1;
}

int durable_sync_file(int fd, const char *path)
{
    struct stat st;
    if (fstat(fd, &st) != 0) {
        return -1;
    }
    if (!S_ISREG(st.st_mode)) {
        return 0;
    }
    return fsync(fd) == 0 ? durable_sync_parent(path) : -1;
}

/* Fills only st_dev and st_ino. Since Linux 6.13, a query of a file's times makes its next write
 * update the inode, which slows the following sync. Some sandboxes forbid statx(). */
static int identify_file(int fd, const char *path, struct stat *out)
{
    struct statx found;
    if (statx(fd, path, AT_EMPTY_PATH, STATX_INO, &found) != 0) {
        return fstatat(fd, path, out, AT_EMPTY_PATH);
    }
    out->st_dev = makedev(found.stx_dev_major, found.stx_dev_minor);
    out->st_ino = found.stx_ino;
    return 0;
}

int durable_verify_path(int fd, const char *path)
{
    struct stat opened;
    struct stat named;
    if (identify_file(fd, "", &opened) != 0 || identify_file(AT_FDCWD, path, &named) != 0) {
        return -1;
    }
    if (opened.st_dev != named.st_dev || opened.st_ino != named.st_ino) {
        errno = ESTALE;
        return -1;
    }
    return 0;
}

int durable_mkdir(const char *path, mode_t mode)
{
    if (mkdir(path, mode) != 0) {
        return errno == EEXIST ? 0 : -1;
    }
    if (durable_sync_parent(path) == 0) {
        return 0;
    }
    const int sys = errno;
    (void)rmdir(path); /* Otherwise the next call would find it and skip the sync. */
    errno = sys;
    return -1;
}

int durable_writeback(int fd, uint64_t at, uint64_t size, unsigned flags)
{
    if (sync_file_range(fd, (off_t)at, (off_t)size, flags) == 0) {
        return 0;
    }
    const bool unsupported = errno == ENOSYS || errno == EINVAL || errno == ESPIPE ||
                             errno == EOPNOTSUPP || errno == EPERM;
    return unsupported ? 0 : -1;
}

/* ---- replacing a file ---- */

static int open_cloexec(const char *path, int flags, mode_t mode)
{
    return open(path, flags | O_CLOEXEC, mode);
}

static const struct durable_calls real_calls = {
    .open = open_cloexec,
    .pwritev = pwritev,
    .sync = fsync,
    .close = close,
    .rename = rename,
    .unlink = unlink,
    .sync_dir = durable_sync_dir,
};

/* A leftover of an earlier attempt is removed, not reused: its mode may be too permissive. */
static int create_temporary(const struct durable_calls *calls, const char *path, mode_t mode)
{
    const int flags = O_WRONLY | O_CREAT | O_EXCL;
    const int fd = calls->open(path, flags, mode);
    if (fd >= 0 || errno != EEXIST) {
        return fd;
    }
    return calls->unlink(path) == 0 ? calls->open(path, flags, mode) : -1;
}

/* Only root can give a file to another user. Other users keep the file as their own, and give it
 * to the previous group if they can. */
static int copy_access(int fd, const struct durable_file *file)
{
    const struct stat *from = file->access;
    if (fchown(fd, from->st_uid, from->st_gid) != 0) {
        const bool has_group = fchown(fd, (uid_t)-1, from->st_gid) == 0;
        const bool readable = has_group || (from->st_mode & S_IROTH) != 0;
        if (file->must_stay_readable ? !readable : geteuid() == 0) {
            errno = EPERM;
            return -1;
        }
    }
    return fchmod(fd, from->st_mode & 07777);
}

static int write_and_sync(const struct durable_calls *calls, int fd, struct slice content)
{
    for (size_t done = 0; done < content.len;) {
        struct iovec rest = {.iov_len = content.len - done};
        const char *from = content.p + done;
        memcpy(&rest.iov_base, &from, sizeof from); /* iov_base is not const, but only read. */
        const ssize_t n = calls->pwritev(fd, &rest, 1, (off_t)done);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            errno = n == 0 ? ENOSPC : errno;
            return -1;
        }
        done += (size_t)n;
    }
    return calls->sync(fd);
}

static const struct durable_calls *calls_of(const struct durable_file *file)
{
    return file->calls != NULL ? file->calls : &real_calls;
}

static int temporary_name(const struct durable_file *file, char name[PATH_MAX])
{
    const char *suffix = file->suffix != NULL ? file->suffix : ".tmp";
    if (snprintf(name, PATH_MAX, "%s%s", file->path, suffix) >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return -1;
    }
    return 0;
}

/* Remove the temporary file after an error, and return -1 with that error in errno. */
static int discard_temporary(const struct durable_calls *calls, const char *name)
{
    const int sys = errno;
    (void)calls->unlink(name); /* The next attempt removes a leftover. */
    errno = sys;
    return -1;
}

static int write_temporary(const struct durable_file *file, const char *name, struct slice content)
{
    const struct durable_calls *calls = calls_of(file);
    const bool is_private = file->access != NULL || file->mode == 0;
    const int fd = create_temporary(calls, name, is_private ? 0600 : file->mode);
    if (fd < 0) {
        return -1;
    }
    if ((file->access == NULL || copy_access(fd, file) == 0) &&
        write_and_sync(calls, fd, content) == 0) {
        return calls->close(fd);
    }
    const int sys = errno;
    (void)calls->close(fd); /* The first error is reported. */
    errno = sys;
    return -1;
}

int durable_prepare(const struct durable_file *file, struct slice content)
{
    char name[PATH_MAX];
    if (temporary_name(file, name) != 0) {
        return -1;
    }
    return write_temporary(file, name, content) == 0 ? 0 : discard_temporary(calls_of(file), name);
}

int durable_commit(struct durable_file *file)
{
    const struct durable_calls *calls = calls_of(file);
    char name[PATH_MAX];
    char parent[PATH_MAX];
    file->renamed = false;
    if (temporary_name(file, name) != 0 || parent_directory(file->path, parent) != 0) {
        return -1;
    }
    if (calls->rename(name, file->path) != 0) {
        return discard_temporary(calls, name);
    }
    file->renamed = true;
    return calls->sync_dir(parent);
}

static int replace_error(struct errmsg *e, const char *action, const char *path)
{
    const int sys = errno;
    return err_set(e, err_from_errno(sys), "cannot %s \"%s\": %s", action, path, strerror(sys));
}

int durable_replace(struct durable_file *file, struct slice content, struct errmsg *e)
{
    char name[PATH_MAX];
    file->renamed = false;
    if (temporary_name(file, name) != 0) {
        return err_set(e, E_TOOBIG, "path too long: \"%s\"", file->path);
    }
    if (durable_prepare(file, content) == 0 && durable_commit(file) == 0) {
        return 0;
    }
    return replace_error(e, file->renamed ? "sync the directory of" : "write", file->path);
}
