/* The bytes are checked on their way, not read again from the disk: that would come from memory,
 * too. While a long file grows the disk gets its pages early (sync_file_range), so that the sync at
 * the end, and those of the log meanwhile, have no gigabytes before them. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/durable.h"
#include "base/log/log.h"
#include "registry/snapshot/snapshot_file.h"

enum { FLUSH_EACH = 8 * 1024 * 1024 };
#define SUFFIX ".unverified"

struct snapshot_file {
    struct archive_reader *reader;
    int fd;
    uint64_t len;
    uint64_t flushed;
    char *path;
    char name[]; /* with SUFFIX */
};

int snapshot_file_open(struct snapshot_file **out, const char *path, struct errmsg *e)
{
    struct snapshot_file *f = calloc(1, sizeof *f + strlen(path) + sizeof SUFFIX);
    if (f == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    f->fd = -1;
    (void)sprintf(f->name, "%s" SUFFIX, path); /* there is just the room */
    f->path = strdup(path);
    f->reader = archive_reader_new(&state_pass_over, UINT64_MAX);
    if (f->path == NULL || f->reader == NULL) {
        snapshot_file_drop(f);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    archive_reader_accept_consul(f->reader, NULL);
    f->fd = open(f->name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (f->fd < 0) {
        int sys = errno;
        snapshot_file_drop(f);
        return err_set(e, err_from_errno(sys), "Error creating snapshot file: %s: %s", path,
                       strerror(sys));
    }
    *out = f;
    return 0;
}

static int write_failed(const struct snapshot_file *f, int sys, struct errmsg *e)
{
    return err_set(e, err_from_errno(sys), "Error writing snapshot file: %s: %s", f->path,
                   strerror(sys));
}

int snapshot_file_add(struct snapshot_file *f, struct slice bytes, struct errmsg *e)
{
    struct slice s = bytes;
    while (s.len > 0) {
        ssize_t n = write(f->fd, s.p, s.len);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            return write_failed(f, n < 0 ? errno : ENOSPC, e);
        }
        s = slice_of(s.p + n, s.len - (size_t)n);
    }
    f->len += bytes.len;
    if (f->len - f->flushed >= FLUSH_EACH) {
        if (durable_writeback(f->fd, f->flushed, f->len - f->flushed, SYNC_FILE_RANGE_WRITE) != 0) {
            return write_failed(f, errno, e);
        }
        f->flushed = f->len;
    }
    int rc = archive_reader_feed(f->reader, bytes, e);
    if (rc != 0) {
        err_prefix(e, "Error verifying snapshot file");
    }
    return rc;
}

void snapshot_file_progress(const struct snapshot_file *f, uint64_t *done, uint64_t *size)
{
    archive_reader_progress(f->reader, done, size);
}

const char *snapshot_file_name(const struct snapshot_file *f)
{
    return f->name;
}

static void snapshot_file_free(struct snapshot_file *f)
{
    archive_reader_free(f->reader);
    free(f->path);
    free(f);
}

void snapshot_file_drop(struct snapshot_file *f)
{
    if (f != NULL) {
        if (f->fd >= 0) {
            (void)close(f->fd);
            (void)unlink(f->name); /* it is of no use */
        }
        snapshot_file_free(f);
    }
}

int snapshot_file_keep(struct snapshot_file *f, struct archive_meta *meta, struct errmsg *e)
{
    uint64_t rows;
    struct durable_file file = {.path = f->path, .suffix = SUFFIX};
    int rc = archive_reader_end(f->reader, meta, &rows, e);
    if (rc != 0) {
        err_prefix(e, "Error verifying snapshot file");
    } else if (fsync(f->fd) != 0) {
        rc = write_failed(f, errno, e);
    } else if (durable_commit(&file) != 0) {
        /* A renamed file stays: it is complete, and may have replaced an older one. */
        rc = file.renamed ? write_failed(f, errno, e)
                          : err_set(e, err_from_errno(errno), "Error renaming \"%s\" to \"%s\": %s",
                                    f->name, f->path, strerror(errno));
    }
    if (file.renamed) {
        (void)close(f->fd); /* synced */
        snapshot_file_free(f);
        return rc;
    }
    snapshot_file_drop(f);
    return rc;
}

/* ---- the folder ---- */

#define CLOCK_SKEW_NS (INT64_C(10) * 1000000000) /* between machines that share a folder */

void snapshot_folder_name(struct buf *path, const char *dir, int64_t wall_ns)
{
    buf_printf(path, "%s/consul-%" PRId64 ".snap", dir, wall_ns);
    buf_add_char(path, '\0');
}

/* Is it one of ours? *@at_ns: when it was begun. */
static bool parse_name(const char *name, int64_t *at_ns, bool *whole)
{
    int end = 0;
    if (sscanf(name, "consul-%19" SCNd64 ".snap%n", at_ns, &end) != 1 || end == 0) {
        return false;
    }
    *whole = name[end] == '\0';
    return *whole || strcmp(name + end, SUFFIX) == 0 || strcmp(name + end, SNAPSHOT_PENDING) == 0 ||
           strcmp(name + end, SNAPSHOT_PENDING SUFFIX) == 0;
}

/* The newest whole one that was begun before @limit; INT64_MIN: none. */
static int64_t newest_before(DIR *d, int64_t limit)
{
    int64_t newest = INT64_MIN;
    int64_t at;
    bool whole;
    rewinddir(d);
    for (const struct dirent *de; (de = readdir(d)) != NULL;) {
        if (parse_name(de->d_name, &at, &whole) && whole && at < limit && at > newest) {
            newest = at;
        }
    }
    return newest;
}

int snapshot_folder_make(const char *dir, struct errmsg *e)
{
    return durable_mkdir(dir, 0700) == 0
               ? 0
               : err_set(e, err_from_errno(errno), "cannot create the directory \"%s\": %s", dir,
                         strerror(errno));
}

int64_t snapshot_folder_newest(const char *dir, int64_t now_ns)
{
    DIR *d = opendir(dir);
    int64_t newest = d == NULL ? 0 : newest_before(d, now_ns + 1);
    if (d != NULL) {
        (void)closedir(d); /* only read from */
    }
    return newest < 0 ? 0 : newest;
}

int64_t snapshot_folder_next(const char *dir, int64_t after_ns)
{
    DIR *d = opendir(dir);
    if (d == NULL) {
        return 0;
    }
    int64_t next = 0;
    int64_t at;
    bool whole;
    for (const struct dirent *de; (de = readdir(d)) != NULL;) {
        if (parse_name(de->d_name, &at, &whole) && whole && at > after_ns &&
            (next == 0 || at < next)) {
            next = at;
        }
    }
    (void)closedir(d); /* only read from */
    return next;
}

/* Returns the date of the @count-th newest snapshot before @limit, or INT64_MIN if there is none.
 */
static int64_t nth_newest_before(DIR *d, int64_t limit, unsigned count)
{
    int64_t at = count == 0 ? INT64_MIN : limit;
    for (unsigned i = 0; i < count && at != INT64_MIN; i++) {
        at = newest_before(d, at);
    }
    return at;
}

int snapshot_folder_tidy(const char *dir,
                         int64_t saved_ns,
                         unsigned retain,
                         unsigned *removed,
                         struct errmsg *e)
{
    *removed = 0;
    DIR *d = opendir(dir);
    if (d == NULL) {
        return err_set(e, err_from_errno(errno), "cannot list \"%s\": %s", dir, strerror(errno));
    }
    const int64_t newest = newest_before(d, INT64_MAX);
    const int64_t oldest = nth_newest_before(d, saved_ns + 1, retain);
    const int64_t oldest_future =
        newest > saved_ns ? nth_newest_before(d, INT64_MAX, retain) : INT64_MIN;
    int64_t at;
    bool whole;
    rewinddir(d);
    for (const struct dirent *de; (de = readdir(d)) != NULL;) {
        if (parse_name(de->d_name, &at, &whole) && at < (!whole          ? saved_ns
                                                         : at > saved_ns ? oldest_future
                                                                         : oldest)) {
            *removed += unlinkat(dirfd(d), de->d_name, 0) == 0; /* else tried again next time */
        }
    }
    (void)closedir(d); /* only read from */
    if (newest > saved_ns && newest - CLOCK_SKEW_NS > saved_ns) {
        log_warn("snapshot",
                 "A snapshot is dated in the future and is kept beyond the retention limit. Check "
                 "the system clock, and delete the file if its date is wrong: "
                 "path=%s/consul-%" PRId64 ".snap ahead_s=%" PRId64,
                 dir, newest, (newest - saved_ns) / 1000000000);
    }
    return 0;
}
