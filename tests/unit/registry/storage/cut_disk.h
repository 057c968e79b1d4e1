/* A disk that loses power: which states of a directory a cut may leave.
 *
 * A test that includes this has fsync(), fdatasync(), rename(), link() and unlink() of its own:
 * they note what is on the disk from then on, and sync nothing, which is fast. What was written
 * since the last sync of a file may be there or not, page by page or sector by sector, also as it
 * was at some moment in between. Names change in order, as in a file system with a journal: a cut
 * leaves those of one moment since the last sync of the directory.
 *
 * Each file is an inode with up to three contents: as last synced, as it was in between, and as it
 * is. Moments are lists of names, the first one as the directory was last synced. One directory
 * without others in it, one thread. A failure ends the test. */
#ifndef TESTS_UNIT_CUT_DISK_H_
#define TESTS_UNIT_CUT_DISK_H_

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/rand.h"

enum { FILES_MAX = 4096, NAMES_MAX = 16, MOMENTS_MAX = 64, PAGE = 4096, SECTOR = 512 };

struct bytes {
    char *p;
    size_t len;
};

struct file {
    ino_t inode;
    struct bytes synced;
    struct bytes between;
    struct bytes now; /* as of the last look; older when it has no name any more */
};

struct moment {
    unsigned n;
    struct name {
        char text[64];
        ino_t inode;
    } names[NAMES_MAX];
};

static struct {
    char dir[PATH_MAX];
    void (*at_call)(void);
    pid_t pid;   /* others that it starts are not watched */
    bool inside; /* a call of our own */
    struct file files[FILES_MAX];
    unsigned n_files;
    struct moment moments[MOMENTS_MAX];
    unsigned n_moments;
} Disk;

static void need(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "cuts: %s: %s\n", what, strerror(errno));
        abort();
    }
}

static void set(struct bytes *b, const struct bytes *from)
{
    free(b->p);
    b->p = malloc(from->len + 1);
    need(b->p != NULL, "no memory");
    memcpy(b->p, from->p == NULL ? "" : from->p, from->len);
    b->len = from->len;
}

static struct file *file_of(ino_t inode)
{
    for (unsigned i = 0; i < Disk.n_files; i++) {
        if (Disk.files[i].inode == inode) {
            return &Disk.files[i];
        }
    }
    need(Disk.n_files < FILES_MAX, "too many files");
    Disk.files[Disk.n_files] = (struct file){.inode = inode};
    return &Disk.files[Disk.n_files++];
}

/* @of may be open for writing only. */
static void slurp(int of, struct bytes *out)
{
    struct stat st;
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", of);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    need(fd >= 0 && fstat(fd, &st) == 0, "open");
    free(out->p);
    out->len = (size_t)st.st_size;
    out->p = malloc(out->len + 1);
    need(out->p != NULL, "no memory");
    for (size_t at = 0; at < out->len;) {
        ssize_t n = pread(fd, out->p + at, out->len - at, (off_t)at);
        need(n > 0, "pread");
        at += (size_t)n;
    }
    (void)close(fd);
}

/* All names, and what their files hold. Lock files are made anew at each opening. */
static void look(struct moment *m)
{
    DIR *d = opendir(Disk.dir);
    need(d != NULL, "opendir");
    m->n = 0;
    struct dirent *de;
    while ((de = readdir(d)) != NULL) {
        size_t len = strlen(de->d_name);
        if (de->d_type != DT_REG || (len > 5 && strcmp(de->d_name + len - 5, "-lock") == 0)) {
            continue;
        }
        need(m->n < NAMES_MAX && len < sizeof m->names[0].text, "too many names");
        int fd = openat(dirfd(d), de->d_name, O_RDONLY | O_CLOEXEC);
        need(fd >= 0, "openat");
        slurp(fd, &file_of(de->d_ino)->now);
        (void)close(fd);
        memcpy(m->names[m->n].text, de->d_name, len + 1);
        m->names[m->n++].inode = de->d_ino;
    }
    (void)closedir(d);
}

static void add_moment(void)
{
    if (Disk.n_moments == MOMENTS_MAX) { /* forget one in the middle */
        memmove(&Disk.moments[1], &Disk.moments[2], sizeof Disk.moments[0] * (MOMENTS_MAX - 2));
        Disk.n_moments--;
    }
    look(&Disk.moments[Disk.n_moments++]);
}

static void cuts_end(void);

/* Watch @dir, all of which is on the disk. @at_call (may be NULL) is called before and after each
 * of the calls that are noted: what happens there is a cut in the middle of it. */
static void cuts_watch(const char *dir, void (*at_call)(void))
{
    cuts_end();
    (void)snprintf(Disk.dir, sizeof Disk.dir, "%s", dir);
    add_moment();
    for (unsigned i = 0; i < Disk.n_files; i++) {
        set(&Disk.files[i].synced, &Disk.files[i].now);
    }
    Disk.at_call = at_call;
    Disk.pid = getpid();
}

