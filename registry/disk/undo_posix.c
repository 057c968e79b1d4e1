/* The file is a row of groups, written over from its start for each checkpoint:
 *
 *     u32 crc of the rest | u32 pages | u64 salt | u64 place in the file |
 *     pages x (u64 number, u32 crc) | zeros up to GROUP_HEAD | the pages
 *
 * A group that is not whole is the last one: the reader had not moved on yet, so its pages are
 * still where they were. */
#include "registry/disk/undo.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log/log.h"

enum { GROUP_HEAD = 4096, GROUP_FIXED = 24, GROUP_ROW = 12, GROUP_PAGES = 256 };
/* So much of the file stays for the next checkpoint: to write over it costs less than new room. */
enum { SPARE = 16 * 1024 * 1024 };

int undo_open(struct undo *u, const char *dir, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    *u = (struct undo){.passed = BUF_INIT, .waiting = BUF_INIT};
    int rc = file_join(path, dir, "undo", e);
    if (rc != 0) {
        return rc;
    }
    u->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    return u->fd >= 0 ? 0 : file_fail(e, "open", path);
}

void undo_close(struct undo *u)
{
    if (u->fd >= 0) {
        (void)close(u->fd); /* what counts is synced */
    }
    buf_fini(&u->passed);
    buf_fini(&u->waiting);
}

/* Sets the bit of @page; returns what it was. */
static bool undo_mark(struct undo *u, uint64_t page)
{
    size_t at = (size_t)(page / 8);
    const char bit = (char)(1 << page % 8);
    if (at >= u->passed.len) {
        size_t more = at + 1 - u->passed.len;
        char *to = buf_reserve(&u->passed, more);
        if (to == NULL) {
            u->failed = true;
            return true;
        }
        memset(to, 0, more);
        u->passed.len += more;
    }
    bool was = (u->passed.p[at] & bit) != 0;
    u->passed.p[at] = (char)(u->passed.p[at] | bit);
    return was;
}

void undo_begin(struct undo *u, uint64_t salt, const struct tables_root *root)
{
    u->salt = salt;
    u->page_size = root->page_size;
    u->pages = root->pages;
    u->end = 0;
    u->freed = 0;
    u->unsynced = false;
    u->failed = false;
    buf_reset(&u->passed);
    buf_reset(&u->waiting);
}

void undo_pass(struct undo *u, uint64_t page)
{
    (void)undo_mark(u, page);
}

void undo_add(struct undo *u, uint64_t page)
{
    if (page < u->pages && !undo_mark(u, page)) {
        u->freed++;
        buf_put_u64(&u->waiting, page);
    }
}

void undo_shrink(struct undo *u)
{
    struct stat st;
    if (fstat(u->fd, &st) == 0 && st.st_size > SPARE && ftruncate(u->fd, SPARE) != 0) {
        log_warn("registry", "Cannot shrink a file: name=undo error=\"%s\"", strerror(errno));
    }
}

int undo_truncate(struct undo *u, struct errmsg *e)
{
    if (ftruncate(u->fd, (off_t)u->end) != 0 || fdatasync(u->fd) != 0) {
        u->failed = true; /* a failed sync may have lost saved pages, so a checkpoint is due */
        return err_set(e, err_from_errno(errno), "cannot truncate the undo file: %s",
                       strerror(errno));
    }
    return 0;
}

uint64_t undo_on_disk(const struct undo *u)
{
    enum { BLOCK = 512 }; /* what the system counts in */
    struct stat st;
    return fstat(u->fd, &st) == 0 ? (uint64_t)st.st_blocks * BLOCK : 0;
}

uint64_t undo_size(const struct undo *u)
{
    return u->end + u->waiting.len / sizeof(uint64_t) * u->page_size;
}

void undo_give_up(struct undo *u)
{
    buf_reset(&u->waiting);
    u->failed = true;
}

/* ---- keeping ---- */

static int write_all(int fd, const char *p, size_t n, uint64_t at)
{
    while (n > 0) {
        ssize_t done = pwrite(fd, p, n, (off_t)at);
        if (done <= 0 && errno != EINTR) {
            return done == 0 ? ENOSPC : errno;
        }
        done = done > 0 ? done : 0;
        p += done;
        n -= (size_t)done;
        at += (uint64_t)done;
    }
    return 0;
}

