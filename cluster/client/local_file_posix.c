/* The file is opened for appending at the first append after it was replaced. */
#include "cluster/client/local_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/durable.h"
#include "base/file_read.h"
#include "cluster/client/local_state.h"

#define TEMPORARY_SUFFIX ".tmp"

enum {
    ALLOCATION_STEP = 4096,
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

int local_file_read(const struct local_file *file, struct buf *out, struct errmsg *e)
{
    const int rc = file_read(file->path, LOCAL_FILE_MAX, 0, out, NULL);
    if (rc == E_TOOBIG) {
        return err_set(e, E_CORRUPT, "%s is too large", file->path);
    }
    return rc == 0 || rc == E_NOTFOUND ? rc : local_file_error(file, "read", e);
}

/* Like local_file_error(), for a step that has not changed the file. */
static int local_file_refusal(const struct local_file *file, struct errmsg *e)
{
    const bool is_full = errno == ENOSPC || errno == EDQUOT;
    const int rc = local_file_error(file, "write", e);
    return is_full ? E_FULL : rc;
}

/* Allocates disk space without changing the size. Returns false if the disk lacks it. Other errors
 * leave the file without a reserve, because not every file system supports one. */
static bool local_file_allocate(int fd, off_t from, off_t to)
{
    return TEMP_FAILURE_RETRY(fallocate(fd, FALLOC_FL_KEEP_SIZE, from, to - from)) == 0 ||
           (errno != ENOSPC && errno != EDQUOT);
}

/* Gives the temporary file @path its reserve. Otherwise it removes the file and returns false. */
static bool local_file_reserve_temporary(const char *path, size_t size)
{
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    const bool is_reserved = fd >= 0 && local_file_allocate(fd, 0, (off_t)size);
    const int error = errno;
    if (fd >= 0) {
        (void)close(fd); /* its content has been synced */
    }
    if (!is_reserved) {
        (void)unlink(path); /* the next attempt removes a leftover */
    }
    errno = error;
    return is_reserved;
}

int local_file_replace(struct local_file *file,
                       struct slice content,
                       size_t reserve,
                       struct errmsg *e)
{
    struct durable_file target = {.path = file->path, .suffix = TEMPORARY_SUFFIX};
    char temporary[sizeof file->path + sizeof TEMPORARY_SUFFIX];
    (void)snprintf(temporary, sizeof temporary, "%s" TEMPORARY_SUFFIX, file->path); /* it fits */
    if (durable_prepare(&target, content) != 0 ||
        !local_file_reserve_temporary(temporary, content.len + reserve)) {
        return local_file_refusal(file, e);
    }
    local_file_close(file);
    if (durable_commit(&target) != 0) {
        return target.renamed ? local_file_error(file, "sync the directory of", e)
                              : local_file_refusal(file, e);
    }
    return 0;
}

static int local_file_open_for_append(struct local_file *file, struct errmsg *e)
{
    struct stat status;
    if (file->fd < 0) {
        file->fd = open(file->path, O_WRONLY | O_APPEND | O_CLOEXEC);
        if (file->fd < 0 || fstat(file->fd, &status) != 0) {
            const int rc = local_file_error(file, "open", e);
            local_file_close(file);
            return rc;
        }
        file->size = status.st_size;
        file->allocated = status.st_blocks * S_BLKSIZE;
    }
    return durable_verify_path(file->fd, file->path) == 0 ? 0 : local_file_error(file, "open", e);
}

int local_file_append(struct local_file *file, struct slice bytes, size_t reserve, struct errmsg *e)
{
    const int rc = local_file_open_for_append(file, e);
    if (rc != 0) {
        return rc;
    }
    const off_t needed = file->size + (off_t)(bytes.len + reserve);
    if (needed > file->allocated) {
        const off_t rounded = needed + ALLOCATION_STEP - needed % ALLOCATION_STEP;
        if (!local_file_allocate(file->fd, file->size, rounded)) {
            return local_file_refusal(file, e);
        }
        file->allocated = rounded;
    }
    file->size += (off_t)bytes.len;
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

int64_t local_file_wall_ms(const struct local_file *file)
{
    struct stat status;
    const int64_t now_ms = clock_wall_ns() / 1000000;
    return stat(file->path, &status) == 0 && status.st_mtim.tv_sec > now_ms / 1000
               ? status.st_mtim.tv_sec * 1000
               : now_ms;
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
