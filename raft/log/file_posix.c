/* The POSIX side of file.h. Unsupported extras (fallocate, SEEK_DATA) fall back to less: the log
 * is then slower or found later to have no space, but not wrong. */
#include "raft/log/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/log/log.h"

static int posix_open(const char *path, int flags, mode_t mode)
{
    return open(path, flags | O_CLOEXEC, mode);
}

static int posix_allocate(int fd, off_t len)
{
    int rc = fallocate(fd, 0, 0, len);
    if (rc != 0 && errno == EOPNOTSUPP) {
        return ftruncate(fd, len);
    }
    return rc;
}

static off_t posix_size(int fd)
{
    struct stat st;
    return fstat(fd, &st) == 0 ? st.st_size : -1;
}

static off_t posix_data(int fd, off_t at)
{
    off_t found = lseek(fd, at, SEEK_DATA);
    if (found >= 0) {
        return found;
    }
    return errno == ENXIO ? posix_size(fd) : at;
}

const struct file_ops file_ops_posix = {
    .open = posix_open,
    .close = close,
    .pread = pread,
    .pwritev = pwritev,
    .fdatasync = fdatasync,
    .allocate = posix_allocate,
    .truncate = ftruncate,
    .size = posix_size,
    .data = posix_data,
    .rename = rename,
    .unlink = unlink,
    .sync_dir = durable_sync_dir,
};

void file_exit_lost(const char *path, const char *cause)
{
    log_error("raft",
              "The data directory was deleted, replaced or unmounted, exiting: path=%s "
              "error=\"%s\" hint=\"mount the directory or move it back, then start the server. If "
              "the data is lost, start with an empty directory: the server rejoins its cluster, or "
              "needs `rollcall snapshot restore` if no other server has the data\"",
              path, cause);
    _exit(EXIT_FAILURE);
}

void file_require_in_place(int fd, const char *path)
{
    /* Other errors, such as a timeout of network storage, are no evidence of a lost directory. */
    if (durable_verify_path(fd, path) != 0 &&
        (errno == ENOENT || errno == ENOTDIR || errno == ESTALE)) {
        file_exit_lost(path, errno == ESTALE ? "the path leads to another file" : strerror(errno));
    }
}

/* Drop @done bytes from the front of the parts; returns how many parts are used up. */
static int iov_advance(struct iovec *iov, int n, size_t done)
{
    int used = 0;
    while (used < n && done >= iov[used].iov_len) {
        done -= iov[used].iov_len;
        used++;
    }
    if (used < n) {
        iov[used].iov_base = (char *)iov[used].iov_base + done;
        iov[used].iov_len -= done;
    }
    return used;
}

int file_write_all(const struct file_ops *ops,
                   int fd,
                   struct iovec *iov,
                   int n,
                   uint64_t at,
                   int *sys)
{
    while (n > 0) {
        ssize_t done = ops->pwritev(fd, iov, n, (off_t)at);
        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done <= 0) { /* 0 for a non-empty write: the device takes no more */
            int code = done < 0 ? errno : ENOSPC;
            if (sys != NULL) {
                *sys = code;
            }
            return err_from_errno(code);
        }
        int used = iov_advance(iov, n, (size_t)done);
        iov += used;
        n -= used;
        at += (uint64_t)done;
    }
    return 0;
}

int file_pread(const struct file_ops *ops, int fd, void *p, size_t n, uint64_t at, size_t *got)
{
    *got = 0;
    while (*got < n) {
        ssize_t done = ops->pread(fd, (char *)p + *got, n - *got, (off_t)(at + *got));
        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done < 0) {
            return err_from_errno(errno);
        }
        if (done == 0) {
            break;
        }
        *got += (size_t)done;
    }
    return 0;
}

int file_replace(const struct file_ops *ops,
                 const char *dir,
                 const char *name,
                 const void *p,
                 size_t n,
                 struct errmsg *e)
{
    char path[4096];
    if ((size_t)snprintf(path, sizeof path, "%s/%s", dir, name) >= sizeof path) {
        return err_set(e, E_INVAL, "the path %s is too long", dir);
    }
    const struct durable_calls calls = {.open = ops->open,
                                        .pwritev = ops->pwritev,
                                        .sync = ops->fdatasync,
                                        .close = ops->close,
                                        .rename = ops->rename,
                                        .unlink = ops->unlink,
                                        .sync_dir = ops->sync_dir};
    struct durable_file file = {.path = path, .calls = &calls};
    return durable_replace(&file, slice_of(p, n), e);
}

int file_slurp(const struct file_ops *ops,
               const char *dir,
               const char *name,
               size_t max,
               char **p,
               size_t *n,
               struct errmsg *e)
{
    char path[4096];
    if ((size_t)snprintf(path, sizeof path, "%s/%s", dir, name) >= sizeof path) {
        return err_set(e, E_INVAL, "the path %s is too long", dir);
    }
    int fd = ops->open(path, O_RDONLY, 0);
    if (fd < 0) {
        int rc = errno == ENOENT ? E_NOTFOUND : err_from_errno(errno);
        return err_set(e, rc, "cannot open %s: %s", path, err_text(rc));
    }
    int rc = 0;
    off_t size = ops->size(fd);
    if (size < 0 || (uint64_t)size > max) {
        rc = size < 0 ? E_IO : E_TOOBIG;
    } else if ((*p = malloc((size_t)size + 1)) == NULL) {
        rc = E_NOMEM;
    } else if ((rc = file_pread(ops, fd, *p, (size_t)size, 0, n)) != 0) {
        free(*p);
        *p = NULL;
    }
    (void)ops->close(fd); /* read only */
    return rc == 0 ? 0 : err_set(e, rc, "cannot read %s: %s", path, err_text(rc));
}
