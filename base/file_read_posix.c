/* The buffer starts with the size of the file, so a regular file needs no reallocation, which would
 * leave a copy of its secrets in freed memory. One byte beyond the limit shows a larger file. */
#include "base/file_read.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

enum { UNKNOWN_SIZE = 4096 }; /* the first buffer for a pipe, or for a file in /proc */

static int file_read_fail(int cause, struct errmsg *e)
{
    const int rc = err_set(e, err_from_errno(cause), "%s", strerror(cause));
    errno = cause;
    return rc;
}

int file_read_fd(int fd, size_t max, struct buf *out, struct errmsg *e)
{
    assert(out->len == 0 && max < SIZE_MAX);
    struct stat status;
    const size_t expected =
        fstat(fd, &status) == 0 && status.st_size > 0 ? (size_t)status.st_size : UNKNOWN_SIZE;
    (void)buf_reserve(out, MIN(expected, max) + 1); /* the loop notices a failure */
    while (out->len <= max) {
        char *room = buf_reserve(out, 1);
        if (room == NULL) {
            return file_read_fail(ENOMEM, e);
        }
        const ssize_t size = read(fd, room, MIN(out->cap, max + 1) - out->len);
        if (size == 0) {
            return 0;
        }
        if (size < 0 && errno != EINTR) {
            return file_read_fail(errno, e);
        }
        out->len += size > 0 ? (size_t)size : 0;
    }
    out->len = max;
    (void)err_set(e, E_TOOBIG, "the file is larger than %zu bytes", max);
    errno = EFBIG;
    return E_TOOBIG;
}

int file_read(const char *path, size_t max, unsigned options, struct buf *out, struct errmsg *e)
{
    const int wait_flag = (options & FILE_NO_WAIT) != 0 ? O_NONBLOCK : 0;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | wait_flag);
    if (fd < 0) {
        return file_read_fail(errno, e);
    }
    const int rc = file_read_fd(fd, max, out, e);
    const int cause = errno;
    (void)close(fd); /* nothing was written */
    errno = cause;
    return rc;
}
