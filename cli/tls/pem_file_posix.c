/* durable_replace() resolves the path again for each step, so it cannot be used here. */
#include "cli/tls/pem_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/text/text_file.h"

enum { PEM_FILE_MAX = 64 << 20 };

static void pem_file_free(void *pointer)
{
    struct pem_file *file = pointer;
    if (file->fd >= 0) {
        (void)close(file->fd); /* only read from */
    }
    if (file->directory_fd >= 0) {
        (void)close(file->directory_fd);
    }
    free(file);
}

static const char *pem_file_name(const struct pem_file *file)
{
    return strrchr(file->path, '/') + 1;
}

static bool pem_file_is_regular(const struct stat *status)
{
    errno = S_ISREG(status->st_mode) ? EFBIG : EINVAL;
    return S_ISREG(status->st_mode) && status->st_size <= PEM_FILE_MAX;
}

/* The first check avoids opening a device, and the second one covers an exchanged file. */
static bool pem_file_open(struct cli_call *call, struct pem_file *file, const char *path)
{
    char resolved[PATH_MAX];
    if (realpath(path, resolved) == NULL) {
        return false;
    }
    file->path = cli_sprintf(call, "%s", resolved);
    file->directory_fd = open(dirname(resolved), O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (file->directory_fd < 0 || stat(file->path, &file->status) != 0 ||
        !pem_file_is_regular(&file->status)) {
        return false;
    }
    file->fd = openat(file->directory_fd, pem_file_name(file),
                      O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    return file->fd >= 0 && fstat(file->fd, &file->status) == 0 &&
           pem_file_is_regular(&file->status);
}

struct pem_file *pem_file_read(struct cli_call *call, const char *path, struct errmsg *e)
{
    struct pem_file *file = cli_alloc(call, sizeof *file, pem_file_free);
    file->fd = file->directory_fd = -1;
    struct buf *content = cli_buf(call);
    if (!pem_file_open(call, file, path) ||
        file_read_fd(file->fd, PEM_FILE_MAX, content, NULL) != 0) {
        const int cause = errno;
        (void)err_set(e, E_IO, "cannot read %s: %s", path,
                      cause == EINVAL ? "it is not a regular file" : strerror(cause));
        errno = cause;
        return NULL;
    }
    if (text_file_decode(content, FILE_KEEP_INVALID_UTF8, e) != 0) {
        err_prefix(e, "cannot read %s as PEM", path);
        errno = EILSEQ;
        return NULL;
    }
    file->text = buf_slice(content);
    return file;
}

static bool pem_file_copy_attribute(int from, int to, const char *name)
{
    static char value[XATTR_SIZE_MAX];
    const ssize_t size = fgetxattr(from, name, value, sizeof value);
    if (size >= 0) {
        return fsetxattr(to, name, value, (size_t)size, 0) == 0;
    }
    /* The new file may have inherited the attribute from its directory. */
    return errno == ENOTSUP || (errno == ENODATA && (fremovexattr(to, name) == 0 ||
                                                     errno == ENODATA || errno == ENOTSUP));
}

static bool pem_file_fill(int fd, const struct pem_file *old, struct slice text)
{
    /* A policy can forbid this. The file then has the label that the policy chose. */
    (void)pem_file_copy_attribute(old->fd, fd, "security.selinux");
    if (fchown(fd, old->status.st_uid, old->status.st_gid) != 0 ||
        !pem_file_copy_attribute(old->fd, fd, "system.posix_acl_access") ||
        fchmod(fd, old->status.st_mode & 0777) != 0) {
        return false;
    }
    while (text.len > 0) {
        const ssize_t n = write(fd, text.p, text.len);
        if (n < 0) {
            return false;
        }
        text = slice_from(text, (size_t)n);
    }
    return fsync(fd) == 0;
}

static int pem_file_sync_directory(const struct pem_file *file)
{
    const int fd = openat(file->directory_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return -1;
    }
    const int cause = fsync(fd) == 0 || errno == EINVAL ? 0 : errno;
    (void)close(fd); /* nothing was written through it */
    errno = cause;
    return cause == 0 ? 0 : -1;
}

int pem_file_replace(struct cli_call *call, const struct pem_file *file, struct slice text)
{
    const int directory = file->directory_fd;
    const char *temporary = cli_sprintf(call, ".%s.renew-tmp", pem_file_name(file));
    (void)unlinkat(directory, temporary, 0); /* from an interrupted run; O_EXCL notices a failure */
    const int fd = openat(directory, temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return -1;
    }
    const bool renamed = pem_file_fill(fd, file, text) &&
                         renameat(directory, temporary, directory, pem_file_name(file)) == 0;
    const int cause = errno;
    (void)close(fd); /* fsync() has reported any write error */
    if (renamed) {
        return pem_file_sync_directory(file);
    }
    (void)unlinkat(directory, temporary, 0); /* otherwise the next run removes it */
    errno = cause;
    return -1;
}
