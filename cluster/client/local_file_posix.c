/* The file is opened for appending at the first append after it was replaced. */
#include "cluster/client/local_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/durable.h"
#include "cluster/client/local_state.h"

enum {
    READ_SIZE = 16 * 1024,
    CLOCK_STEP_MAX_MS = 60000 /* after a larger step backward, the age of the file is unknown */
};

static int local_file_error(const struct local_file *file, const char *verb, struct errmsg *e)
{
    const int error = errno;
    return err_set(e, err_from_errno(error), "cannot %s %s: %s", verb, file->path, strerror(error));
}

int local_file_init(struct local_file *file, const char *data_dir, struct errmsg *e)
{
    file->fd = -1;
    const int length = snprintf(file->path, sizeof file->path, "%s/local-state.bin", data_dir);
    if (length < 0 || (size_t)length >= sizeof file->path) {
        return err_set(e, E_TOOBIG, "data_dir is too long; use a shorter path");
    }
    return 0;
}

void local_file_close(struct local_file *file)
{
    if (file->fd >= 0) {
        (void)close(file->fd); /* all bytes that matter have been synced */
        file->fd = -1;
    }
}

static int local_file_read_all(const struct local_file *file,
                               int fd,
                               struct buf *out,
                               struct errmsg *e)
{
    while (out->len <= LOCAL_FILE_MAX) {
        char *room = buf_reserve(out, READ_SIZE);
        if (room == NULL) {
            return err_set(e, E_NOMEM, "cannot read %s: %s", file->path, err_text(E_NOMEM));
        }
        const ssize_t got = read(fd, room, READ_SIZE);
        if (got == 0) {
            return 0;
        }
        if (got < 0 && errno != EINTR) {
            return local_file_error(file, "read", e);
        }
        out->len += got > 0 ? (size_t)got : 0;
    }
    return err_set(e, E_CORRUPT, "%s is too large", file->path);
}

int local_file_read(const struct local_file *file, struct buf *out, struct errmsg *e)
{
    const int fd = open(file->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT ? E_NOTFOUND : local_file_error(file, "open", e);
    }
    const int rc = local_file_read_all(file, fd, out, e);
    (void)close(fd); /* it was only read */
    return rc;
}

int local_file_replace(struct local_file *file, struct slice content, struct errmsg *e)
{
    local_file_close(file);
    return durable_replace(&(struct durable_file){.path = file->path}, content, e);
}

int local_file_append(struct local_file *file, struct slice bytes, struct errmsg *e)
{
    if (file->fd < 0) {
        file->fd = open(file->path, O_WRONLY | O_APPEND | O_CLOEXEC);
    }
    if (file->fd < 0 || durable_verify_path(file->fd, file->path) != 0) {
        return local_file_error(file, "open", e);
    }
    while (bytes.len > 0) {
        const ssize_t written = write(file->fd, bytes.p, bytes.len);
        if (written < 0 && errno != EINTR) {
            return local_file_error(file, "write", e);
        }
        bytes = slice_from(bytes, written > 0 ? (size_t)written : 0);
    }
    return 0;
}

int local_file_sync(struct local_file *file, struct errmsg *e)
{
    return fdatasync(file->fd) == 0 ? 0 : local_file_error(file, "sync", e);
}

void local_file_touch(const struct local_file *file)
{
    (void)utimensat(AT_FDCWD, file->path, NULL, 0); /* at worst, a restart discards the statuses */
}

uint64_t local_file_age_ms(const struct local_file *file)
{
    struct stat status;
    if (stat(file->path, &status) != 0) {
        return UINT64_MAX;
    }
    const int64_t age_ms =
        (clock_wall_ns() - status.st_mtim.tv_nsec) / 1000000 - status.st_mtim.tv_sec * 1000;
    if (age_ms < -CLOCK_STEP_MAX_MS) {
        return UINT64_MAX;
    }
    return age_ms > 0 ? (uint64_t)age_ms : 0;
}

struct slice local_file_boot_id(char room[LOCAL_BOOT_ID_MAX])
{
    const int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return slice_of(NULL, 0);
    }
    const ssize_t got = read(fd, room, LOCAL_BOOT_ID_MAX);
    (void)close(fd); /* it was only read */
    return slice_of(room, got > 0 ? (size_t)got : 0);
}
