#include "tests/support/logdisk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log/log.h"

struct logdisk disk;
char dir[PATH];

void disk_reset(void)
{
    free(disk.saved);
    memset(&disk, 0, sizeof disk);
}

static bool fails(void)
{
    disk.calls++;
    if (disk.broken || disk.calls == disk.fail_at) {
        disk.broken = true;
        errno = disk.fail_errno;
        return true;
    }
    return false;
}

static int disk_open(const char *path, int flags, mode_t mode)
{
    if ((flags & O_CREAT) != 0 && fails()) {
        return -1;
    }
    int fd = file_ops_posix.open(path, flags, mode);
    if (fd >= 0 && fd < 64) {
        (void)snprintf(disk.paths[fd], PATH, "%s", path);
    }
    return fd;
}

static void save_sector(const char *path, off_t at)
{
    for (size_t i = 0; i < disk.n_saved; i++) {
        if (disk.saved[i].at == at && strcmp(disk.saved[i].path, path) == 0) {
            return; /* older content is the durable one */
        }
    }
    disk.saved = realloc(disk.saved, (disk.n_saved + 1) * sizeof *disk.saved);
    assert_non_null(disk.saved);
    struct saved_sector *s = &disk.saved[disk.n_saved++];
    (void)snprintf(s->path, PATH, "%s", path);
    s->at = at;
    int fd = open(path, O_RDONLY);
    ssize_t n = pread(fd, s->bytes, SECTOR, at);
    s->len = n > 0 ? (size_t)n : 0;
    close(fd);
}

static ssize_t disk_pwritev(int fd, const struct iovec *iov, int n, off_t at)
{
    if (fails()) {
        return -1;
    }
    size_t total = 0;
    for (int i = 0; i < n; i++) {
        total += iov[i].iov_len;
    }
    if (disk.track) {
        for (off_t s = at / SECTOR * SECTOR; s < at + (off_t)total; s += SECTOR) {
            save_sector(disk.paths[fd], s);
        }
    }
    if (disk.short_at > 0 && total > disk.short_at) {
        size_t want = iov[0].iov_len < disk.short_at ? iov[0].iov_len : disk.short_at;
        return pwrite(fd, iov[0].iov_base, want, at);
    }
    return pwritev(fd, iov, n, at);
}

static int disk_fdatasync(int fd)
{
    if (fails()) {
        return -1;
    }
    size_t kept = 0;
    for (size_t i = 0; i < disk.n_saved; i++) {
        if (strcmp(disk.saved[i].path, disk.paths[fd]) != 0) {
            disk.saved[kept++] = disk.saved[i];
        }
    }
    disk.n_saved = kept;
    return 0;
}

static int disk_allocate(int fd, off_t len)
{
    return fails() ? -1 : ftruncate(fd, len);
}

static int disk_truncate(int fd, off_t len)
{
    return fails() ? -1 : ftruncate(fd, len);
}

/* What was not synced under the old name is not synced under the new one. */
static int disk_rename(const char *from, const char *to)
{
    if (fails() || rename(from, to) != 0) {
        return -1;
    }
    for (size_t i = 0; i < disk.n_saved; i++) {
        if (strcmp(disk.saved[i].path, from) == 0) {
            (void)snprintf(disk.saved[i].path, PATH, "%s", to);
        }
    }
    for (size_t i = 0; i < sizeof disk.paths / sizeof disk.paths[0]; i++) {
        if (strcmp(disk.paths[i], from) == 0) {
            (void)snprintf(disk.paths[i], PATH, "%s", to);
        }
    }
    return 0;
}

static int disk_unlink(const char *path)
{
    return fails() ? -1 : unlink(path);
}

static int disk_sync_dir(const char *path)
{
    (void)path;
    return fails() ? -1 : 0;
}

static off_t disk_size(int fd)
{
    return file_ops_posix.size(fd);
}

static off_t disk_data(int fd, off_t at)
{
    (void)fd;
    return at;
}

const struct file_ops disk_ops = {
    .open = disk_open,
    .close = close,
    .pread = pread,
    .pwritev = disk_pwritev,
    .fdatasync = disk_fdatasync,
    .allocate = disk_allocate,
    .truncate = disk_truncate,
    .size = disk_size,
    .data = disk_data,
    .rename = disk_rename,
    .unlink = disk_unlink,
    .sync_dir = disk_sync_dir,
};