static void cuts_end(void)
{
    for (unsigned i = 0; i < Disk.n_files; i++) {
        free(Disk.files[i].synced.p);
        free(Disk.files[i].between.p);
        free(Disk.files[i].now.p);
    }
    memset(&Disk, 0, sizeof Disk);
}

/* Remember what the files hold now: it may have got to the disk. */
static void cuts_note(void)
{
    add_moment();
    for (unsigned i = 0; i < Disk.n_files; i++) {
        set(&Disk.files[i].between, &Disk.files[i].now);
    }
}

/* Calls that come meanwhile concern another directory. */
static void cuts_pause(bool pause)
{
    Disk.inside = pause;
}

/* ---- an image ---- */

static const struct bytes *pick(const struct file *f, unsigned mode, struct rng *rng)
{
    switch (mode) {
        case 0:
            return &f->synced;
        case 1:
            return &f->now;
        default: {
            uint64_t n = rng_below(rng, f->between.p != NULL ? 3 : 2);
            return n == 0 ? &f->synced : n == 1 ? &f->now : &f->between;
        }
    }
}

/* What @b has at @at; zeros behind its end. */
static void put_piece(char *to, const struct bytes *b, size_t at, size_t n)
{
    size_t has = b->len > at ? b->len - at : 0;
    has = has < n ? has : n;
    memset(to, 0, n);
    if (has > 0) {
        memcpy(to, b->p + at, has);
    }
}

static void write_image(const char *path, const struct file *f, struct rng *rng)
{
    unsigned mode = (unsigned)rng_below(rng, 6);
    size_t unit = mode == 5 ? SECTOR : PAGE;
    size_t len = f->now.len > f->synced.len ? f->now.len : f->synced.len;
    if (mode == 0) {
        len = f->synced.len;
    }
    char piece[PAGE];
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    need(fd >= 0, "open");
    for (size_t at = 0; at < len; at += unit) {
        size_t n = len - at < unit ? len - at : unit;
        put_piece(piece, pick(f, mode, rng), at, n);
        need(pwrite(fd, piece, n, (off_t)at) == (ssize_t)n, "pwrite");
    }
    (void)close(fd);
}

/* Make the new directory @to as a cut now could leave the one that is watched. */
static void cuts_image(const char *to, struct rng *rng)
{
    char path[PATH_MAX + 80];
    bool was = Disk.inside;
    Disk.inside = true;
    add_moment();
    const struct moment *m = &Disk.moments[rng_below(rng, Disk.n_moments)];
    need(mkdir(to, 0700) == 0, "mkdir");
    for (unsigned i = 0; i < m->n; i++) {
        (void)snprintf(path, sizeof path, "%s/%s", to, m->names[i].text);
        write_image(path, file_of(m->names[i].inode), rng);
    }
    Disk.inside = was;
}

/* ---- the calls ---- */

static bool begins_call(void)
{
    if (Disk.at_call == NULL || Disk.inside || Disk.pid != getpid()) {
        return false;
    }
    Disk.inside = true;
    add_moment();
    Disk.at_call();
    return true;
}

static void end_call(bool begun)
{
    if (begun) {
        int sys = errno;
        add_moment();
        Disk.at_call();
        Disk.inside = false;
        errno = sys;
    }
}

static int note_sync(int fd)
{
    struct stat st;
    struct stat dir;
    bool begun = begins_call();
    if (begun && fstat(fd, &st) == 0 && stat(Disk.dir, &dir) == 0) {
        if (st.st_ino == dir.st_ino) {
            Disk.moments[0] = Disk.moments[Disk.n_moments - 1];
            Disk.n_moments = 1;
        } else if (S_ISREG(st.st_mode)) {
            struct file *f = file_of(st.st_ino);
            slurp(fd, &f->synced);
            free(f->between.p);
            f->between = (struct bytes){NULL, 0};
        }
    }
    end_call(begun);
    return 0;
}

int fsync(int fd)
{
    return note_sync(fd);
}

int fdatasync(int fd)
{
    return note_sync(fd);
}

int sync_file_range(int fd, off64_t at, off64_t n, unsigned flags)
{
    (void)fd;
    (void)at;
    (void)n;
    (void)flags;
    return 0;
}

/* Holes may get to the disk before what was written earlier, as pages do. */
int fallocate(int fd, int mode, off_t at, off_t n)
{
    bool begun = begins_call();
    int rc = (int)syscall(SYS_fallocate, fd, mode, at, n);
    end_call(begun);
    return rc;
}

int rename(const char *from, const char *to)
{
    bool begun = begins_call();
    int rc = (int)syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
    end_call(begun);
    return rc;
}

int link(const char *from, const char *to)
{
    bool begun = begins_call();
    int rc = (int)syscall(SYS_linkat, AT_FDCWD, from, AT_FDCWD, to, 0);
    end_call(begun);
    return rc;
}

int unlink(const char *path)
{
    bool begun = begins_call();
    int rc = (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
    end_call(begun);
    return rc;
}

int unlinkat(int dir, const char *path, int flags)
{
    bool begun = begins_call();
    int rc = (int)syscall(SYS_unlinkat, dir, path, flags);
    end_call(begun);
    return rc;
}

#endif