/* Up to GROUP_PAGES of @waiting, as a group in @out. errno, or 0. */
static int make_group(const struct undo *u, struct rd *waiting, int from, struct buf *out)
{
    size_t n = rd_left(waiting) / sizeof(uint64_t);
    n = n < GROUP_PAGES ? n : GROUP_PAGES;
    struct buf head = BUF_INIT;
    buf_reset(out);
    char *to = buf_reserve(out, GROUP_HEAD + n * u->page_size);
    if (to == NULL) {
        return ENOMEM;
    }
    memset(to, 0, GROUP_HEAD);
    buf_put_u32(&head, (uint32_t)n);
    buf_put_u64(&head, u->salt);
    buf_put_u64(&head, u->end);
    int sys = 0;
    for (size_t i = 0; i < n && sys == 0; i++) {
        uint64_t page = rd_u64(waiting);
        char *copy = to + GROUP_HEAD + i * u->page_size;
        errno = EIO; /* what a short read means */
        if (pread(from, copy, u->page_size, (off_t)(page * u->page_size)) !=
            (ssize_t)u->page_size) {
            sys = errno;
        }
        buf_put_u64(&head, page);
        buf_put_u32(&head, crc32c(0, copy, u->page_size));
    }
    if (buf_ok(&head)) {
        memcpy(to + sizeof(uint32_t), head.p, head.len);
        buf_reset(&head);
        buf_put_u32(&head, crc32c(0, to + sizeof(uint32_t), GROUP_HEAD - sizeof(uint32_t)));
        memcpy(to, head.p, head.len); /* there is room in it already */
    }
    out->len = GROUP_HEAD + n * u->page_size;
    sys = buf_ok(&head) ? sys : ENOMEM;
    buf_fini(&head);
    return sys;
}

int undo_keep(struct undo *u, int from, struct errmsg *e)
{
    struct buf group = BUF_INIT;
    struct rd waiting = rd_of(buf_slice(&u->waiting));
    int sys = u->failed || !buf_ok(&u->waiting) ? ENOMEM : 0;
    u->unsynced = u->unsynced || rd_left(&waiting) > 0;
    while (sys == 0 && rd_left(&waiting) > 0) {
        sys = make_group(u, &waiting, from, &group);
        sys = sys == 0 ? write_all(u->fd, group.p, group.len, u->end) : sys;
        u->end += sys == 0 ? group.len : 0;
    }
    if (sys == 0 && u->unsynced && fdatasync(u->fd) != 0) {
        sys = errno;
    }
    u->unsynced = sys != 0;
    buf_fini(&group);
    buf_reset(&u->waiting);
    u->failed = sys != 0;
    return sys == 0 ? 0
                    : err_set(e, err_from_errno(sys),
                              "cannot save checkpoint pages to the undo file: %s", strerror(sys));
}

/* ---- putting back ---- */

/* Reads @size bytes at @at. Returns false at the end of the file, or after setting *@sys. */
static bool undo_read(const struct undo *u, char *to, size_t size, uint64_t at, int *sys)
{
    while (size > 0) {
        const ssize_t n = pread(u->fd, to, size, (off_t)at);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            *sys = n < 0 ? errno : 0;
            return false;
        }
        to += n;
        size -= (size_t)n;
        at += (uint64_t)n;
    }
    return true;
}

/* The group at u->end, read into @in. False: there is none, it is not whole, or *@sys is set. */
static bool read_group(const struct undo *u, struct buf *in, uint32_t *n, int *sys)
{
    buf_reset(in);
    char *to = buf_reserve(in, GROUP_HEAD + (size_t)GROUP_PAGES * u->page_size);
    if (to == NULL || !undo_read(u, to, GROUP_HEAD, u->end, sys)) {
        return false;
    }
    struct rd r = rd_of(slice_of(to, GROUP_HEAD));
    uint32_t crc = rd_u32(&r);
    *n = rd_u32(&r);
    if (crc != crc32c(0, to + sizeof crc, GROUP_HEAD - sizeof crc) || *n > GROUP_PAGES ||
        rd_u64(&r) != u->salt || rd_u64(&r) != u->end) {
        return false;
    }
    size_t size = (size_t)*n * u->page_size;
    if (!undo_read(u, to + GROUP_HEAD, size, u->end + GROUP_HEAD, sys)) {
        return false;
    }
    bool whole = true;
    for (uint32_t i = 0; i < *n && whole; i++) {
        (void)rd_u64(&r);
        whole = rd_u32(&r) == crc32c(0, to + GROUP_HEAD + (size_t)i * u->page_size, u->page_size);
    }
    in->len = GROUP_HEAD + size;
    return whole;
}

int undo_restore(struct undo *u,
                 uint64_t salt,
                 const struct tables_root *root,
                 int to,
                 struct errmsg *e)
{
    struct buf in = BUF_INIT;
    uint32_t n;
    int sys = 0;
    undo_begin(u, salt, root);
    while (sys == 0 && read_group(u, &in, &n, &sys)) {
        struct rd r = rd_of(slice_of(in.p + GROUP_FIXED, GROUP_HEAD - GROUP_FIXED));
        for (uint32_t i = 0; i < n && sys == 0; i++) {
            uint64_t page = rd_u64(&r);
            (void)rd_u32(&r);
            sys = write_all(to, in.p + GROUP_HEAD + (size_t)i * u->page_size, u->page_size,
                            page * u->page_size);
            undo_pass(u, page);
        }
        u->freed += n;
        u->end += in.len;
        u->unsynced = true; /* only the process may have died */
    }
    sys = buf_ok(&in) ? sys : ENOMEM;
    buf_fini(&in);
    return sys == 0
               ? 0
               : err_set(e, err_from_errno(sys),
                         "cannot restore checkpoint pages from the undo file: %s", strerror(sys));
}