void disk_crash(struct rng *rng)
{
    for (size_t i = 0; i < disk.n_saved; i++) {
        const struct saved_sector *s = &disk.saved[i];
        if ((rng_next(rng) >> 20) % 2 == 0) {
            int fd = open(s->path, O_WRONLY);
            if (fd >= 0) {
                assert_int_equal(pwrite(fd, s->bytes, s->len, s->at), (ssize_t)s->len);
                close(fd);
            }
        }
    }
    disk.n_saved = 0;
}

/* ---- directories ---- */

void dir_clear(void)
{
    DIR *d = opendir(dir);
    const struct dirent *en;
    while (d != NULL && (en = readdir(d)) != NULL) {
        char path[2 * PATH];
        (void)snprintf(path, sizeof path, "%s/%s", dir, en->d_name);
        (void)unlink(path);
    }
    closedir(d);
}

int dir_make(void **state)
{
    (void)state;
    (void)snprintf(dir, sizeof dir, "/tmp/test_raft_log.XXXXXX");
    log_set_level(LOG_LEVEL_ERROR); /* cutting a torn tail warns thousands of times */
    return mkdtemp(dir) == NULL ? -1 : 0;
}

int dir_remove(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    return rmdir(dir);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct file *)a)->name, ((const struct file *)b)->name);
}

void tree_read(struct tree *t)
{
    t->n = 0;
    DIR *d = opendir(dir);
    const struct dirent *en;
    while ((en = readdir(d)) != NULL) {
        uint64_t first;
        if (segment_name_parse(en->d_name, &first)) {
            struct file *f = &t->files[t->n++];
            (void)snprintf(f->name, sizeof f->name, "%s", en->d_name);
            assert_int_equal(
                file_slurp(&file_ops_posix, dir, f->name, 1 << 20, &f->bytes, &f->len, NULL), 0);
        }
    }
    closedir(d);
    qsort(t->files, t->n, sizeof t->files[0], by_name);
}

void file_write(const char *name, const char *bytes, size_t len)
{
    char path[2 * PATH];
    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, bytes, len), (ssize_t)len);
    close(fd);
}

void tree_write(const struct tree *t)
{
    dir_clear();
    for (size_t i = 0; i < t->n; i++) {
        file_write(t->files[i].name, t->files[i].bytes, t->files[i].len);
    }
}

void tree_free(struct tree *t)
{
    for (size_t i = 0; i < t->n; i++) {
        free(t->files[i].bytes);
    }
}

/* ---- logs whose content follows from the index ---- */

uint32_t length_of(uint64_t index)
{
    return (uint32_t)(index * 37 % 150);
}

uint64_t term_of(uint64_t index)
{
    return 1 + index / 10;
}

const char *payload_of(uint64_t index)
{
    static char bytes[ENTRIES_MAX][256];
    char *p = bytes[index % ENTRIES_MAX];
    memset(p, (int)(1 + index % 250), 256);
    return p;
}

int see(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload)
{
    struct seen *s = arg;
    s->first = s->first == 0 ? index : s->first;
    assert_true(s->next == 0 || index == s->next);
    s->next = index + 1;
    assert_int_equal(term, term_of(index));
    assert_int_equal(type, 1);
    assert_int_equal(payload.len, length_of(index));
    assert_memory_equal(payload.p == NULL ? "" : payload.p, payload_of(index), payload.len);
    return 0;
}

int store_open(struct logstore **s, struct seen *seen, struct errmsg *e)
{
    memset(seen, 0, sizeof *seen);
    const struct logstore_options o = {
        .dir = dir, .server_id = 7, .segment_size = 2048, .sync = true, .ops = &disk_ops};
    struct logstore_state state;
    int rc = logstore_open(s, &o, see, seen, &state, e);
    if (rc == 0) {
        seen->first = seen->first == 0 ? state.first : seen->first;
        seen->next = seen->next == 0 ? state.next : seen->next;
        assert_int_equal(seen->next, state.next);
    }
    return rc;
}

int append(struct logstore *s, unsigned n)
{
    struct segment_entry entries[ENTRIES_MAX];
    for (unsigned i = 0; i < n; i++) {
        uint64_t index = logstore_next(s) + i;
        entries[i] = (struct segment_entry){term_of(index), 1, length_of(index), payload_of(index)};
    }
    struct errmsg e;
    int rc = logstore_append(s, entries, n, &e);
    return rc != 0 ? rc : logstore_sync(s, &e);
}
